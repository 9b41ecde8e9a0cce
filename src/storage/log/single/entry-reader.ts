/** Reads entries from segments, using a sparse index per range and a read cursor for sequential access. */
import {
  hasIntactBody,
  type ReadSegment,
  readRecordHeader,
  readSegmentIndex,
  recordBytes,
  recordHeaderBytes,
  recordHeadersIn,
  type SealedSegment,
  type SegmentBytes,
  segmentCorruption,
  uncheckedBodyBytes,
} from '../../journal/index.ts'
import { uncheckedPart } from '../commits/entry-records.ts'
import { LastRecord, type VerifiedRecord } from '../commits/last-record.ts'
import { type EntryRange, LostEntriesError, lostSequence, SparseIndex } from './entry-index.ts'

/** Consecutive records of one range. */
interface Region {
  readonly range: Readonly<EntryRange>
  readonly segment: SegmentBytes
  /** The end offset, or `undefined` if the region extends to the end of the range as that grows. */
  readonly toOffset: number | undefined
}

/** A record that has just been verified. Its region's buffer may be overwritten at any time after that. */
interface Position extends VerifiedRecord {
  readonly region: Region
  readonly recordOffset: number
}

/** How much a sequential read fetches at once. A random read fetches only the records around its entry. */
const readAheadBytes = 96 * 1024

export class EntryReader {
  readonly #log: string
  readonly #readSegment: ReadSegment
  readonly #sealed: ReadonlyMap<number, SealedSegment>
  readonly #sparseIndexes = new WeakMap<Readonly<EntryRange>, SparseIndex>()
  readonly #lastRecord = new LastRecord()
  /** The last record read, so that sequential reads need no search. */
  #cursor: Position | undefined

  /** @param sealed The segments whose index may be used. */
  constructor(log: string, readSegment: ReadSegment, sealed: ReadonlyMap<number, SealedSegment>) {
    this.#log = log
    this.#readSegment = readSegment
    this.#sealed = sealed
  }

  /**
   * Indexes the record at `offset`, whose first entry is `from`. A range's records must be added in order,
   * beginning with the first. Returns whether the record needs a row in the index of its segment.
   */
  addRecord(range: Readonly<EntryRange>, offset: number, from: number): boolean {
    const cached = this.#sparseIndexes.get(range)
    const sparseIndex = cached ?? new SparseIndex()
    if (cached === undefined) this.#sparseIndexes.set(range, sparseIndex)
    return sparseIndex.add(from, offset)
  }

  /** Scans `range`, so that its reads use no stored index. Returns whether that index is wrong. */
  hasWrongIndex(range: Readonly<EntryRange>): boolean {
    const stored = this.#readIndex(range)
    if (stored === undefined || stored.matches(this.#scan(range))) return false
    // A scan omits corrupt records, whereas a correct index still lists them. So the difference shows that
    // the index is wrong only if all records are intact.
    const { sequence, startOffset, endOffset } = range
    const segment = this.#readSegment(sequence, startOffset, endOffset)
    let intactBytes = 0
    for (const header of recordHeadersIn(segment, startOffset, endOffset))
      if (hasIntactBody(segment, header)) intactBytes += header.end - header.offset
    return intactBytes === endOffset - startOffset
  }

  /** Invalidates the read cursor. Required before a segment's buffer is reused. */
  resetReadCursor(): void {
    this.#cursor = undefined
    this.#lastRecord.clear()
  }

  /**
   * Returns entry `index`, which must lie in `range`, and the entries below `to` that follow it in its record.
   * @throws {CorruptionError} If that record is corrupt or missing.
   */
  read(range: Readonly<EntryRange>, index: number, to: number): Uint8Array[] {
    return this.#lastRecord.read(range, index, to, () => {
      this.#cursor =
        this.#searchNearCursor(range, index) ?? this.#find(range, index, index === this.#cursor?.to)
      return this.#cursor
    })
  }

