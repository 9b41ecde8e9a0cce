/**
 * The format of a replica's log entries: a fixed header followed by any number of proposals. Each proposal is
 * a u32 length, whose high bit announces a key digest, then that digest, then the payload. A revision
 * jump has one u64 in place of a payload.
 */

import { createHash } from 'node:crypto'
import { CorruptionError, FormatVersionError } from 'holdfast'
import { checkIndex, readU32, readU64, writeU32, writeU64 } from 'holdfast/internal'

const formatVersion = 1
const offsets = {
  isConfig: 1,
  time: 2,
  agreedVersion: 10,
  minVersion: 14,
  maxVersion: 18,
  member: 22,
  session: 30,
  sequence: 38,
  ackedBelow: 46,
  baseIndex: 54,
  proposals: 62,
} as const
const keyFlag = 2 ** 31
/** The value in place of `isConfig` that marks a revision jump. */
const jumpKind = 2

export const keyDigestBytes = 16

export interface EncodedProposal {
  readonly payload: Uint8Array
  /** Digest of the idempotency key, from {@link digestKey}. */
  readonly key: string | undefined
}

/** Identifies an entry across retransmissions. */
export interface EnvelopeId {
  /** Random number chosen each time a replica opens. */
  readonly session: number
  readonly sequence: number
  /** The proposer's applied index when it created the entry. No copy can be at or before this index. */
  readonly baseIndex: number
}

/** The fields that the leader assigns. */
export interface LeaderStamp {
  readonly time: number
  /** A machine version that every member supports, or 0. */
  readonly agreedVersion: number
}

export interface Envelope extends EnvelopeId, LeaderStamp {
  /** Whether the entry holds exactly one membership change instead of commands. */
  readonly isConfig: boolean
  /** The proposer's ID and the machine versions that it implements. */
  readonly member: number
  readonly minVersion: number
  readonly maxVersion: number
  /** The session's low-water mark: the proposer has settled all lower sequence numbers. */
  readonly ackedBelow: number
  readonly proposals: readonly EncodedProposal[]
  /** Present only in a revision jump, which has no proposals and belongs to no session. */
  readonly minRevision?: number
}

/** Hashes an idempotency key to a fixed-size latin1 string, which bounds the deduplication table. */
export function digestKey(key: string): string {
  return createHash('sha256').update(key, 'utf16le').digest().toString('latin1', 0, keyDigestBytes)
}

export function encodeEnvelope(envelope: Omit<Envelope, keyof LeaderStamp>): Uint8Array {
  let length = offsets.proposals
  for (const { payload, key } of envelope.proposals) length += 4 + (key?.length ?? 0) + payload.length
  // The entry owns its memory, because it is passed to an engine, which may be the application's.
  const bytes = Buffer.allocUnsafeSlow(length)
  bytes[0] = formatVersion
  bytes[offsets.isConfig] = Number(envelope.isConfig)
  stampEnvelope(bytes, { time: 0, agreedVersion: 0 })
  for (const field of ['minVersion', 'maxVersion'] as const) writeU32(bytes, offsets[field], envelope[field])
  for (const field of ['member', 'session', 'sequence', 'ackedBelow', 'baseIndex'] as const)
    writeU64(bytes, offsets[field], envelope[field])
  let offset = offsets.proposals
  for (const { payload, key } of envelope.proposals) {
    writeU32(bytes, offset, payload.length + (key === undefined ? 0 : keyFlag))
    offset += 4
    if (key !== undefined) offset += bytes.write(key, offset, 'latin1')
    bytes.set(payload, offset)
    offset += payload.length
  }
  return bytes
}

/**
 * Encodes an entry that advances the revision to `minRevision`, and by at least 10^9. Append
 * it to a log that was restored from a backup, so that later commands get unique fencing tokens.
 *
 * @param minVersion The machine's `minVersion`, which takes effect if the log has no command yet.
 * @throws {InvalidArgumentError} If `minRevision` is not a non-negative safe integer.
 */
export function encodeRevisionJump(minRevision: number, minVersion = 1): Uint8Array {
  checkIndex('minRevision', minRevision)
  const payload = new Uint8Array(8)
  writeU64(payload, 0, minRevision)
  const bytes = encodeEnvelope({
    member: 0,
    session: 0,
    sequence: 0,
    ackedBelow: 0,
    baseIndex: 0,
    isConfig: false,
    minVersion,
    maxVersion: minVersion,
    proposals: [{ payload, key: undefined }],
  })
  bytes[offsets.isConfig] = jumpKind
  return bytes
}

/** Overwrites the leader's fields in place. */
export function stampEnvelope(bytes: Uint8Array, { time, agreedVersion }: LeaderStamp): void {
  writeU64(bytes, offsets.time, time)
  writeU32(bytes, offsets.agreedVersion, agreedVersion)
}

/**
 * Decodes an entry. The payloads are views of `bytes`.
 *
 * @throws {FormatVersionError} If a newer version of Holdfast wrote the entry.
 * @throws {CorruptionError} If it is malformed.
 */
export function decodeEnvelope(bytes: Uint8Array, log: string, index?: number): Envelope {
  const subject = (): string => (index === undefined ? 'a proposed entry' : `entry ${index}`)
  const malformed = () => new CorruptionError({ log, index }, `${subject()} is not a valid replica entry`)
  const found = bytes[0] ?? 0
  if (found > formatVersion) throw new FormatVersionError(log, found, formatVersion, subject())
  if (found === 0 || bytes.length < offsets.proposals) throw malformed()
  const { buffer: memory, byteOffset } = bytes
  const proposals: EncodedProposal[] = []
  for (let offset: number = offsets.proposals; offset < bytes.length;) {
    if (offset + 4 > bytes.length) throw malformed()
    const prefix = readU32(bytes, offset)
    const start = offset + 4 + (prefix < keyFlag ? 0 : keyDigestBytes)
    const key =
      prefix < keyFlag
        ? undefined
        : Buffer.from(memory, byteOffset, bytes.length).toString('latin1', offset + 4, start)
    offset = start + (prefix % keyFlag)
    if (offset > bytes.length) throw malformed()
    proposals.push({ key, payload: new Uint8Array(memory, byteOffset + start, offset - start) })
  }
  const isConfig = bytes[offsets.isConfig] === 1
  const jump = bytes[offsets.isConfig] === jumpKind ? proposals.pop()?.payload : undefined
  if (jump && (jump.length !== 8 || proposals.length > 0)) throw malformed()
  if (isConfig ? proposals.length !== 1 : !jump && bytes[offsets.isConfig] !== 0) throw malformed()
  return {
    isConfig,
    time: readU64(bytes, offsets.time),
    agreedVersion: readU32(bytes, offsets.agreedVersion),
    minVersion: readU32(bytes, offsets.minVersion),
    maxVersion: readU32(bytes, offsets.maxVersion),
    member: readU64(bytes, offsets.member),
    session: readU64(bytes, offsets.session),
    sequence: readU64(bytes, offsets.sequence),
    ackedBelow: readU64(bytes, offsets.ackedBelow),
    baseIndex: readU64(bytes, offsets.baseIndex),
    proposals,
    ...(jump && { minRevision: readU64(jump, 0) }),
  }
}
