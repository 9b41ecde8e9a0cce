/**
 * The in-memory state of a journal-backed log: bounds, metadata and entry locations. It is rebuilt from the
 * tail segment on open, and updated by each commit.
 */

import { GrowingBuffer } from '../../../base/codec/index.ts'
import {
  type Commit,
  commitsFrom,
  type FoundJournal,
  type ReadSegment,
  recordBytes,
  type SealedSegment,
} from '../../journal/index.ts'
import type { LogWrites } from '../backend.ts'
import { afterAppend, boundsEqual, emptyBounds, type LogBounds } from '../bounds.ts'
import {
  decodeChange,
  encodeChange,
  firstIndexChangedBy,
  type LogChange,
  type MetaValue,
  nothingTruncated,
  type ValueFile,
} from '../commits/change.ts'
import { readIndex, readPart, writeIndex } from '../commits/entry-records.ts'
import { LogMeta } from '../commits/log-meta.ts'
import { rangeBudget } from '../commits/summary-budget.ts'
import { appendIndexRow, EntryIndex, type EntryRange } from './entry-index.ts'
import { EntryReader } from './entry-reader.ts'

const rangeBytes = 40

export const emptyLogSummary: Uint8Array = encodeLogSummary(emptyBounds, new Map(), [])

/** The files that a change made obsolete. */
export interface ObsoleteFiles {
  /** Segments that no longer hold any entry. */
  readonly sequences: readonly number[]
  readonly files: readonly ValueFile[]
}

export class LogContent {
  /** The rows for the seal of the tail. The journal takes them when it starts a segment. */
  readonly tailIndex: GrowingBuffer = new GrowingBuffer(0)
  readonly #entries: EntryIndex
  readonly #reader: EntryReader
  readonly #meta = new LogMeta()
  #bounds: LogBounds

  /**
   * @param body The body of the segment summary to start from.
   * @param sealed The earlier segments that the summary lists. Without them, reads use no stored index.
   */
  constructor(
    log: string,
    readSegment: ReadSegment,
    body: Uint8Array,
    sealed: ReadonlyMap<number, SealedSegment> = new Map(),
  ) {
    const bytes = Buffer.from(body.buffer, body.byteOffset, body.length)
    const { bounds, meta, end } = decodeChange(bytes)
    const ranges: EntryRange[] = []
    for (let at = end; at < bytes.length; at += rangeBytes)
      ranges.push({
        sequence: readIndex(bytes, at),
        from: readIndex(bytes, at + 8),
        to: readIndex(bytes, at + 16),
        startOffset: readIndex(bytes, at + 24),
        endOffset: readIndex(bytes, at + 32),
      })
    this.#bounds = bounds
    this.#meta.apply(meta)
    this.#entries = new EntryIndex(ranges)
    this.#reader = new EntryReader(log, readSegment, sealed)
  }

  get bounds(): LogBounds {
    return this.#bounds
  }

  get meta(): ReadonlyMap<string, MetaValue> {
    return this.#meta.values
  }

  get entries(): EntryIndex {
    return this.#entries
  }

  get ranges(): readonly Readonly<EntryRange>[] {
    return this.#entries.ranges
  }

  /** An upper bound on the size of the next summary, including the journal's headers and segment table. */
  get summaryBudget(): number {
    return 512 + this.#meta.budget + rangeBudget * this.#entries.ranges.length
  }

  /** Encodes the bounds, metadata and entry ranges for the next segment's summary. */
  encodeSummary(): Uint8Array {
    return encodeLogSummary(this.#bounds, this.meta, this.#entries.ranges)
  }

  /** Applies a commit recovered from segment `sequence`. */
  replay(sequence: number, { records }: Commit): void {
    let onlyAppends = true
    for (const { offset, body } of records) {
      if (body.length === 0) continue
      const { change, from, count } = readPart(body)
      if (change !== undefined) {
        onlyAppends = false
        this.change(decodeChange(change))
      }
      if (onlyAppends) this.#bounds = afterAppend(this.#bounds, count)
      this.addEntries(sequence, offset, body.length, from, count)
    }
  }

  /** Returns whether the commit is a plain append, which needs no encoded change. */
  onlyAppends({ bounds, truncateFrom, runs, meta }: LogWrites): boolean {
    const [run, another] = runs
    return (
      run !== undefined &&
      another === undefined &&
      truncateFrom === nothingTruncated &&
      meta.size === 0 &&
      boundsEqual(bounds, afterAppend(this.#bounds, run.entries.length))
    )
  }

  /** Advances the bounds after a plain append. */
  moveTo(bounds: LogBounds): void {
    this.#bounds = bounds
  }

  change({ bounds, truncateFrom, meta }: LogChange): ObsoleteFiles {
    const files = this.#meta.apply(meta)
    this.#bounds = bounds
    return { sequences: this.#entries.cut(bounds.first, truncateFrom), files }
  }

  /** Invalidates the read cursor, so that an older segment's buffer can be reused. */
  resetReadCursor(): void {
    this.#reader.resetReadCursor()
  }

  /** Indexes the record at `offset` of segment `sequence`, which holds `count` entries starting at `from`. */
  addEntries(sequence: number, offset: number, bodyBytes: number, from: number, count: number): void {
    // The commit that appended these entries may also have trimmed some of them.
    const trimmed = Math.max(0, this.#bounds.first - from)
    if (count <= trimmed) return
    const range = this.#entries.add({
      sequence,
      from: from + trimmed,
      to: from + count,
      startOffset: offset,
      endOffset: offset + recordBytes(bodyBytes),
    })
    if (this.#reader.addRecord(range, offset, from)) appendIndexRow(this.tailIndex, from, offset)
  }

  /** Scans the sealed segments, so that reads no longer use their indexes. Returns those whose index is wrong. */
  findWrongIndexes(): number[] {
    const ranges = this.ranges.filter((range) => this.#reader.hasWrongIndex(range))
    return [...new Set(ranges.map(({ sequence }) => sequence))]
  }

  /** See `LogBackend.entriesFrom`. */
  entriesFrom(index: number, to: number): Uint8Array[] {
    const range = this.#entries.rangeOf(index)
    return range === undefined ? [] : this.#reader.read(range, index, to)
  }
}

/**
 * Rebuilds the content by replaying the tail segment's commits on top of its summary.
 * @param onUnproven Receives the first index that each record changes which is not known to be durable.
 */
export function recoverLogContent(
  log: string,
  readSegment: ReadSegment,
  found: FoundJournal,
  onUnproven?: (index: number) => void,
): LogContent {
  const { body, sealed, end } = found.segmentSummary
  const content = new LogContent(log, readSegment, body, sealed)
  for (const commit of commitsFrom(found.segment, end)) {
    if (commit.last.end > found.provenEnd)
      for (const { body } of commit.records)
        if (body.length > 0) onUnproven?.(firstIndexChangedBy(content.bounds, body))
    content.replay(found.sequence, commit)
  }
  return content
}

export function encodeLogSummary(
  bounds: LogBounds,
  meta: ReadonlyMap<string, MetaValue>,
  ranges: readonly Readonly<EntryRange>[],
): Uint8Array {
  const change = encodeChange({ bounds, truncateFrom: nothingTruncated, meta })
  const bytes = Buffer.alloc(change.length + ranges.length * rangeBytes)
  bytes.set(change)
  let at = change.length
  for (const { sequence, from, to, startOffset, endOffset } of ranges)
    for (const number of [sequence, from, to, startOffset, endOffset]) at = writeIndex(bytes, number, at)
  return bytes
}
