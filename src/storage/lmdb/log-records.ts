/**
 * Key layout of a log in an ordered key-value store. Each key starts with a one-byte tag. Entries have the
 * highest tag, so that an append always inserts at the end of the key space.
 *
 *     01                    the cursor: first, denseFrom, end, floor, staleEnd and stamp as u64,
 *                           then salt, metaChecksum and lastChecksum as u32
 *     02 name (UTF-8)       metadata
 *     03 index (u64)        an entry
 *
 * The cursors of earlier versions end after floor, or after staleEnd.
 * Every value is framed (codec/frame.ts) with a checksum that also covers its key. That of metadata and
 * entries includes the salt.
 */
import { readU32, readU64, writeU32, writeU64 } from '../../base/codec/index.ts'
import type { Cursor } from './cursor.ts'

const tags = { cursor: 0x01, meta: 0x02, entry: 0x03 } as const
interface Range {
  readonly from: Uint8Array
  readonly to: Uint8Array
}

const entryKeyBytes = 9
const cursorBytes = 60
const earlierCursorBytes = [32, 40]

export const cursorKey: Uint8Array = Uint8Array.of(tags.cursor)
/** Half-open key ranges. */
export const metaKeyRange: Range = { from: Uint8Array.of(tags.meta), to: Uint8Array.of(tags.entry) }
export const entryKeyRange: Range = { from: Uint8Array.of(tags.entry), to: Uint8Array.of(tags.entry + 1) }

export function entryKey(index: number): Uint8Array {
  return writeEntryKey(Buffer.allocUnsafe(entryKeyBytes), index)
}

/** Overwrites `key` with the key of entry `index`, so that a batch can reuse one buffer. */
export function writeEntryKey(key: Uint8Array, index: number): Uint8Array {
  key[0] = tags.entry
  writeU64(key, 1, index)
  return key
}

export function metaKey(name: string): Uint8Array {
  return Buffer.concat([metaKeyRange.from, Buffer.from(name, 'utf8')])
}

export function metaNameOf(key: Uint8Array): string {
  return Buffer.from(key.subarray(1)).toString()
}

/** Returns the index in an entry key, or `undefined` if `key` is not a valid entry key. */
export function indexOfKey(key: Uint8Array): number | undefined {
  if (key.length !== entryKeyBytes || key[0] !== tags.entry) return undefined
  const index = readU64(key, 1)
  return Number.isSafeInteger(index) ? index : undefined
}

export function isMetaKey(key: Uint8Array): boolean {
  return key[0] === tags.meta && key.length > 1
}

export interface StoredCursor extends Cursor {
  /** Entries that are stored in `[end, staleEnd)` have been truncated, and await deletion. */
  readonly staleEnd: number
  /** Missing in a cursor of an earlier version. */
  readonly seal?: Seal
}

/** What reveals a page that is outdated, or belongs to another log, although its values are intact. */
export interface Seal {
  /** The stamp of the commit that wrote the cursor. See lmdb/stamps.ts. */
  readonly stamp: number
  /** Unique in the environment, except that it is 0 in all logs that an earlier version created. */
  readonly salt: number
  /** The XOR of the checksums of all metadata. */
  readonly metaChecksum: number
  /** The checksum of the last entry, or 0. */
  readonly lastChecksum: number
}

export function encodeCursor(cursor: Required<StoredCursor>): Uint8Array {
  const bytes = new Uint8Array(cursorBytes)
  writeU64(bytes, 0, cursor.first)
  writeU64(bytes, 8, cursor.denseFrom)
  writeU64(bytes, 16, cursor.end)
  writeU64(bytes, 24, cursor.floor)
  writeU64(bytes, 32, cursor.staleEnd)
  writeU64(bytes, 40, cursor.seal.stamp)
  writeU32(bytes, 48, cursor.seal.salt)
  writeU32(bytes, 52, cursor.seal.metaChecksum)
  writeU32(bytes, 56, cursor.seal.lastChecksum)
  return bytes
}

/** Returns `undefined` if `bytes` has the wrong length. The caller validates the bounds. */
export function decodeCursor(bytes: Uint8Array): StoredCursor | undefined {
  if (bytes.length !== cursorBytes && !earlierCursorBytes.includes(bytes.length)) return undefined
  const end = readU64(bytes, 16)
  return {
    first: readU64(bytes, 0),
    denseFrom: readU64(bytes, 8),
    end,
    floor: readU64(bytes, 24),
    staleEnd: bytes.length > 32 ? readU64(bytes, 32) : end,
    ...(bytes.length === cursorBytes && {
      seal: {
        stamp: readU64(bytes, 40),
        salt: readU32(bytes, 48),
        metaChecksum: readU32(bytes, 52),
        lastChecksum: readU32(bytes, 56),
      },
    }),
  }
}
