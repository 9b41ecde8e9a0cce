/** Reads entries from segments, using a sparse index per segment and a read cursor for sequential access. */
import assert from 'node:assert/strict'
import {
  findRecordHeader,
  readRecordBody,
  readRecordHeader,
  recordBytes,
  recordHeaderBytes,
  type SegmentBytes,
  segmentCorruption,
  segmentHeaderBytes,
  uncheckedBodyBytes,
} from '../../journal/index.ts'
import { bisectSegment } from './bisect-segment.ts'
import { readTruncateFrom } from './change.ts'
import { type EntryRange, LostEntriesError, lostSequence } from './entry-index.ts'
import { uncheckedPart } from './entry-records.ts'
import { SparseIndex } from './sparse-index.ts'

export interface SegmentSource {
  /** Returns at least the byte range `[from, to)` of a segment, unless its file is truncated. */
  read(sequence: number, from: number, to: number): SegmentBytes
  /** Returns the end offset of a segment's last commit. */
  endOf(sequence: number): number
}

/** Consecutive records in which no entry below `toIndex` has been replaced. */
interface Region {
  readonly sequence: number
  readonly segment: SegmentBytes
  /** The end offset, or `undefined` if the region extends to the end of the segment as that grows. */
  readonly toOffset: number | undefined
  readonly toIndex: number
}

/** The position of entry `index` in a verified record. */
interface ReadCursor {
  readonly region: Region
  readonly recordEnd: number
  /** The index after the record's last live entry. */
  readonly to: number
  index: number
  /** The offset of the entry's length prefix in the region's buffer. */
  at: number
}

/** After this many lookups in a segment, one scan that builds its index is cheaper than further searches. */
const maxBisections = 4

export class EntryReader {
  readonly #log: string
  readonly #source: SegmentSource
  readonly #sparseIndexes = new Map<number, SparseIndex>()
  /** The number of lookups in each segment before it was indexed. */
  readonly #bisections = new Map<number, number>()
  /** The position after the last entry read, so that sequential reads need no search. */
  #cursor: ReadCursor | undefined

  constructor(log: string, source: SegmentSource) {
    this.#log = log
    this.#source = source
  }

  /**
   * Indexes a record with `count` entries starting at `from`. A segment's records must be added in order,
   * beginning with the first.
   */
  addRecord(sequence: number, offset: number, from: number, count: number): void {
    const cached = this.#sparseIndexes.get(sequence)
    const sparseIndex = cached ?? new SparseIndex()
    if (cached === undefined) this.#sparseIndexes.set(sequence, sparseIndex)
    // After a truncation, the read cursor's region still covers the records that this one supersedes.
    if (from !== sparseIndex.next) this.resetReadCursor()
    sparseIndex.add(from, count, offset)
  }

  /** Invalidates the read cursor. Required after a truncation, and before a segment's buffer is reused. */
  resetReadCursor(): void {
    this.#cursor = undefined
  }

  evictSegment(sequence: number): void {
    this.#sparseIndexes.delete(sequence)
    this.#bisections.delete(sequence)
    this.#cursor = undefined
  }

  /**
   * Returns a copy of entry `index`, which must lie in `range`.
   * @throws {CorruptionError} If its record is corrupt or missing.
   */
  read(range: Readonly<EntryRange>, index: number): Uint8Array {
    const cursor = this.#next(range.sequence, index) ?? this.#find(range, index)
    this.#cursor = cursor
    const { bytes, view, base } = cursor.region.segment
    const start = cursor.at + 4
    const end = start + view.getUint32(cursor.at, true)
    assert(cursor.index === index && base + end <= cursor.recordEnd, 'the entry lies in a verified record')
    cursor.index += 1
    cursor.at = end
    return copyEntry(bytes.subarray(start, end))
  }

