/**
 * The journal record of one batch: the applied state after it, the u64 index before it, and the effect record
 * of each command. Indexes may have gaps, so replay needs the earlier index to detect a missing batch.
 */
import { readU64, writeU64 } from '../../../base/codec/index.ts'
import { decodeEffect, type Effect, effectBytes } from '../commands/effects.ts'
import { type AppliedState, appliedBytes, decodeApplied, encodeApplied } from '../commands/values.ts'
import type { MemoryState } from './memory-state.ts'

const headerBytes = appliedBytes + 8

export function encodeBatchRecord(
  before: AppliedState,
  after: AppliedState,
  effects: readonly Uint8Array[],
): Uint8Array[] {
  const header = new Uint8Array(headerBytes)
  header.set(encodeApplied(after))
  writeU64(header, appliedBytes, before.index)
  return [header, ...effects]
}

/** Replays a batch record. Returns false and changes nothing if it is malformed or out of sequence. */
export function replayBatch(state: MemoryState, { buffer, byteOffset, length }: Buffer): boolean {
  // The journal marks a clean close with an empty record.
  if (length === 0) return true
  // `subarray` is about twice as fast on a Uint8Array as on a Buffer.
  const body = new Uint8Array(buffer, byteOffset, length)
  if (length < headerBytes || readU64(body, appliedBytes) !== state.applied.index) return false
  const effects: Effect[] = []
  for (let from = headerBytes; from < length;) {
    const effect = decodeEffect(body, from)
    if (effect === undefined) return false
    effects.push(effect)
    from += effectBytes(effect)
  }
  for (const effect of effects) state.replay(effect)
  state.setApplied(decodeApplied(body))
  return true
}
