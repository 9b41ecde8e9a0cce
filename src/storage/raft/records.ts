/** Keys and encodings of the Raft metadata records. All numbers are big-endian u64. */

import { readU64, writeU64 } from '../../base/codec/index.ts'
import type { LogId } from '../../base/index.ts'

export const raftMetaKeys = {
  logMetadata: 'holdfast.raft.head',
  vote: 'holdfast.raft.vote',
  commit: 'holdfast.raft.commit',
  codec: 'holdfast.raft.codec',
} as const

/** Purge boundary and term index of a Raft log. */
export interface RaftLogMetadata {
  /** Last entry that was purged or covered by an installed snapshot. */
  readonly boundary: LogId
  /** First retained entry of each term. */
  readonly terms: readonly LogId[]
}

/** Position before the first entry of a new log. */
export const noLogId: LogId = Object.freeze({ index: 0, term: 0 })

/** Encodes (index, term) pairs: the boundary, followed by the first entry of each term. */
export function encodeRaftLogMetadata({ boundary, terms }: RaftLogMetadata): Uint8Array {
  const numbers = [boundary.index, boundary.term]
  for (const { index, term } of terms) numbers.push(index, term)
  return encodeNumbers(numbers)
}

/** Returns `undefined` if the record is malformed. */
export function decodeRaftLogMetadata(bytes: Uint8Array): RaftLogMetadata | undefined {
  const [index, term, ...rest] = decodeNumbers(bytes)
  if (index === undefined || term === undefined) return undefined
  const boundary = { index, term }
  const terms = rest.flatMap((from, position) =>
    position % 2 === 0 ? [{ index: from, term: rest[position + 1] ?? 0 }] : [],
  )
  return rest.length % 2 === 0 ? { boundary, terms } : undefined
}

/** Server ID: a safe integer >= 0, or a string of 1 to 255 UTF-8 bytes. */
export type ServerId = number | string

/** A term, and the vote that was cast in it. */
export interface Vote {
  /** The latest term that the node has seen. A safe integer >= 0. */
  readonly currentTerm: number
  /** Candidate that received this node's vote in `currentTerm`, if any. */
  readonly votedFor: ServerId | undefined
}

/** The term and vote, which must be durable before a node replies (Ongaro 2014, section 3.8). */
export interface HardState extends Vote {
  /** Highest index known to be committed, if the engine persists it. A safe integer >= 0. */
  readonly commit?: number | undefined
}

/** A {@link HardState} to save. */
export interface HardStateInput extends Omit<HardState, 'votedFor'> {
  /** `null` also means no vote, and is read back as `undefined`. */
  readonly votedFor: ServerId | null | undefined
}

const idTags = { none: 0, number: 1, text: 2 } as const
const idOffset = 9

/** Encodes a u64 term, a u8 ID type, and the ID (absent, u64 or UTF-8). */
export function encodeVote({ currentTerm, votedFor }: Vote): Uint8Array {
  const id =
    votedFor === undefined
      ? new Uint8Array()
      : typeof votedFor === 'number'
        ? encodeNumber(votedFor)
        : new TextEncoder().encode(votedFor)
  const bytes = new Uint8Array(idOffset + id.length)
  writeU64(bytes, 0, currentTerm)
  bytes[8] = idTags[votedFor === undefined ? 'none' : typeof votedFor === 'number' ? 'number' : 'text']
  bytes.set(id, idOffset)
  return bytes
}

/** Returns `undefined` if the record is malformed. Throws if a string ID is not valid UTF-8. */
export function decodeVote(bytes: Uint8Array): Vote | undefined {
  if (bytes.length < idOffset) return undefined
  const currentTerm = readU64(bytes, 0)
  if (!Number.isSafeInteger(currentTerm)) return undefined
  const id = bytes.subarray(idOffset)
  switch (bytes[8]) {
    case idTags.none:
      return id.length === 0 ? { currentTerm, votedFor: undefined } : undefined
    case idTags.number: {
      const votedFor = decodeNumber(id)
      return votedFor === undefined ? undefined : { currentTerm, votedFor }
    }
    case idTags.text:
      return id.length === 0
        ? undefined
        : { currentTerm, votedFor: new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(id) }
    default:
      return undefined
  }
}

export function encodeNumber(value: number): Uint8Array {
  return encodeNumbers([value])
}

/** Returns `undefined` unless `bytes` encodes exactly one safe integer. */
export function decodeNumber(bytes: Uint8Array): number | undefined {
  return bytes.length === 8 ? decodeNumbers(bytes)[0] : undefined
}

function encodeNumbers(values: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(values.length * 8)
  for (const [position, value] of values.entries()) writeU64(bytes, position * 8, value)
  return bytes
}

/** Returns an empty array unless `bytes` consists entirely of safe integers. */
function decodeNumbers(bytes: Uint8Array): number[] {
  const values = Array.from({ length: bytes.length >>> 3 }, (_, position) => readU64(bytes, position * 8))
  return bytes.length % 8 === 0 && values.every(Number.isSafeInteger) ? values : []
}
