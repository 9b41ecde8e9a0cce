/** Entries of a Raft log, and how they become the log's bytes: a fixed header, then the data as the codec gives it. */
import type { LogId } from '../base/index.ts'
import { readU32, writeU64 } from '../codec/index.ts'

export const entryKinds = ['command', 'noop', 'config'] as const

/** What an entry is for: the state machine, nothing (the entry by which a new leader commits), or the membership. */
export type EntryKind = (typeof entryKinds)[number]

/** One entry. `index` is a safe integer >= 1, `term` one >= 0. */
export interface RaftEntry<T = Uint8Array> extends LogId {
  readonly kind: EntryKind
  /** The engine's own, 0 to 255: to tell its kinds of `config` apart, for example. Given back only if it is not 0. Default 0. */
  readonly tag?: number
  readonly data: T
}

/** An entry without its index, which the log knows, and without its data. */
export type EntryHeader = Omit<RaftEntry, 'index' | 'data'>

/** Bytes that an entry takes in the log beside its data. */
export const entryOverheadBytes = 10

export const entryFormatVersion = 1

/** u8 format version, u8 kind, u8 tag, u56 term. The log's own frame has the checksum. */
const at = { kind: 1, term: 2, tag: 2, data: entryOverheadBytes } as const

export function encodeEntry({ term, kind, tag = 0 }: EntryHeader, data: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(at.data + data.length)
  bytes[0] = entryFormatVersion
  bytes[at.kind] = entryKinds.indexOf(kind) + 1
  // A term is less than 2^53, so the first of its eight bytes is free.
  writeU64(bytes, at.term, term)
  bytes[at.tag] = tag
  bytes.set(data, at.data)
  return bytes
}

/** `undefined` when `bytes` are no entry. */
export function decodeHeader(bytes: Uint8Array): EntryHeader | undefined {
  if (bytes.length < entryOverheadBytes || bytes[0] !== entryFormatVersion) return undefined
  const kind = entryKinds[(bytes[at.kind] ?? 0) - 1]
  const tag = bytes[at.tag]
  const term = (readU32(bytes, at.term) & 0xff_ffff) * 2 ** 32 + readU32(bytes, at.term + 4)
  if (kind === undefined || !Number.isSafeInteger(term)) return undefined
  return tag ? { term, kind, tag } : { term, kind }
}

/** The data alone: a part of `bytes`. */
export function dataOf(bytes: Uint8Array): Uint8Array {
  return bytes.subarray(at.data)
}
