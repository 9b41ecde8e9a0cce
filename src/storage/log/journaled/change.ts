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
import type { LogBounds } from '../bounds.ts'
import { readIndex, writeIndex } from './entry-records.ts'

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

export function encodeChange({ bounds, truncateFrom, meta }: LogChange): Buffer {
  const keys = [...meta.keys()].map((key) => Buffer.from(key))
  let size = boundsBytes + 4
  for (const key of keys) size += keyHeaderBytes + key.length
  for (const value of meta.values()) size += isFile(value) ? fileBytes : (value?.length ?? 0)
  const bytes = Buffer.allocUnsafe(size)
  let at = 0
  for (const index of [bounds.first, bounds.denseFrom, bounds.end, bounds.floor, truncateFrom])
    at = writeIndex(bytes, index, at)
  at = bytes.writeUInt32LE(meta.size, at)
  let position = 0
  for (const value of meta.values()) {
    const key = keys[position++] as Buffer
    at = bytes.writeUInt16LE(key.length, at)
    at = bytes.writeUInt16LE(
      value === undefined ? forms.deleted : isFile(value) ? forms.file : forms.inline,
      at,
    )
    at = bytes.writeUInt32LE(valueBytes(value), at)
    at += key.copy(bytes, at)
    if (isFile(value)) {
      at = bytes.writeUInt32LE(value.checksum, writeIndex(bytes, value.number, at))
    } else if (value !== undefined) {
      bytes.set(value, at)
      at += value.length
    }
  }
  return bytes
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

export function isFile(value: MetaValue | undefined): value is ValueFile {
  return value !== undefined && 'checksum' in value
}

/** Returns the length of a value, wherever it is stored. A missing value has length 0. */
export function valueBytes(value: MetaValue | undefined): number {
  return isFile(value) ? value.bytes : (value?.length ?? 0)
}
