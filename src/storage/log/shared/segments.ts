/** Counts the live records of each segment. None of this is stored: every open derives it again. */
import assert from 'node:assert/strict'
import { GrowingBuffer } from '../../../base/codec/index.ts'
import { segmentHeaderBytes } from '../../journal/index.ts'
import { indexRowBytes } from './index-rows.ts'
import type { EntryRecord } from './record-index.ts'

const stripeBytes = 16 * 1024

export interface Segment {
  readonly sequence: number
  readonly fileBytes: number
  /** The offset before which a rewrite has copied all live records that it could find. */
  rewrittenTo: number
  liveRecords: number
  /**
   * For each stripe of the file, the number of live records that start in it. These counts only steer the search of
   * a rewrite. A wrong one could fail that search, but never frees a segment.
   */
  readonly stripes: Uint16Array
  /** The sum of the `liveBytes` of its records. */
  liveBytes: number
  /**
   * The space taken by entries that are no longer live here: trimmed, truncated or copied elsewhere. It includes the
   * rows of their records in the index, which a rewrite frees too.
   */
  deadBytes: number
  /** Whether a record in it could not be read. It is then not rewritten. */
  isDamaged: boolean
  /** Whether its records were located by its index, which no scan has confirmed. */
  isFromIndex: boolean
}

export function createSegment(sequence: number, fileBytes: number): Segment {
  return {
    sequence,
    fileBytes,
    rewrittenTo: segmentHeaderBytes,
    liveRecords: 0,
    stripes: new Uint16Array(Math.ceil(fileBytes / stripeBytes)),
    liveBytes: 0,
    deadBytes: 0,
    isDamaged: false,
    isFromIndex: false,
  }
}

/** Counts the live record at `offset` in, or out again. */
export function countRecord(segment: Segment, offset: number, change: 1 | -1): void {
  const stripe = Math.floor(offset / stripeBytes)
  segment.stripes[stripe] = (segment.stripes[stripe] ?? 0) + change
  segment.liveRecords += change
}

/** Returns the next offsets from `at` on at which live records may start. Without any, `from` is beyond the file. */
export function nextLiveOffsets(
  { stripes }: Segment,
  at: number,
): { readonly from: number; readonly to: number } {
  let first = Math.floor(at / stripeBytes)
  while (stripes[first] === 0) first++
  let end = first
  while ((stripes[end] ?? 0) > 0) end++
  return { from: Math.max(at, first * stripeBytes), to: end * stripeBytes }
}

export class Segments {
  /** The rows for the seal of the tail. The journal takes them when it starts a segment. */
  readonly tailIndex: GrowingBuffer = new GrowingBuffer(0)
  readonly #sealed = new Map<number, Segment>()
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

  /** Returns the segment of a live record. */
  of({ sequence }: EntryRecord): Segment {
    const segment = sequence === this.#tail.sequence ? this.#tail : this.#sealed.get(sequence)
    assert(segment !== undefined, 'the segment of a live record is kept')
    return segment
  }

  /** Takes over `segments`, which end with the tail. It omits the sealed ones without live records, but frees none. */
  replace(segments: readonly Segment[]): void {
    this.#sealed.clear()
    this.#sealedBytes = 0
    this.#liveBytes = segments.reduce((sum, { liveBytes }) => sum + liveBytes, 0)
    this.#tail = segments.at(-1) as Segment
    for (const segment of segments)
      if (segment !== this.#tail && segment.liveRecords > 0) this.#addSealed(segment)
  }

  /** Seals the tail, if the journal has moved on to another segment. */
  moveTo(sequence: number, fileBytes: number): void {
    const previous = this.#tail
    if (sequence === previous.sequence) return
    this.#tail = createSegment(sequence, fileBytes)
    this.#addSealed(previous)
    this.#freeIfEmpty(previous)
  }

  add(record: EntryRecord): void {
    const segment = this.of(record)
    countRecord(segment, record.offset, 1)
    segment.deadBytes += record.bytes
    this.#addLiveBytes(segment, record.liveBytes)
  }

  /** Notes that `record` now has `liveBytes`. */
  resize(record: EntryRecord, liveBytes: number): void {
    this.#addLiveBytes(this.of(record), liveBytes - record.liveBytes)
  }

  /** Notes that `record` has lost its last entry, or has been copied. */
  remove(record: EntryRecord): void {
    const segment = this.of(record)
    this.#addLiveBytes(segment, -record.liveBytes)
    segment.deadBytes += indexRowBytes
    countRecord(segment, record.offset, -1)
    this.#freeIfEmpty(segment)
  }

  #addSealed(segment: Segment): void {
    this.#sealed.set(segment.sequence, segment)
    this.#sealedBytes += segment.fileBytes
  }

  #addLiveBytes(segment: Segment, bytes: number): void {
    segment.liveBytes += bytes
    segment.deadBytes -= bytes
    this.#liveBytes += bytes
  }

  #freeIfEmpty(segment: Segment): void {
    if (segment.liveRecords > 0 || !this.#sealed.delete(segment.sequence)) return
    this.#sealedBytes -= segment.fileBytes
    this.#free(segment.sequence)
  }
}
