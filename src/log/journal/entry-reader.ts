/** Finds entries in segments: in memory where they are there, else by one read of the file. */
import assert from 'node:assert/strict'
import {
  bodyOf,
  findHead,
  headAt,
  headerBytes,
  recordBytes,
  recordHeadBytes,
  type SegmentBytes,
  segmentDamage,
  uncheckedBodyBytes,
} from '../../journal/index.ts'
import { type EntryRange, LostEntriesError, lostSequence } from './entry-index.ts'
import { uncheckedPart } from './entry-records.ts'
import { Landmarks } from './landmarks.ts'

export interface SegmentSource {
  /** The bytes of segment `sequence` from `from` to `to`, at least; fewer when its file was cut. */
  read(sequence: number, from: number, to: number): SegmentBytes
  /** Where its commits end. */
  endOf(sequence: number): number
}

/** Neighbouring records, none of whose entries below `toIndex` was replaced. */
interface Region {
  readonly sequence: number
  readonly segment: SegmentBytes
  /** `undefined`: they end where the segment does, also when more are added. */
  readonly toOffset: number | undefined
  readonly toIndex: number
}

/** A checked record, and which entry of it comes next. */
interface Place {
  readonly region: Region
  readonly recordEnd: number
  /** Index after its last entry that counts. */
  readonly to: number
  index: number
  /** Where the length of entry `index` is in the bytes of the segment. */
  at: number
}

export class EntryReader {
  readonly #log: string
  readonly #source: SegmentSource
  readonly #landmarks = new Map<number, Landmarks>()
  /** Behind the entry that was read last: the next one is often asked for next. */
  #place: Place | undefined

  constructor(log: string, source: SegmentSource) {
    this.#log = log
    this.#source = source
  }

  /** A record of segment `sequence`, which is known from its beginning, has `count` entries from `from` on. */
  note(sequence: number, offset: number, from: number, count: number): void {
    const known = this.#landmarks.get(sequence)
    const landmarks = known ?? new Landmarks()
    if (known === undefined) this.#landmarks.set(sequence, landmarks)
    // After a truncation, the read cursor's region still covers the records that this one supersedes.
    if (from !== landmarks.next) this.forgetPlace()
    landmarks.add(from, count, offset)
  }

  /** Entries were removed or replaced, or the bytes of their segment are no longer good. */
  forgetPlace(): void {
    this.#place = undefined
  }

  forget(sequence: number): void {
    this.#landmarks.delete(sequence)
    this.#place = undefined
  }

  /** A copy of entry `index`, which is in `range`. @throws {CorruptionError} */
  read(range: Readonly<EntryRange>, index: number): Uint8Array {
    const place = this.#next(range.sequence, index) ?? this.#find(range, index)
    this.#place = place
    const { bytes, view, base } = place.region.segment
    const start = place.at + 4
    const end = start + view.getUint32(place.at, true)
    assert(place.index === index && base + end <= place.recordEnd, 'the entry lies in a verified record')
    place.index += 1
    place.at = end
    return copyOf(bytes.subarray(start, end))
  }

  /** Entry `index`, if it comes right after the one that was read last. */
  #next(sequence: number, index: number): Place | undefined {
    const place = this.#place
    if (place?.index !== index || place.region.sequence !== sequence || index === place.region.toIndex)
      return undefined
    return index < place.to ? place : this.#search(place.region, place.recordEnd, index)
  }

  #find(range: Readonly<EntryRange>, index: number): Place {
    const { sequence } = range
    if (sequence === lostSequence) throw new LostEntriesError(this.#log, { from: index, to: range.to })
    const [before, behind] = this.#landmarksOf(range).around(index)
    const from = before?.offset
    const place =
      from &&
      this.#search(
        {
          sequence,
          segment: this.#source.read(sequence, from, behind?.offset ?? this.#source.endOf(sequence)),
          toOffset: behind?.offset,
          toIndex: behind?.index ?? Number.POSITIVE_INFINITY,
        },
        from,
        index,
      )
    if (place) return place
    const where = from === undefined ? '' : ` at ${from} or after it`
    throw segmentDamage(this.#log, sequence, `is damaged${where}: entry ${index} cannot be read`, from, index)
  }

  /** The record with entry `index`: at `from`, or behind it. What is passed over is not checked, what is found is. */
  #search(region: Region, from: number, index: number): Place | undefined {
    const { sequence, segment, toOffset = this.#source.endOf(sequence), toIndex } = region
    for (let offset = from; offset < toOffset; ) {
      const bodyBytes = uncheckedBodyBytes(segment, offset)
      const start = offset - segment.base + recordHeadBytes
      if (bodyBytes === undefined || start + bodyBytes > segment.bytes.length) return undefined
      const recordEnd = offset + recordBytes(bodyBytes)
      const found = uncheckedPart(segment.bytes.subarray(start, start + bodyBytes))
      if (found !== undefined && found.from <= index && index < found.from + found.count) {
        const head = headAt(segment, offset)
        if (head === undefined || bodyOf(segment, head) === undefined) return undefined
        let at = start + found.entriesAt
        for (let before = found.from; before < index; before++) at += 4 + segment.view.getUint32(at, true)
        return { region, recordEnd, to: Math.min(found.from + found.count, toIndex), index, at }
      }
      offset = recordEnd
    }
    return undefined
  }

  /** Of an older segment they are made when it is first read from: all of it is read then. */
  #landmarksOf({ sequence, hasReplaced }: Readonly<EntryRange>): Landmarks {
    const known = this.#landmarks.get(sequence)
    if (known !== undefined) return known
    const end = this.#source.endOf(sequence)
    const segment = this.#source.read(sequence, headerBytes, end)
    const landmarks = new Landmarks()
    let at = headerBytes
    for (let head = findHead(segment, at); head !== undefined; head = findHead(segment, at)) {
      if (head.offset !== at) landmarks.skip(hasReplaced)
      const start = head.offset - segment.base + recordHeadBytes
      const found = uncheckedPart(segment.bytes.subarray(start, start + head.bodyBytes))
      const isAppend = found?.change === undefined && found?.from === landmarks.next
      if (!isAppend && bodyOf(segment, head) === undefined) landmarks.skip(hasReplaced)
      // The first record has no entries.
      else if (found !== undefined && head.offset !== headerBytes)
        landmarks.add(found.from, found.count, head.offset)
      at = head.end
    }
    if (at < end) landmarks.skip(hasReplaced)
    this.#landmarks.set(sequence, landmarks)
    return landmarks
  }
}

/**
 * No Buffer, whose slices are no copies. A small one lies in the memory that Node keeps for many: some of its own would take longer than
 * all the rest of reading it.
 */
function copyOf(bytes: Buffer): Uint8Array {
  const { buffer, byteOffset, length } = Buffer.from(bytes)
  return new Uint8Array(buffer, byteOffset, length)
}