  /** Locates entry `index` from the read cursor, if it directly follows the last entry read. */
  #next(sequence: number, index: number): ReadCursor | undefined {
    const cursor = this.#cursor
    if (cursor?.index !== index || cursor.region.sequence !== sequence || index === cursor.region.toIndex)
      return undefined
    return index < cursor.to ? cursor : this.#search(cursor.region, cursor.recordEnd, index)
  }

  #find(range: Readonly<EntryRange>, index: number): ReadCursor {
    const { sequence } = range
    if (sequence === lostSequence) throw new LostEntriesError(this.#log, { from: index, to: range.to })
    return this.#bisect(range, index) ?? this.#lookUp(range, index)
  }

  /** Locates an entry in a segment without an index, so that an isolated read does not load all of it. */
  #bisect({ sequence, replacements }: Readonly<EntryRange>, index: number): ReadCursor | undefined {
    const count = this.#bisections.get(sequence) ?? 0
    if (replacements !== 'none' || count === maxBisections || this.#sparseIndexes.has(sequence))
      return undefined
    this.#bisections.set(sequence, count + 1)
    const read = (from: number, to: number): SegmentBytes => this.#source.read(sequence, from, to)
    const record = bisectSegment(read, this.#source.endOf(sequence), index)
    if (record === undefined) return undefined
    const { offset, end, to } = record
    return this.#search({ sequence, segment: read(offset, end), toOffset: end, toIndex: to }, offset, index)
  }

  #lookUp(range: Readonly<EntryRange>, index: number): ReadCursor {
    const { sequence } = range
    const [before, after] = this.#loadSparseIndex(range).around(index)
    const from = before?.offset
    const cursor =
      from &&
      this.#search(
        {
          sequence,
          segment: this.#source.read(sequence, from, after?.offset ?? this.#source.endOf(sequence)),
          toOffset: after?.offset,
          toIndex: after?.index ?? Number.POSITIVE_INFINITY,
        },
        from,
        index,
      )
    if (cursor) return cursor
    const location = from === undefined ? '' : ` at or after offset ${from}`
    throw segmentCorruption(
      this.#log,
      sequence,
      `is corrupt${location}: entry ${index} cannot be read`,
      from,
      index,
    )
  }

  /** Scans from offset `from` for the record that holds entry `index`. Only that record is verified. */
  #search(region: Region, from: number, index: number): ReadCursor | undefined {
    const { sequence, segment, toOffset = this.#source.endOf(sequence), toIndex } = region
    for (let offset = from; offset < toOffset; ) {
      const bodyBytes = uncheckedBodyBytes(segment, offset)
      const start = offset - segment.base + recordHeaderBytes
      if (bodyBytes === undefined || start + bodyBytes > segment.bytes.length) return undefined
      const recordEnd = offset + recordBytes(bodyBytes)
      const part = uncheckedPart(segment.bytes.subarray(start, start + bodyBytes))
      if (part !== undefined && part.from <= index && index < part.from + part.count) {
        const header = readRecordHeader(segment, offset)
        if (header === undefined || readRecordBody(segment, header) === undefined) return undefined
        let at = start + part.entriesAt
        for (let before = part.from; before < index; before++) at += 4 + segment.view.getUint32(at, true)
        return { region, recordEnd, to: Math.min(part.from + part.count, toIndex), index, at }
      }
      offset = recordEnd
    }
    return undefined
  }

  /** Returns a segment's sparse index. For a sealed segment, the first call builds it with a full scan. */
  #loadSparseIndex({ sequence, replacements }: Readonly<EntryRange>): SparseIndex {
    const cached = this.#sparseIndexes.get(sequence)
    if (cached !== undefined) return cached
    const end = this.#source.endOf(sequence)
    const segment = this.#source.read(sequence, segmentHeaderBytes, end)
    const sparseIndex = new SparseIndex()
    const hasReplaced = replacements === 'some'
    let at = segmentHeaderBytes
    for (
      let header = findRecordHeader(segment, at);
      header !== undefined;
      header = findRecordHeader(segment, at)
    ) {
      if (header.offset !== at) sparseIndex.skip(hasReplaced)
      const start = header.offset - segment.base + recordHeaderBytes
      const part = uncheckedPart(segment.bytes.subarray(start, start + header.bodyBytes))
      const isAppend = part?.change === undefined && part?.from === sparseIndex.next
      if (!isAppend && readRecordBody(segment, header) === undefined) sparseIndex.skip(hasReplaced)
      // The first record is the segment checkpoint, which has no entries.
      else if (part !== undefined && header.offset !== segmentHeaderBytes) {
        // Verify the append that follows a truncation, because a corrupt index could hide what it replaces.
        if (part.change && readTruncateFrom(part.change) < sparseIndex.next) sparseIndex.interrupt()
        sparseIndex.add(part.from, part.count, header.offset)
      }
      at = header.end
    }
    if (at < end) sparseIndex.skip(hasReplaced)
    this.#sparseIndexes.set(sequence, sparseIndex)
    return sparseIndex
  }
}

/**
 * Copies into a plain Uint8Array, because `Buffer#slice` unexpectedly shares memory. Small copies use Node's
 * buffer pool, since a separate allocation would dominate the cost of the read.
 */
function copyEntry(bytes: Buffer): Uint8Array {
  const { buffer, byteOffset, length } = Buffer.from(bytes)
  return new Uint8Array(buffer, byteOffset, length)
}
