/** Raft log entries and their encoding: a fixed-size header followed by the encoded data. */

import { readU32, writeU64 } from '../../base/codec/index.ts'
import type { LogId } from '../../base/index.ts'
import { type EntryPacker, maxLogValueBytes } from '../log/index.ts'

/** All kinds of Raft entry. */
export const entryKinds = ['command', 'noop', 'config'] as const

/** Entry type: a state machine command, a new leader's no-op, or a membership change. */
export type EntryKind = (typeof entryKinds)[number]

/**
 * A Raft log entry. `index` is a safe integer >= 1, and `term` is a safe integer >= 0. A `noop` needs no data, and
 * is then read back without any. The `data` of any other kind must not be `undefined`.
 */
export type RaftEntry<T = Uint8Array> = LogId &
  EntryHeader &
  ({ readonly data: T } | { readonly kind: 'noop'; readonly data?: undefined })

/** Header fields. The index is not stored, because it equals the entry's position in the log. */
export interface EntryHeader {
  readonly term: number
  readonly kind: EntryKind
  /**
   * Engine-defined byte (0 to 255), for example to distinguish types of `config` entry. Default: 0. Reads
   * omit the field when it is 0.
   */
  readonly tag?: number
}

/** Size of the header stored with each entry. */
export const entryOverheadBytes = 10

export const maxEntryDataBytes: number = maxLogValueBytes - entryOverheadBytes

export const entryFormatVersion = 1

/** Header layout: u8 format version, u8 kind, u8 tag, u56 term. The log store adds the checksum. */
const offsets = { kind: 1, term: 2, tag: 2, data: entryOverheadBytes } as const

/** The kind byte counts `entryKinds` from 1. */
const kindBytes: Readonly<Record<EntryKind, number>> = { command: 1, noop: 2, config: 3 }
/** The kind byte of a `noop` without data. */
const bareNoop = 4

export const noData: Uint8Array = new Uint8Array(0)

/** Encodes an entry, and adds it to `packer`. */
export function packEntry(
  packer: EntryPacker,
  { term, kind, tag = 0 }: EntryHeader,
  data: Uint8Array | undefined,
): void {
  const at = packer.add(data ?? noData, entryOverheadBytes)
  const { block } = packer
  block[at] = entryFormatVersion
  block[at + offsets.kind] = data === undefined ? bareNoop : kindBytes[kind]
  // Terms are below 2^53, so the tag can occupy the high byte of the u64.
  writeU64(block, at + offsets.term, term)
  block[at + offsets.tag] = tag
}

/** Returns `undefined` if `bytes` does not start with a valid entry header. */
export function decodeEntryHeader(bytes: Uint8Array): EntryHeader | undefined {
  if (bytes.length < entryOverheadBytes || bytes[0] !== entryFormatVersion) return undefined
  const kind = isBareNoop(bytes) ? 'noop' : entryKinds[(bytes[offsets.kind] ?? 0) - 1]
  const tag = bytes[offsets.tag]
  const term = (readU32(bytes, offsets.term) & 0xff_ffff) * 2 ** 32 + readU32(bytes, offsets.term + 4)
  if (kind === undefined || !Number.isSafeInteger(term)) return undefined
  return tag ? { term, kind, tag } : { term, kind }
}

/** Returns the data of an encoded entry as a zero-copy view of `bytes`. */
export function entryData(bytes: Uint8Array): Uint8Array {
  return bytes.subarray(offsets.data)
}

/** Returns whether an encoded entry is a `noop` without data, which must not be passed to a codec. */
export function isBareNoop(bytes: Uint8Array): boolean {
  return bytes[offsets.kind] === bareNoop && bytes.length === entryOverheadBytes
}

/** An encoded entry, taken apart but not verified. */
export interface StoredEntry {
  readonly version: number
  /** The size of the whole entry. */
  readonly bytes: number
  readonly header: EntryHeader | undefined
  /** A copy of the data with a buffer of its own, or `undefined` for a `noop` without data. */
  readonly data: Uint8Array | undefined
}

export function copyStoredEntry(bytes: Uint8Array): StoredEntry {
  const data = isBareNoop(bytes) ? undefined : new Uint8Array(entryData(bytes))
  return { version: bytes[0] ?? 0, bytes: bytes.length, header: decodeEntryHeader(bytes), data }
}
