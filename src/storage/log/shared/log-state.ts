/**
 * One log of a shared journal. A segment summary holds its state in this format. Integers are little-endian.
 *
 *     u48  log ID
 *     u48  current generation
 *     u32  number of ranges
 *     u8   length of the name
 *          the name
 *          for each range: u48 generation, u64 first index, u64 end
 *          the bounds and all metadata: see `encodeChange`
 */

import { partitionPoint } from '../../../base/index.ts'
import { PendingCommits } from '../../journal/index.ts'
import { emptyBounds, type LogBounds } from '../bounds.ts'
import {
  changeBytes,
  decodeChange,
  type LogChange,
  type MetaValue,
  nothingTruncated,
  type ValueFile,
  writeChange,
} from '../commits/change.ts'
import { readIndex, writeIndex } from '../commits/entry-records.ts'
import { LogMeta } from '../commits/log-meta.ts'
import { rangeBudget } from '../commits/summary-budget.ts'
import { writeWord } from '../packed-entries.ts'
import { cutRecord, type EntryRecord, RecordIndex } from './record-index.ts'
import { counterBytes, type WrittenEntries, writeCounter } from './records.ts'
import type { Segments } from './segments.ts'

/** The entries `[from, to)` exist, and were written in one generation. */
export interface Range {
  readonly generation: number
  from: number
  to: number
}

const headerBytes = 2 * counterBytes + 5
const rangeBytes = counterBytes + 16
/** Every log is charged for this much metadata from the start. It covers the five keys of Raft, or of a Paxos acceptor. */
const minMetaBudget = 2048

export class LogState {
  readonly id: number
  readonly name: string
  /** Where the entries of all ranges are. An entry without a row is lost. */
  records: RecordIndex = new RecordIndex()
  readonly pending: PendingCommits = new PendingCommits()
  readonly #meta = new LogMeta()
  readonly #ranges: Range[] = []
  #bounds = emptyBounds
  #generation = 0
  #prepaidBudget = minMetaBudget

  constructor(id: number, name: string) {
    this.id = id
    this.name = name
  }

