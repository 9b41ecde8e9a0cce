/**
 * The logs of a shared journal, as the last segment records them. Its summary has this format. Integers are
 * little-endian.
 *
 *     u32  format version of the summary and of the records that follow it
 *     u48  the ID of the next log
 *          the state of each log: see `log-state.ts`
 */

import assert from 'node:assert/strict'
import { type CorruptionError, FormatVersionError } from '../../../base/index.ts'
import {
  commitsFrom,
  type FoundJournal,
  type ReadSegment,
  type SegmentBytes,
  segmentName,
} from '../../journal/index.ts'
import { emptyBounds } from '../bounds.ts'
import {
  decodeChange,
  firstIndexChangedBy,
  isFile,
  type LogChange,
  type ValueFile,
} from '../commits/change.ts'
import { type RecordPart, readPart, toPart } from '../commits/entry-records.ts'
import { LastRecord, type VerifiedRecord } from '../commits/last-record.ts'
import type { ReadableContent } from '../commits/reading-backend.ts'
import { rangeBudget } from '../commits/summary-budget.ts'
import { skipEntries } from '../packed-entries.ts'
import { corruptEntriesError } from './corrupt-entries.ts'
import { LogState, type Range } from './log-state.ts'
import type { EntryRecord } from './record-index.ts'
import { counterBytes, labelBytes, readLabel, verifiedEntries } from './records.ts'
import { createSegment, type Segment, Segments } from './segments.ts'

const version = 1
const headerBytes = 4 + counterBytes

export function encodeSummary(nextId: number, logs: readonly LogState[]): Buffer {
  const bytes = Buffer.alloc(logs.reduce((sum, log) => sum + log.encodedBytes, headerBytes))
  let at = bytes.writeUIntLE(nextId, bytes.writeUInt32LE(version), counterBytes)
  for (const log of logs) at = log.write(bytes, at)
  assert(at === bytes.length, 'the summary has the size that was measured')
  return bytes
}

/**
 * What a journal knows of a public log ID. It has not given out a `future` ID yet, and will never give out a
 * `foreign` one.
 */
export type IdStatus = 'live' | 'removed' | 'future' | 'foreign'

interface SharedContentDeps {
  /** The journal's name in errors. */
  readonly name: string
  readonly readSegment: ReadSegment
  /** Called for a sealed segment that has lost its last live entry. */
  readonly free: (sequence: number) => void
  /** See `discardIndexesIfWrong`. A view uses no index, and does not need it. */
  readonly discardIndexesIfWrong?: (segment: Segment) => boolean
  /** Receives the first index that each record of the tail changes which is not known to be durable. */
  readonly onUnproven?: (log: LogState, index: number) => void
}

export class SharedContent {
  readonly segments: Segments
  /** The logs whose ranges may start or end within a record, whose `liveBytes` is then an estimate. */
  readonly unmeasured: Set<LogState> = new Set()
  readonly #idPrefix: string
  readonly #deps: SharedContentDeps
  readonly #lastRecord = new LastRecord()
  readonly #byName = new Map<string, LogState>()
  readonly #byId = new Map<number, LogState>()
  #nextId: number
  #logsBudget = 0
  #overflowBytes = 0

  /**
   * Replays the tail on top of its summary. No entry can be read until `locateEntries` has run.
   * @throws {FormatVersionError} If another version wrote the summary.
   */
  constructor(
    { journalId, sequence, segment, segmentSummary, provenEnd }: FoundJournal,
    deps: SharedContentDeps,
  ) {
    this.#deps = deps
    this.#idPrefix = `${journalId.toString('hex')}-`
    this.segments = new Segments(createSegment(sequence, segment.bytes.length), deps.free)
    const { buffer, byteOffset, length } = segmentSummary.body
    const summary = Buffer.from(buffer, byteOffset, length)
    if (summary.readUInt32LE() !== version)
      throw new FormatVersionError(deps.name, summary.readUInt32LE(), version, 'a shared journal')
    this.#nextId = summary.readUIntLE(4, counterBytes)
    for (let at = headerBytes; at < length;) {
      const { log, end } = LogState.decode(summary.subarray(at), this.segments)
      this.add(log)
      at += end
    }
    for (const { records, last } of commitsFrom(segment, segmentSummary.end))
      for (const { body } of records) if (body.length > 0) this.#replay(body, last.end <= provenEnd)
  }

