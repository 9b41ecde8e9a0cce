/**
 * Format of a commit's changes to the log's bounds and metadata. Integers are little-endian.
 *
 *     4 x u64  the bounds after the commit: first, denseFrom, end, floor
 *         u64  truncation index: earlier commits' entries at or above it are deleted
 *         u32  number of changed metadata keys, each followed by:
 *                u16  key length
 *                u16  0: deleted, 1: inline value, 2: value in a separate file
 *                u32  value length
 *                the key
 *                the inline value, or the u64 file number and u32 CRC-32
 */
import { type LogBounds, nextIndex } from '../bounds.ts'
import { writeWord } from '../packed-entries.ts'
import { readIndex, readPart, writeIndex } from './entry-records.ts'

/** A metadata value, either inline or in a file. Files avoid rewriting large values in every segment. */
export type MetaValue = Uint8Array | ValueFile

export interface ValueFile {
  readonly number: number
  readonly bytes: number
  readonly checksum: number
}

export interface LogChange {
  readonly bounds: LogBounds
  readonly truncateFrom: number
  /** Metadata changes. `undefined` deletes a key. */
  readonly meta: ReadonlyMap<string, MetaValue | undefined>
}

/** The `truncateFrom` of a commit without a truncation. It is above every entry index. */
export const nothingTruncated: number = Number.MAX_SAFE_INTEGER

const boundsBytes = 40
const keyHeaderBytes = 8
const fileBytes = 12
const forms = { deleted: 0, inline: 1, file: 2 } as const

export function encodeChange(change: LogChange): Buffer {
  const bytes = Buffer.allocUnsafe(changeBytes(change.meta))
  writeChange(bytes, 0, change)
  return bytes
}

/** Returns the encoded size of a change with `meta`. */
export function changeBytes(meta: LogChange['meta']): number {
  let bytes = boundsBytes + 4
  if (meta.size === 0) return bytes
  meta.forEach((value, key) => {
    bytes += keyHeaderBytes + Buffer.byteLength(key) + (isFile(value) ? fileBytes : (value?.length ?? 0))
  })
  return bytes
}

/** Encodes a change at `offset`, and returns the offset after it. */
export function writeChange(
  bytes: Buffer,
  offset: number,
  { bounds, truncateFrom, meta }: LogChange,
): number {
  let at = writeIndex(bytes, bounds.first, offset)
  at = writeIndex(bytes, bounds.denseFrom, at)
  at = writeIndex(bytes, bounds.end, at)
  at = writeIndex(bytes, bounds.floor, at)
  at = writeIndex(bytes, truncateFrom, at)
  at = writeWord(bytes, meta.size, at)
  if (meta.size === 0) return at
  for (const [key, value] of meta) {
    const keyBytes = bytes.write(key, at + keyHeaderBytes)
    const form = value === undefined ? forms.deleted : isFile(value) ? forms.file : forms.inline
    at = writeWord(bytes, valueBytes(value), writeWord(bytes, keyBytes | (form << 16), at)) + keyBytes
    if (isFile(value)) at = writeWord(bytes, value.checksum, writeIndex(bytes, value.number, at))
    else if (value !== undefined) {
      bytes.set(value, at)
      at += value.length
    }
  }
  return at
}

/** Decodes the change at the start of `bytes`, copying its values. `end` is the offset after it. */
export function decodeChange(bytes: Buffer): LogChange & { readonly end: number } {
  const [first, denseFrom, end, floor, truncateFrom] = [0, 8, 16, 24, 32].map((at) =>
    readIndex(bytes, at),
  ) as [number, number, number, number, number]
  const meta = new Map<string, MetaValue | undefined>()
  let at = boundsBytes + 4
  for (let left = bytes.readUInt32LE(boundsBytes); left > 0; left--) {
    const keyEnd = at + keyHeaderBytes + bytes.readUInt16LE(at)
    const form = bytes.readUInt16LE(at + 2)
    const length = bytes.readUInt32LE(at + 4)
    const key = bytes.toString('utf8', at + keyHeaderBytes, keyEnd)
    const isInFile = form === forms.file
    if (isInFile)
      meta.set(key, {
        number: readIndex(bytes, keyEnd),
        bytes: length,
        checksum: bytes.readUInt32LE(keyEnd + 8),
      })
    else
      meta.set(
        key,
        form === forms.deleted ? undefined : new Uint8Array(bytes.subarray(keyEnd, keyEnd + length)),
      )
    at = keyEnd + (isInFile ? fileBytes : length)
  }
  return { bounds: { first, denseFrom, end, floor }, truncateFrom, meta, end: at }
}

/** Returns the lowest index that differs, or is missing, if the record `body` that follows `before` is lost. */
export function firstIndexChangedBy(before: LogBounds, body: Buffer): number {
  const { change, from, count } = readPart(body)
  const truncateFrom = change === undefined ? nothingTruncated : decodeChange(change).truncateFrom
  return Math.min(nextIndex(before), truncateFrom, count > 0 ? from : nothingTruncated)
}

export function isFile(value: MetaValue | undefined): value is ValueFile {
  return value !== undefined && !ArrayBuffer.isView(value)
}

/** Returns the length of a value, wherever it is stored. A missing value has length 0. */
export function valueBytes(value: MetaValue | undefined): number {
  return isFile(value) ? value.bytes : (value?.length ?? 0)
}
