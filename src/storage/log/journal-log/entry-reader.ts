/** Reads entries from segments, using a sparse index per range and a read cursor for sequential access. */
import assert from 'node:assert/strict'
import {
  readRecordBody,
  readRecordHeader,
  recordBytes,
  recordHeaderBytes,
  recordHeadersIn,
  type SegmentBytes,
  segmentCorruption,
  uncheckedBodyBytes,
} from '../../journal/index.ts'
import { type EntryRange, LostEntriesError, lostSequence, SparseIndex } from './entry-index.ts'
import { maxEntryBytesPerRecord, uncheckedPart } from './entry-records.ts'

/** Returns at least the byte range `[from, to)` of a segment, unless its file is truncated. */
export type ReadSegment = (sequence: number, from: number, to: number) => SegmentBytes

/** Consecutive records of one range. */
interface Region {
  readonly range: Readonly<EntryRange>
  readonly segment: SegmentBytes
  /** The end offset, or `undefined` if the region extends to the end of the range as that grows. */
  readonly toOffset: number | undefined
}

/** The position of entry `index` in a verified record. */
interface ReadCursor {
  readonly region: Region
  readonly recordEnd: number
  /** The index after the record's last entry. */
  readonly to: number
  index: number
  /** The offset of the entry's length prefix in the region's buffer. */
  at: number
}

/** How much a sequential read fetches at once. A random read fetches only the records around its entry. */
const readAheadBytes = 96 * 1024

export class EntryReader {
  readonly #log: string
  readonly #readSegment: ReadSegment
  readonly #sparseIndexes = new WeakMap<Readonly<EntryRange>, SparseIndex>()
  /** The position of the last entry read, so that sequential reads need no search. */
  #cursor: ReadCursor | undefined

  constructor(log: string, readSegment: ReadSegment) {
    this.#log = log
    this.#readSegment = readSegment
  }

  /**
   * Indexes the record at `offset`, whose first entry is `from`. A range's records must be added in order,
   * beginning with the first.
   */
  addRecord(range: Readonly<EntryRange>, offset: number, from: number): void {
    const cached = this.#sparseIndexes.get(range)
    const sparseIndex = cached ?? new SparseIndex()
    if (cached === undefined) this.#sparseIndexes.set(range, sparseIndex)
    sparseIndex.add(from, offset)
  }

  /** Invalidates the read cursor. Required before a segment's buffer is reused. */
  resetReadCursor(): void {
    this.#cursor = undefined
  }

  /**
   * Returns a copy of entry `index`, which must lie in `range`.
   * @throws {CorruptionError} If its record is corrupt or missing.
   */
  read(range: Readonly<EntryRange>, index: number): Uint8Array {
    const cursor = this.#next(range, index) ?? this.#find(range, index)
    this.#cursor = cursor
    const { bytes, view, base } = cursor.region.segment
    const start = cursor.at + 4
    const end = start + view.getUint32(cursor.at, true)
    assert(cursor.index === index && base + end <= cursor.recordEnd, 'the entry lies in a verified record')
    return copyEntry(bytes.subarray(start, end))
  }