  #replay(body: Buffer, isProven: boolean): void {
    const { kind, logId } = readLabel(body)
    const { change, from, count } = readPart(body.subarray(labelBytes))
    if (kind === 'create') this.add(new LogState(logId, String(change)))
    const log = this.#byId.get(logId)
    assert(log !== undefined, 'a record belongs to a log that exists')
    if (kind === 'remove') this.remove(log)
    if (kind !== 'write') return
    if (!isProven) this.#deps.onUnproven?.(log, firstIndexChangedBy(log.bounds, body.subarray(labelBytes)))
    if (change !== undefined) this.change(log, decodeChange(change))
    this.addEntries(log, from, from + count)
  }

  get logs(): ReadonlyMap<string, LogState> {
    return this.#byName
  }

  get nextId(): number {
    return this.#nextId
  }

  /** An upper bound on the size of the next summary, including the journal's headers and segment table. */
  get summaryBudget(): number {
    return 512 + this.#logsBudget + rangeBudget * this.segments.sealed.size
  }

  /** The part of the {@link summaryBudget} for the large values that a full disk has left without a file. */
  get overflowBytes(): number {
    return this.#overflowBytes
  }

  get valueFiles(): ValueFile[] {
    return [...this.#byName.values()].flatMap(({ meta }) => [...meta.values()].filter(isFile))
  }

  logWithId(id: number): LogState | undefined {
    return this.#byId.get(id)
  }

  /** Returns `LogStore.id`, which also differs between journals. */
  publicIdOf({ id }: LogState): string {
    return this.#idPrefix + id
  }

  statusOf(publicId: string): IdStatus {
    const digits = publicId.slice(this.#idPrefix.length)
    if (!publicId.startsWith(this.#idPrefix) || !/^(0|[1-9]\d*)$/.test(digits)) return 'foreign'
    const id = Number(digits)
    if (id >= this.#nextId) return 'future'
    return this.#byId.has(id) ? 'live' : 'removed'
  }

  /** Returns the name of `log` in errors and metrics. */
  nameOf(log: string): string {
    return `${this.#deps.name}#${log}`
  }

  add(log: LogState): void {
    this.#byName.set(log.name, log)
    this.#byId.set(log.id, log)
    this.unmeasured.add(log)
    this.#nextId = Math.max(this.#nextId, log.id + 1)
    this.#countBudget(log, 1)
  }

  /** Returns the value files that are obsolete now, as {@link change} does. */
  remove(log: LogState): readonly ValueFile[] {
    const meta = new Map(Array.from(log.meta.keys(), (key) => [key, undefined]))
    const files = this.change(log, { bounds: emptyBounds, truncateFrom: 0, meta })
    this.#byName.delete(log.name)
    this.unmeasured.delete(log)
    this.#byId.delete(log.id)
    this.#countBudget(log, -1)
    return files
  }

  change(log: LogState, change: LogChange): readonly ValueFile[] {
    if (change.bounds.first > log.bounds.first || change.truncateFrom < log.bounds.end)
      this.unmeasured.add(log)
    this.#countBudget(log, -1)
    const files = log.change(change, this.segments)
    this.#countBudget(log, 1)
    return files
  }

  addEntries(log: LogState, from: number, to: number): Range | undefined {
    this.#countBudget(log, -1)
    const range = log.addEntries(from, to)
    this.#countBudget(log, 1)
    return range
  }

  prepay(log: LogState, changes: LogChange['meta']): void {
    this.#countBudget(log, -1)
    log.prepay(changes)
    this.#countBudget(log, 1)
  }

  /** Adds the budget of `log` to the sums, or takes it out while it changes. */
  #countBudget(log: LogState, sign: 1 | -1): void {
    this.#logsBudget += sign * log.budget
    this.#overflowBytes += sign * log.overflowBytes
  }

  /** Returns `log` in the form that a backend reads. */
  readable(log: LogState): ReadableContent {
    return {
      get bounds() {
        return log.bounds
      },
      get ranges() {
        return log.ranges
      },
      meta: log.meta,
      entriesFrom: (index, to) => this.#entriesFrom(log, index, to),
    }
  }

  /** @throws {CorruptionError} If the entry exists, but its record is corrupt or lost. */
  #entriesFrom(log: LogState, index: number, to: number): Uint8Array[] {
    const range = log.rangeFrom(index)
    if (range === undefined || index < range.from) return []
    return this.#lastRecord.read(range, index, to, () => this.#recordAt(log, index))
  }

  #recordAt(log: LogState, index: number): VerifiedRecord {
    const row = log.records.find(index)
    if (row === undefined) throw this.lostEntryError(log, index)
    const record = log.records.get(row)
    const bytes = this.#verify(log, record)
    if (bytes !== undefined) return { from: record.from, to: record.to, bytes }
    if (this.#deps.discardIndexesIfWrong?.(this.segments.of(record))) return this.#recordAt(log, index)
    throw this.#corruptRecordError(log, record, index)
  }

  lostEntryError({ name }: LogState, index: number): CorruptionError {
    const detail = `entry ${index} is lost: the segment that held it is corrupt or missing`
    return corruptEntriesError({ log: this.nameOf(name), index }, detail)
  }

  /**
   * Returns the content for a copy of `record`: its live entries, in memory of their own.
   * @param stored Holds the record, if it has been read already.
   * @throws {CorruptionError} If the record is corrupt.
   */
  readCopy(log: LogState, record: EntryRecord, stored?: SegmentBytes): RecordPart {
    const bytes = this.#verify(log, record, stored)
    if (bytes === undefined) throw this.#corruptRecordError(log, record, record.from)
    const count = record.to - record.from
    return toPart(
      record.from,
      { count, bytes: new Uint8Array(bytes.subarray(0, skipEntries(bytes, 0, count))) },
      0,
    )
  }

  /** Returns the live entries of an intact record. The next read may overwrite them. */
  #verify(
    log: LogState,
    record: EntryRecord,
    stored = this.#deps.readSegment(record.sequence, record.offset, record.offset + record.bytes),
  ): Buffer | undefined {
    return verifiedEntries(stored, log.rangeOf(record), record)
  }

  #corruptRecordError({ name }: LogState, { sequence, offset }: EntryRecord, index: number): CorruptionError {
    const file = segmentName(sequence)
    const detail = `${file} is corrupt at offset ${offset}: entry ${index} cannot be read`
    return corruptEntriesError({ log: this.nameOf(name), file, offset, index }, detail)
  }
}
