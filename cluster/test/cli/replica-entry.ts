import { encodeEnvelope, stampEnvelope } from '../../src/replica/envelope.ts'

/** Encodes a reproducible replica entry, whose time and sequence number equal its index. */
export function replicaEntry(index: number, payloads: readonly Uint8Array[], isConfig = false): Uint8Array {
  const entry = encodeEnvelope({
    isConfig,
    member: 1,
    minVersion: 1,
    maxVersion: 1,
    session: 7,
    sequence: index,
    ackedBelow: index,
    baseIndex: index - 1,
    proposals: payloads.map((payload) => ({ payload, key: undefined })),
  })
  stampEnvelope(entry, { time: index, agreedVersion: 0 })
  return entry
}
