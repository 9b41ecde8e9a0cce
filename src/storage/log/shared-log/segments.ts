/** Tracks which records of each segment hold live entries. None of this is stored: every open derives it again. */
import type { Owner } from './records.ts'

export interface Segment {
  readonly sequence: number
  readonly fileBytes: number
  /** Its records with entries, in order. Some may have lost all their entries since. */
  readonly records: EntryRecord[]
  liveRecords: number
  /** The sum of the `liveBytes` of its records. */
  liveBytes: number
  /** The space taken by entries that are no longer live here: trimmed, truncated or copied elsewhere. */
  deadBytes: number
  /** Whether a record in it could not be read. It is then not rewritten. */
  isDamaged: boolean
}

/** The record that holds the live entries `[from, to)` of a log. */
export interface EntryRecord {
  readonly owner: Owner
  from: number
  to: number
  segment: Segment
  offset: number
  /** The size of the whole record. */
  bytes: number
  /**
   * The size that the record would have if it were rewritten with only its live entries. After a partial
   * trim, this is an estimate that assumes entries of equal size. An error in it cannot lose data: it only
   * guides rewriting, and a segment is freed only when its `liveRecords` reaches 0.
   */
  liveBytes: number
}

export function createSegment(sequence: number, fileBytes: number): Segment {
  return { sequence, fileBytes, records: [], liveRecords: 0, liveBytes: 0, deadBytes: 0, isDamaged: false }
}

export class Segments {
  readonly #sealed = new Map<number, Segment>()
  readonly #estimated = new Set<EntryRecord>()
  readonly #free: (sequence: number) => void
  #tail: Segment
  #sealedBytes = 0
  #liveBytes = 0

  /** @param free Called for a sealed segment that has lost its last live entry. */
  constructor(tail: Segment, free: (sequence: number) => void) {
    this.#tail = tail
    this.#free = free
  }

  get tail(): Segment {
    return this.#tail
  }

  get sealed(): ReadonlyMap<number, Segment> {
    return this.#sealed
  }

  /** The size of the files of the sealed segments. */
  get sealedBytes(): number {
    return this.#sealedBytes
  }

  /** The size of all live entries, with the headers of their records. */
  get liveBytes(): number {
    return this.#liveBytes
  }

  /** The records whose `liveBytes` is an estimate. Only those at the ends of a range can be. */
  get estimated(): ReadonlySet<EntryRecord> {
    return this.#estimated
  }

  addSealed(segment: Segment): void {
    this.#sealed.set(segment.sequence, segment)
    this.#sealedBytes += segment.fileBytes
  }

  /** Seals the tail, if the journal has moved on to another segment. */
  moveTo(sequence: number, fileBytes: number): void {
    const previous = this.#tail
    if (sequence === previous.sequence) return
    this.#tail = createSegment(sequence, fileBytes)
    this.addSealed(previous)
    this.#freeIfEmpty(previous)
  }

  add(record: EntryRecord): void {
    const { segment, bytes, liveBytes } = record
    segment.records.push(record)
    segment.liveRecords += 1
    segment.liveBytes += liveBytes
    segment.deadBytes += bytes - liveBytes
    this.#liveBytes += liveBytes
    if (liveBytes < bytes) this.#estimated.add(record)
  }

  /** Keeps only those entries of `record` that lie in `[from, to)`. */
  cut(record: EntryRecord, from: number, to: number): void {
    const count = record.to - record.from
    record.from = Math.max(record.from, from)
    record.to = Math.max(record.from, Math.min(record.to, to))
    const liveBytes = Math.ceil((record.liveBytes * (record.to - record.from)) / count)
    this.#release(record, record.liveBytes - liveBytes)
    if (record.from === record.to) this.#remove(record)
    else if (record.to - record.from < count) this.#estimated.add(record)
  }

  /** Replaces the estimate of a copy's size with the real one. */
  measure(record: EntryRecord, liveBytes: number): void {
    this.#estimated.delete(record)
    this.#release(record, record.liveBytes - liveBytes)
  }

  /** Locates the entries of `record` in their copy, which is at `offset` of the tail. */
  move(record: EntryRecord, offset: number, bytes: number): void {
    this.#release(record, record.liveBytes)
    this.#remove(record)
    this.add(Object.assign(record, { segment: this.#tail, offset, bytes, liveBytes: bytes }))
  }

  #release(record: EntryRecord, bytes: number): void {
    record.liveBytes -= bytes
    record.segment.liveBytes -= bytes
    record.segment.deadBytes += bytes
    this.#liveBytes -= bytes
  }

  #remove(record: EntryRecord): void {
    const { segment } = record
    this.#estimated.delete(record)
    segment.liveRecords -= 1
    this.#freeIfEmpty(segment)
  }

  #freeIfEmpty(segment: Segment): void {
    if (segment.liveRecords > 0 || !this.#sealed.delete(segment.sequence)) return
    this.#sealedBytes -= segment.fileBytes
    this.#free(segment.sequence)
  }
}
