/**
 * The records in the database of a log. Each key starts with a one-byte tag. Entries have the highest tag, so that
 * an append always inserts at the end of the key space.
 *
 *     01                    the bounds: first, denseFrom, end, floor, staleEnd and sequence number as u64,
 *                           then salt, metaDigest and lastDigest as u32
 *     02 name (UTF-8)       metadata
 *     03 index (u64)        an entry
 *
 * Every value is framed (codec/frame.ts) with a checksum that also covers its key. That of metadata and
 * entries includes the salt.
 *
 * A frame is stored in chunks of up to 4,072 bytes, which is what one page holds. The first chunk has the key above,
 * and the others add the byte FF and their number, a u32 that starts at 1. LMDB would store a larger value in adjacent
 * pages, which it may fail to find among any number of free ones. In chunks, every free page can be used again.
 */
import { hash } from 'node:crypto'
import {
  decodeFrame,
  encodeFrame,
  type FrameError,
  formatFrameError,
  frameVersion,
  GrowingBuffer,
  privateSlab,
  readU32,
  readU64,
  writeU32,
  writeU64,
} from '../../base/codec/index.ts'
import { CorruptionError, FormatVersionError } from '../../base/index.ts'
import type { LmdbDatabase, LmdbKeyRange } from './database.ts'

const tags = { bounds: 0x01, meta: 0x02, entry: 0x03 } as const
const entryKeyBytes = 9
const boundsBytes = 60

const chunkBytes = 4072
/** No name contains this byte, because UTF-8 does not use it. */
const chunkTag = 0xff
const chunkSuffixBytes = 5

export const boundsKey: Uint8Array = Uint8Array.of(tags.bounds)
export const metaKeyRange: LmdbKeyRange = { from: Uint8Array.of(tags.meta), to: Uint8Array.of(tags.entry) }
export const entryKeyRange: LmdbKeyRange = {
  from: Uint8Array.of(tags.entry),
  to: Uint8Array.of(tags.entry + 1),
}

export function entryKey(index: number): Uint8Array {
  return writeEntryKey(privateSlab.allocate(entryKeyBytes), index)
}

/** Overwrites `key` with the key of entry `index`, so that a batch can reuse one buffer. */
export function writeEntryKey(key: Uint8Array, index: number): Uint8Array {
  key[0] = tags.entry
  writeU64(key, 1, index)
  return key
}

/** Returns the keys of the entries in `[from, to)`, with all their chunks. */
export function keysOfEntries(from: number, to: number): LmdbKeyRange {
  return {
    from: from === 0 ? entryKeyRange.from : entryKey(from),
    to: to >= Number.MAX_SAFE_INTEGER ? entryKeyRange.to : entryKey(to),
  }
}

export function metaKey(name: string): Uint8Array {
  return privateSlab.concat([metaKeyRange.from, Buffer.from(name, 'utf8')])
}

export function metaNameOf(key: Uint8Array): string {
  return Buffer.from(key.subarray(1)).toString()
}

/** Returns the index of the entry to which `key` belongs, or `undefined` if it is not a valid key of one. */
export function indexOfKey(key: Uint8Array): number | undefined {
  if (key[0] !== tags.entry || (key.length !== entryKeyBytes && !isLaterChunk(key))) return undefined
  const index = readU64(key, 1)
  return Number.isSafeInteger(index) ? index : undefined
}

export function isMetaKey(key: Uint8Array): boolean {
  return key[0] === tags.meta && key.length > 1
}

/** Returns whether `key` is that of any chunk of a value but the first. */
export function isLaterChunk(key: Uint8Array): boolean {
  const suffixAt = key.length - chunkSuffixBytes
  return key[suffixAt] === chunkTag && (key[0] === tags.entry ? suffixAt === entryKeyBytes : suffixAt > 1)
}

function chunkKey(key: Uint8Array, number: number): Uint8Array {
  const extended = privateSlab.allocate(key.length + chunkSuffixBytes)
  extended.set(key)
  extended[key.length] = chunkTag
  writeU32(extended, key.length + 1, number)
  return extended
}

/** Returns the frame under `key`, which is valid until the next call into LMDB. A lost chunk fails its checksum. */
export function peekFrame(database: LmdbDatabase, key: Uint8Array): Uint8Array | undefined {
  let chunk = database.peek(key)
  if (chunk?.length !== chunkBytes) return chunk
  const frame = new GrowingBuffer(4 * chunkBytes)
  for (let number = 1; chunk !== undefined; number++) {
    frame.append(chunk)
    chunk = chunk.length === chunkBytes ? database.peek(chunkKey(key, number)) : undefined
  }
  return frame.bytes
}

