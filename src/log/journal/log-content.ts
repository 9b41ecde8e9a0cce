/** What a log in a journal holds: built from its records when it is opened, and changed as new ones are added. */

import { type Commit, commitsFrom, type FoundJournal } from '../../journal/index.ts'
import type { LogWrites } from '../backend.ts'
import { append, type Cursor, emptyCursor, isSame } from '../cursor.ts'
import { budgetOf } from './baseline-budget.ts'
import { type Change, decodeChange, encodeChange, isFile, type MetaValue, type ValueFile } from './change.ts'
import { EntryIndex, type EntryRange } from './entry-index.ts'
import { EntryReader, type SegmentSource } from './entry-reader.ts'
import { readIndex, readPart, writeIndex } from './entry-records.ts'

const rangeBytes = 32
/** Above every index. */
export const nothingTruncated: number = Number.MAX_SAFE_INTEGER

export const emptyBaseline: Uint8Array = encodeBaseline(emptyCursor, new Map(), [])

/** What is needed of a change that replaces or removes something. */
export interface Replaced {
  /** Segments that hold no entry any more. */
  readonly sequences: readonly number[]
  readonly files: readonly ValueFile[]
}

export class LogContent {
  readonly #entries: EntryIndex
  readonly #reader: EntryReader
  readonly #meta: Map<string, MetaValue>
  #metaBudget = 0
  #cursor: Cursor

  /** `body`: what the first record of the tail says. */
  constructor(log: string, source: SegmentSource, body: Uint8Array) {
    const bytes = Buffer.from(body.buffer, body.byteOffset, body.length)
    const { cursor, meta, end } = decodeChange(bytes)
    const ranges: EntryRange[] = []
    for (let at = end; at < bytes.length; at += rangeBytes)
      ranges.push({
        sequence: readIndex(bytes, at),
        from: readIndex(bytes, at + 8),
        to: readIndex(bytes, at + 16),
        hasReplaced: readIndex(bytes, at + 24) !== 0,
      })
    this.#cursor = cursor
    this.#meta = meta as Map<string, MetaValue>
    for (const [key, value] of meta) this.#metaBudget += budgetOf(key, value)
    this.#entries = new EntryIndex(ranges)
    this.#reader = new EntryReader(log, source)
  }

  get cursor(): Cursor {
    return this.#cursor
  }

  get meta(): ReadonlyMap<string, MetaValue> {
    return this.#meta
  }

  get entries(): EntryIndex {
    return this.#entries
  }

  /** An upper bound on the size of the next baseline, including the journal's headers and segment table. */
  get baselineBudget(): number {
    return 512 + this.#metaBudget + 2 * rangeBytes * this.#entries.ranges.length
  }

  /** Everything but the entries themselves, for the first record of the next segment. */
  baseline(): Uint8Array {
    return encodeBaseline(this.#cursor, this.#meta, this.#entries.ranges)
  }

  /** A commit that was found in segment `sequence`. */
  replay(sequence: number, { records }: Commit): void {
    let onlyAppends = true
    for (const { offset, body } of records) {
      if (body.length === 0) continue
      const { change, from, count } = readPart(body)
      if (change !== undefined) {
        onlyAppends = false
        this.change(decodeChange(change))
      }
      if (onlyAppends) this.#cursor = append(this.#cursor, count)
      this.addEntries(sequence, offset, from, count)
    }
  }

  /** Whether `writes` only append: then nothing has to be stored beside the entries. */
  onlyAppends({ cursor, truncateFrom, runs, meta }: LogWrites): boolean {
    const [run, another] = runs
    return (
      run !== undefined &&
      another === undefined &&
      truncateFrom === nothingTruncated &&
      meta.size === 0 &&
      isSame(cursor, append(this.#cursor, run.entries.length))
    )
  }

  /** Entries were appended, and nothing else. */
  moveTo(cursor: Cursor): void {
    this.#cursor = cursor
  }

  change({ cursor, truncateFrom, meta }: Change): Replaced {
    const files: ValueFile[] = []
    for (const [key, value] of meta) {
      const before = this.#meta.get(key)
      this.#metaBudget += budgetOf(key, value) - budgetOf(key, before)
      if (isFile(before)) files.push(before)
      if (value === undefined) this.#meta.delete(key)
      else this.#meta.set(key, value)
    }
    this.#cursor = cursor
    const sequences = this.#entries.cut(cursor.first, truncateFrom)
    for (const sequence of sequences) this.#reader.forget(sequence)
    if (truncateFrom < nothingTruncated) this.#reader.forgetPlace()
    return { sequences, files }
  }

  /** The memory of an older segment may be used again. */
  forgetPlace(): void {
    this.#reader.forgetPlace()
  }

  /** The record at `offset` of segment `sequence` has `count` entries from `from` on. */
  addEntries(sequence: number, offset: number, from: number, count: number): void {
    // The same commit may have trimmed some of them.
    const trimmed = Math.max(0, this.#cursor.first - from)
    if (count <= trimmed) return
    this.#entries.add(sequence, from + trimmed, count - trimmed)
    this.#reader.note(sequence, offset, from, count)
  }

  /** A copy of entry `index`; `undefined` when there is none. @throws {CorruptionError} */
  entry(index: number): Uint8Array | undefined {
    const range = this.#entries.rangeOf(index)
    return range && this.#reader.read(range, index)
  }
}

/** The content of the journal that was found. */
export function contentOf(log: string, source: SegmentSource, found: FoundJournal): LogContent {
  const content = new LogContent(log, source, found.baseline.body)
  for (const commit of commitsFrom(found.segment, found.baseline.end)) content.replay(found.sequence, commit)
  return content
}

export function encodeBaseline(
  cursor: Cursor,
  meta: ReadonlyMap<string, MetaValue>,
  ranges: readonly Readonly<EntryRange>[],
): Uint8Array {
  const change = encodeChange({ cursor, truncateFrom: nothingTruncated, meta })
  const bytes = Buffer.alloc(change.length + ranges.length * rangeBytes)
  let at = change.copy(bytes)
  for (const { sequence, from, to, hasReplaced } of ranges)
    for (const number of [sequence, from, to, Number(hasReplaced)]) at = writeIndex(bytes, number, at)
  return bytes
}