  /** Decodes the state at the start of `bytes`. `end` is the offset after it. */
  static decode(bytes: Buffer, segments: Segments): { readonly log: LogState; readonly end: number } {
    let at = headerBytes + bytes.readUInt8(headerBytes - 1)
    const log = new LogState(bytes.readUIntLE(0, counterBytes), bytes.toString('latin1', headerBytes, at))
    log.#generation = bytes.readUIntLE(counterBytes, counterBytes)
    for (let left = bytes.readUInt32LE(2 * counterBytes); left > 0; left--, at += rangeBytes)
      log.#ranges.push({
        generation: bytes.readUIntLE(at, counterBytes),
        from: readIndex(bytes, at + counterBytes),
        to: readIndex(bytes, at + counterBytes + 8),
      })
    const change = decodeChange(bytes.subarray(at))
    log.change(change, segments)
    return { log, end: at + change.end }
  }

  get encodedBytes(): number {
    return headerBytes + this.name.length + this.#ranges.length * rangeBytes + changeBytes(this.meta)
  }

  /** Encodes the state at `offset`, and returns the offset after it. */
  write(bytes: Buffer, offset: number): number {
    let at = writeCounter(bytes, this.#generation, writeCounter(bytes, this.id, offset))
    at = bytes.writeUInt8(this.name.length, writeWord(bytes, this.#ranges.length, at))
    at += bytes.write(this.name, at, 'latin1')
    for (const { generation, from, to } of this.#ranges)
      at = writeIndex(bytes, to, writeIndex(bytes, from, writeCounter(bytes, generation, at)))
    return writeChange(bytes, at, { bounds: this.#bounds, truncateFrom: nothingTruncated, meta: this.meta })
  }

  get bounds(): LogBounds {
    return this.#bounds
  }

  get meta(): ReadonlyMap<string, MetaValue> {
    return this.#meta.values
  }

  get ranges(): readonly Range[] {
    return this.#ranges
  }

  get generation(): number {
    return this.#generation
  }

  /** An upper bound on {@link encodedBytes}. */
  get budget(): number {
    return (
      this.name.length +
      Math.max(this.#prepaidBudget, this.#meta.budget) +
      rangeBudget * (this.#ranges.length + 1)
    )
  }

  get overflowBytes(): number {
    return this.#meta.overflowBytes
  }

  /** Returns by how much `changes` would raise the {@link budget}. */
  budgetGrowth(changes: LogChange['meta']): number {
    if (changes.size === 0) return 0
    return Math.max(0, this.#meta.budgetAfter(changes) - Math.max(this.#prepaidBudget, this.#meta.budget))
  }

  /** Raises the {@link budget} now, so that a later commit of `changes` does not. */
  prepay(changes: LogChange['meta']): void {
    this.#prepaidBudget = Math.max(this.#prepaidBudget, this.#meta.budgetAfter(changes))
  }

  /** Applies the change of a commit, before its entries are added. Returns the value files that it has replaced. */
  change({ bounds, truncateFrom, meta }: LogChange, segments: Segments): readonly ValueFile[] {
    const files = this.#meta.apply(meta)
    // A commit includes all deferred changes.
    this.#prepaidBudget = minMetaBudget
    // Only a truncation lets an index be written again.
    if (truncateFrom < this.#bounds.end) this.#generation += 1
    this.#bounds = bounds
    this.#cut(bounds.first, truncateFrom, segments)
    return files
  }

  /** Adds the entries `[from, to)`, unless their own commit has trimmed them all. Returns their range. */
  addEntries(from: number, to: number): Range | undefined {
    const first = Math.max(from, this.#bounds.first)
    if (first >= to) return undefined
    const last = this.#ranges.at(-1)
    if (last?.generation === this.#generation && last.to === first) last.to = to
    else this.#ranges.push({ generation: this.#generation, from: first, to })
    return this.#ranges.at(-1)
  }

  /** Returns the first range that ends above `index`, if any. */
  rangeFrom(index: number): Range | undefined {
    return this.#ranges[partitionPoint(this.#ranges, ({ to }) => to <= index)]
  }

  /** Returns the range that one of the {@link records} belongs to, with the label of its entries. */
  rangeOf(record: EntryRecord): WrittenEntries {
    const { generation, from, to } = this.rangeFrom(record.from) as Range
    return { logId: this.id, generation, from, to }
  }

  /** Removes the entries outside of `[from, to)`. */
  #cut(from: number, to: number, segments: Segments): void {
    const [ranges, records] = [this.#ranges, this.records]
    if (from <= (ranges[0]?.from ?? from) && to >= (ranges.at(-1)?.to ?? to)) return
    let row = records.firstRow
    while (row < records.endRow && !this.#cutRow(row, from, to, segments)) row++
    records.removeBefore(row)
    while (!records.isEmpty && !this.#cutRow(records.endRow - 1, from, to, segments)) records.removeLast()
    while (ranges.length > 0 && !cutRange(ranges[0] as Range, from, to)) ranges.shift()
    while (ranges.length > 0 && !cutRange(ranges.at(-1) as Range, from, to)) ranges.pop()
  }

  /** Returns whether the row has any entry left. If not, the caller must remove it. */
  #cutRow(row: number, from: number, to: number, segments: Segments): boolean {
    const record = this.records.get(row)
    const rest = cutRecord(record, from, to)
    if (rest === undefined) segments.remove(record)
    else if (rest !== record) {
      segments.resize(record, rest.liveBytes)
      this.records.set(row, rest)
    }
    return rest !== undefined
  }
}

/** Returns whether `range` has any entry left. */
function cutRange(range: Range, from: number, to: number): boolean {
  range.from = Math.max(range.from, from)
  range.to = Math.min(range.to, to)
  return range.from < range.to
}