/** Calls `put` with the key and the bytes of each chunk of `frame`, in ascending order. */
export function putFrame(
  key: Uint8Array,
  frame: Uint8Array,
  put: (key: Uint8Array, chunk: Uint8Array) => void,
): void {
  put(key, frame.length > chunkBytes ? frame.subarray(0, chunkBytes) : frame)
  for (let number = 1; number * chunkBytes < frame.length; number++)
    put(chunkKey(key, number), frame.subarray(number * chunkBytes, (number + 1) * chunkBytes))
}

export function removeLaterChunks(database: LmdbDatabase, key: Uint8Array): void {
  for (let number = 1; database.remove(chunkKey(key, number)); number++);
}

/**
 * Returns the first four bytes of the SHA-256 of `frame`, or 0 for none. It tells two versions of a value apart.
 * Their CRCs would not, because a CRC is linear: it is the same for all values that end in their own CRC, and equal
 * changes to two values cancel out when their CRCs are combined.
 */
export function digestOf(frame: Uint8Array | undefined): number {
  return frame === undefined ? 0 : Number.parseInt(hash('sha256', frame).slice(0, 8), 16)
}

/** Where a value is stored, for errors. */
export interface ValueLocation {
  readonly log: string
  readonly index?: number | undefined
  readonly description: string
}

export function toFrameError(location: ValueLocation, frameBytes: number, error: FrameError): Error {
  const { log, index, description } = location
  if (error.kind === 'version') return new FormatVersionError(log, error.found, frameVersion, description)
  const expectedBytes = error.kind === 'truncated' ? error.expectedBytes : undefined
  return new CorruptionError(
    { log, index, expectedBytes, actualBytes: frameBytes },
    `${description}, ${frameBytes} bytes with its frame, has ${formatFrameError(error)}`,
  )
}

/** The bounds of a log (see log/bounds.ts), and what the database holds besides its entries. */
export interface StoredBounds {
  readonly first: number
  readonly denseFrom: number
  readonly end: number
  readonly floor: number
  /** Entries that are stored in `[end, staleEnd)` have been truncated, and await deletion. */
  readonly staleEnd: number
  readonly integrity: IntegrityFields
}

/** What reveals a page that is outdated, or belongs to another log, although its values are intact. */
export interface IntegrityFields {
  /** The sequence number of the commit that wrote the bounds. See catalog.ts. */
  readonly commitSequence: number
  /** Unique in the environment. */
  readonly salt: number
  /** The sum of the digests of all metadata, modulo 2^32. */
  readonly metaDigest: number
  /** The digest of the last entry, or 0. */
  readonly lastDigest: number
}

export function putBounds(database: LmdbDatabase, bounds: StoredBounds): void {
  const bytes = new Uint8Array(boundsBytes)
  writeU64(bytes, 0, bounds.first)
  writeU64(bytes, 8, bounds.denseFrom)
  writeU64(bytes, 16, bounds.end)
  writeU64(bytes, 24, bounds.floor)
  writeU64(bytes, 32, bounds.staleEnd)
  writeU64(bytes, 40, bounds.integrity.commitSequence)
  writeU32(bytes, 48, bounds.integrity.salt)
  writeU32(bytes, 52, bounds.integrity.metaDigest)
  writeU32(bytes, 56, bounds.integrity.lastDigest)
  database.put(boundsKey, encodeFrame(boundsKey, bytes))
}

/**
 * Reads the bounds, and checks that they are the latest. The caller validates their order.
 *
 * @param commitSequence The sequence number that the catalog has for the log.
 * @throws {CorruptionError} If the bounds are missing, damaged or outdated.
 */
export function readBounds(
  database: LmdbDatabase,
  log: string,
  commitSequence: number | undefined,
): StoredBounds {
  const frame = database.peek(boundsKey)
  if (frame === undefined) throw new CorruptionError({ log }, 'the bounds are missing')
  const { payload: bytes, error } = decodeFrame(boundsKey, frame)
  if (error) throw toFrameError({ log, description: 'the record of the bounds' }, frame.length, error)
  if (bytes.length !== boundsBytes)
    throw new CorruptionError({ log, actualBytes: bytes.length }, 'the bounds are invalid')
  const found = readU64(bytes, 40)
  if (found !== commitSequence) {
    const detail = `the bounds have the commit sequence number ${found}, but that of the last commit is ${commitSequence ?? 'missing'}`
    throw new CorruptionError({ log }, detail)
  }
  return {
    first: readU64(bytes, 0),
    denseFrom: readU64(bytes, 8),
    end: readU64(bytes, 16),
    floor: readU64(bytes, 24),
    staleEnd: readU64(bytes, 32),
    integrity: {
      commitSequence,
      salt: readU32(bytes, 48),
      metaDigest: readU32(bytes, 52),
      lastDigest: readU32(bytes, 56),
    },
  }
}
