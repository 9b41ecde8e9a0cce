/** The metadata of Raft storage: its names, and its bytes. All numbers are u64, big-endian. */

import type { LogId } from '../base/index.ts'
import { readU64, writeU64 } from '../codec/index.ts'

export const metaKeys = {
  head: 'raft.head',
  vote: 'raft.vote',
  commit: 'raft.commit',
} as const

/** What a log is, beside its entries. */
export interface Head {
  /** The place just before the first entry: the last one purged, or covered by an installed snapshot. */
  readonly boundary: LogId
  /** The first entry of each term. */
  readonly terms: readonly LogId[]
}

/** The place before the first entry of a fresh log. */
export const noLogId: LogId = Object.freeze({ index: 0, term: 0 })

/** Index and term of the boundary, then those of each term's first entry. */
export function encodeHead({ boundary, terms }: Head): Uint8Array {
  return encodeNumbers(...[boundary, ...terms].flatMap(({ index, term }) => [index, term]))
}

/** `undefined` when the bytes are no head. Of a log that was written before terms were in it, there are none. */
export function decodeHead(bytes: Uint8Array): Head | undefined {
  const [index, term, ...rest] = decodeNumbers(bytes)
  if (index === undefined || term === undefined) return undefined
  const boundary = { index, term }
  if (rest.length === 1 && rest[0] === 0) return { boundary, terms: [] }
  const terms = rest.flatMap((from, at) => (at % 2 === 0 ? [{ index: from, term: rest[at + 1] ?? 0 }] : []))
  return rest.length % 2 === 0 ? { boundary, terms } : undefined
}

/** A server's id: a safe integer >= 0, or a text of 1 to 255 bytes of UTF-8. */
export type ServerId = number | string

export interface Vote {
  /** The latest term that the node has seen. A safe integer >= 0. */
  readonly currentTerm: number
  /** Whom it voted for in that term, or `undefined`. */
  readonly votedFor: ServerId | undefined
}

export interface HardState extends Vote {
  /** The highest index that it knows to be committed, if the engine keeps that. A safe integer >= 0. */
  readonly commit?: number | undefined
}

const idTags = { none: 0, number: 1, text: 2 } as const
const idOffset = 9

/** u64 term, u8 what kind of id follows, then the id: nothing, a u64, or UTF-8. */
export function encodeVote({ currentTerm, votedFor }: Vote): Uint8Array {
  const id =
    votedFor === undefined
      ? new Uint8Array()
      : typeof votedFor === 'number'
        ? encodeNumbers(votedFor)
        : new TextEncoder().encode(votedFor)
  const bytes = new Uint8Array(idOffset + id.length)
  writeU64(bytes, 0, currentTerm)
  bytes[8] = idTags[votedFor === undefined ? 'none' : typeof votedFor === 'number' ? 'number' : 'text']
  bytes.set(id, idOffset)
  return bytes
}

/** `undefined` when the bytes are no vote. Throws what the text decoder throws. */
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
  return encodeNumbers(value)
}

/** `undefined` when the bytes are no number. */
export function decodeNumber(bytes: Uint8Array): number | undefined {
  return bytes.length === 8 ? decodeNumbers(bytes)[0] : undefined
}

function encodeNumbers(...values: readonly number[]): Uint8Array {
  const bytes = new Uint8Array(values.length * 8)
  for (const [position, value] of values.entries()) writeU64(bytes, position * 8, value)
  return bytes
}

/** None when the bytes are not safe integers alone. */
function decodeNumbers(bytes: Uint8Array): number[] {
  const values = Array.from({ length: bytes.length >>> 3 }, (_, position) => readU64(bytes, position * 8))
  return bytes.length % 8 === 0 && values.every(Number.isSafeInteger) ? values : []
}