  /** Searches the region that was read last, if entry `index` is in the last record read or follows it. */
  #searchNearCursor(range: Readonly<EntryRange>, index: number): Position | undefined {
    const cursor = this.#cursor
    // A read that stops at `maxBytes` has already fetched the entry that did not fit, and the next read
    // starts with that same entry. If the entry is large, reuse its region instead of fetching it again.
    const isNear = cursor?.region.range === range && index >= cursor.from && index <= cursor.to
    return isNear ? search(cursor.region, cursor.recordOffset, index) : undefined
  }

  #find(range: Readonly<EntryRange>, index: number, isSequential: boolean): Position {
    const { sequence, startOffset, endOffset } = range
    if (sequence === lostSequence) throw new LostEntriesError(this.#log, { from: index, to: range.to })
    const sparseIndex = this.#sparseIndexes.get(range) ?? this.#readIndex(range) ?? this.#scan(range)
    const [before, after] = sparseIndex.around(index, isSequential ? readAheadBytes : 0)
    const from = before?.offset ?? startOffset
    const segment = this.#readSegment(sequence, from, after?.offset ?? endOffset)
    const region = { range, segment, toOffset: after?.offset }
    const position = search(region, from, index) ?? searchPastCorruption(region, from, index)
    if (position !== undefined) return position
    // Only a scan proves that the entry has no intact record.
    if (sparseIndex.isHint) {
      this.#scan(range)
      return this.#find(range, index, isSequential)
    }
    const problem = `is corrupt at or after offset ${from}: entry ${index} cannot be read`
    throw segmentCorruption(this.#log, sequence, problem, from, index)
  }

  /** Gives a range the sparse index in its segment's seal, if there is one. */
  #readIndex(range: Readonly<EntryRange>): SparseIndex | undefined {
    const sealed = this.#sealed.get(range.sequence)
    const rows = sealed && readSegmentIndex(this.#readSegment, range.sequence, sealed.end)
    const sparseIndex = rows && SparseIndex.fromRows(rows, range)
    if (sparseIndex !== undefined) this.#sparseIndexes.set(range, sparseIndex)
    return sparseIndex
  }

  /** Gives a range a sparse index of the records that it really has. */
  #scan(range: Readonly<EntryRange>): SparseIndex {
    const { sequence, startOffset, endOffset } = range
    const segment = this.#readSegment(sequence, startOffset, endOffset)
    const sparseIndex = new SparseIndex()
    let next: number | undefined
    for (const header of recordHeadersIn(segment, startOffset, endOffset)) {
      const part = partAt(segment, header.offset, header.bodyBytes)
      if (part === undefined || part.count === 0) continue
      // `part.from` is not verified yet. Trust it if it continues the previous record, and otherwise verify
      // the checksum of the body.
      if (part.from !== next && !hasIntactBody(segment, header)) continue
      sparseIndex.add(part.from, header.offset)
      next = part.from + part.count
    }
    this.#sparseIndexes.set(range, sparseIndex)
    return sparseIndex
  }
}

/** Scans from offset `from` for the record that holds entry `index`. Only that record is verified. */
function search(region: Region, from: number, index: number): Position | undefined {
  const { segment, toOffset = region.range.endOffset } = region
  for (let offset = from; offset < toOffset;) {
    const bodyBytes = uncheckedBodyBytes(segment, offset)
    if (bodyBytes === undefined) return undefined
    const position = locate(region, offset, bodyBytes, index)
    if (position !== undefined) return position
    offset += recordBytes(bodyBytes)
  }
  return undefined
}

/** Like {@link search}, but verifies each header, so that a corrupt length cannot hide later records. */
function searchPastCorruption(region: Region, from: number, index: number): Position | undefined {
  const { segment, toOffset = region.range.endOffset } = region
  for (const { offset, bodyBytes } of recordHeadersIn(segment, from, toOffset)) {
    const position = locate(region, offset, bodyBytes, index)
    if (position !== undefined) return position
  }
  return undefined
}

/** Returns the record at `offset`, if it holds entry `index` and is intact. */
function locate(region: Region, offset: number, bodyBytes: number, index: number): Position | undefined {
  const { segment } = region
  const part = partAt(segment, offset, bodyBytes)
  if (part === undefined || index < part.from || index >= part.from + part.count) return undefined
  const header = readRecordHeader(segment, offset)
  if (header === undefined || !hasIntactBody(segment, header)) return undefined
  const body = offset - segment.base + recordHeaderBytes
  const bytes = segment.bytes.subarray(body + part.entriesAt, body + header.bodyBytes)
  return { from: part.from, to: part.from + part.count, bytes, region, recordOffset: offset }
}

function partAt(
  { bytes, base }: SegmentBytes,
  offset: number,
  bodyBytes: number,
): ReturnType<typeof uncheckedPart> {
  const start = offset - base + recordHeaderBytes
  return uncheckedPart(bytes.subarray(start, start + bodyBytes))
}