  /** Locates entry `index` from the read cursor, if it is the last entry read or the one after it. */
  #next(range: Readonly<EntryRange>, index: number): ReadCursor | undefined {
    const cursor = this.#cursor
    if (cursor === undefined || cursor.region.range !== range) return undefined
    const entryBytes = cursor.region.segment.view.getUint32(cursor.at, true)
    // A read with `maxBytes` starts with the entry that did not fit into the previous one. Fetch a large one once.
    if (index === cursor.index && entryBytes > maxEntryBytesPerRecord) return cursor
    if (index !== cursor.index + 1) return undefined
    if (index === cursor.to) return search(cursor.region, cursor.recordEnd, index)
    cursor.at += 4 + entryBytes
    cursor.index = index
    return cursor
  }

  #find(range: Readonly<EntryRange>, index: number): ReadCursor {
    const { sequence, startOffset, endOffset } = range
    if (sequence === lostSequence) throw new LostEntriesError(this.#log, { from: index, to: range.to })
    const isSequential = this.#cursor?.index === index - 1
    const [before, after] = this.#loadSparseIndex(range).around(index, isSequential ? readAheadBytes : 0)
    const from = before?.offset ?? startOffset
    const segment = this.#readSegment(sequence, from, after?.offset ?? endOffset)
    const region = { range, segment, toOffset: after?.offset }
    const cursor = search(region, from, index) ?? searchPastCorruption(region, from, index)
    if (cursor !== undefined) return cursor
    const problem = `is corrupt at or after offset ${from}: entry ${index} cannot be read`
    throw segmentCorruption(this.#log, sequence, problem, from, index)
  }

  /** Returns a range's sparse index. In a sealed segment, the first call builds it with a full scan. */
  #loadSparseIndex(range: Readonly<EntryRange>): SparseIndex {
    const cached = this.#sparseIndexes.get(range)
    if (cached !== undefined) return cached
    const { sequence, startOffset, endOffset } = range
    const segment = this.#readSegment(sequence, startOffset, endOffset)
    const sparseIndex = new SparseIndex()
    let next: number | undefined
    for (const header of recordHeadersIn(segment, startOffset, endOffset)) {
      const part = partAt(segment, header.offset, header.bodyBytes)
      if (part === undefined || part.count === 0) continue
      // An index that follows from the previous record needs no checksum to confirm it.
      if (part.from !== next && readRecordBody(segment, header) === undefined) continue
      sparseIndex.add(part.from, header.offset)
      next = part.from + part.count
    }
    this.#sparseIndexes.set(range, sparseIndex)
    return sparseIndex
  }
}

/** Scans from offset `from` for the record that holds entry `index`. Only that record is verified. */
function search(region: Region, from: number, index: number): ReadCursor | undefined {
  const { segment, toOffset = region.range.endOffset } = region
  for (let offset = from; offset < toOffset; ) {
    const bodyBytes = uncheckedBodyBytes(segment, offset)
    if (bodyBytes === undefined) return undefined
    const cursor = locate(region, offset, bodyBytes, index)
    if (cursor !== undefined) return cursor
    offset += recordBytes(bodyBytes)
  }
  return undefined
}

/** Like {@link search}, but verifies each header, so that a corrupt length cannot hide later records. */
function searchPastCorruption(region: Region, from: number, index: number): ReadCursor | undefined {
  const { segment, toOffset = region.range.endOffset } = region
  for (const { offset, bodyBytes } of recordHeadersIn(segment, from, toOffset)) {
    const cursor = locate(region, offset, bodyBytes, index)
    if (cursor !== undefined) return cursor
  }
  return undefined
}

/** Returns the position of entry `index`, if the record at `offset` holds it and is intact. */
function locate(region: Region, offset: number, bodyBytes: number, index: number): ReadCursor | undefined {
  const { segment } = region
  const part = partAt(segment, offset, bodyBytes)
  if (part === undefined || index < part.from || index >= part.from + part.count) return undefined
  const header = readRecordHeader(segment, offset)
  if (header === undefined || readRecordBody(segment, header) === undefined) return undefined
  let at = offset - segment.base + recordHeaderBytes + part.entriesAt
  for (let before = part.from; before < index; before++) at += 4 + segment.view.getUint32(at, true)
  return { region, recordEnd: header.end, to: part.from + part.count, index, at }
}

function partAt(
  { bytes, base }: SegmentBytes,
  offset: number,
  bodyBytes: number,
): ReturnType<typeof uncheckedPart> {
  const start = offset - base + recordHeaderBytes
  return uncheckedPart(bytes.subarray(start, start + bodyBytes))
}

/**
 * Copies into a plain Uint8Array, because `Buffer#slice` unexpectedly shares memory. Small copies use Node's
 * buffer pool, since a separate allocation would dominate the cost of the read.
 */
function copyEntry(bytes: Buffer): Uint8Array {
  const { buffer, byteOffset, length } = Buffer.from(bytes)
  return new Uint8Array(buffer, byteOffset, length)
}
