/** Cached state and write path shared by a node's `RaftLog` and `RaftStorage`. */
import { bytesCodec, type Codec } from '../../base/codec/index.ts'
import type { Durability, LogId, RaftOperation } from '../../base/index.ts'
import {
  checkSynchronous,
  FormatVersionError,
  InvalidArgumentError,
  PurgeRefusedError,
  raftEngineSites,
} from '../../base/index.ts'
import type { LabeledLog, LogStore, PackedEntries, PackedOp } from '../log/index.ts'
import {
  checkCommitBytes,
  EngineLog,
  EntryPacker,
  StoredCodec,
  UndeliveredRejection,
  writeReserved,
} from '../log/index.ts'
import {
  copyStoredEntry,
  type EntryHeader,
  entryFormatVersion,
  entryOverheadBytes,
  noData,
  packEntry,
  type RaftEntry,
  type StoredEntry,
} from './entry.ts'
import { committedIndex, type RaftChange, type RaftState, termAt } from './raft-state.ts'
import {
  decodeNumber,
  decodeRaftLogMetadata,
  decodeVote,
  encodeNumber,
  encodeRaftLogMetadata,
  encodeVote,
  type HardState,
  noLogId,
  type RaftLogMetadata,
  raftMetaKeys,
} from './records.ts'
import { type RequestedWrite, StaleEntries } from './stale-entries.ts'

/** Options of the `RaftStorage` constructor. */
export interface RaftStorageOptions<T> {
  /**
   * Codec for entry data. A log with entries refuses a codec with another name. Default: `bytesCodec`, which
   * stores a `Uint8Array` unchanged. Any other type of data requires a codec.
   */
  readonly codec?: Codec<T> | undefined
}

export class RaftCore<T> {
  readonly log: LabeledLog
  /** Throws to refuse a write. */
  checkChange: ((change: RaftChange<unknown>) => void) | undefined
  /** Learns of each change that a write has made visible. */
  noteChange: ((change: RaftChange<unknown>) => void) | undefined
  readonly undelivered: UndeliveredRejection = new UndeliveredRejection()
  readonly #stale = new StaleEntries(() => this.undelivered.stopsEntries)
  readonly #engineLog: EngineLog
  readonly #codec: StoredCodec<T>
  readonly #coveredIndex: (state: RaftState) => number
  /** Cached state, loaded on demand. Empty during a write, whose observer may read or write the log. */
  #state: RaftState | undefined
  /** Stands in for {@link durable} while the entry at the purge boundary is not durable. */
  #durableBelowBoundary = noLogId
  #startedWrites = 0
  #runningWrites = 0

  /**
   * @param coveredIndex Returns an index through which the log may be purged.
   * @throws {InvalidArgumentError} If `log` is not a Raft log.
   * @throws {CorruptionError} If the first index of `log` disagrees with the stored purge boundary.
   */
  constructor(log: LogStore, options: RaftStorageOptions<T>, coveredIndex: (state: RaftState) => number) {
    const { codec = bytesCodec as Codec<unknown> as Codec<T> } = options
    this.log = log
    this.#coveredIndex = coveredIndex
    this.#engineLog = new EngineLog(log, 'raft', raftEngineSites)
    this.#assertBounds()
    this.#assertTermIndex()
    this.#codec = new StoredCodec(log, raftMetaKeys.codec, 'codec', codec)
  }

  /** Current state. Throws `ClosedError` or `PoisonedError` if the log store is closed or poisoned. */
  get state(): RaftState {
    // Read `nextIndex` even on a cache hit, because it throws if the log store is closed or poisoned.
    const lastIndex = Math.max(0, this.log.nextIndex - 1)
    const state = this.#state ?? {
      log: this.log.name,
      lastIndex,
      hardState: this.#readHardState(),
      ...this.#readLogMetadata(),
    }
    if (this.#runningWrites === 0) this.#state = state
    return state
  }

  get durable(): LogId {
    return this.#durableThrough(Number.POSITIVE_INFINITY)
  }

  #durableThrough(maxIndex: number): LogId {
    const { state } = this
    const index = Math.min(this.log.durableIndex - 1, maxIndex)
    return index < state.boundary.index
      ? { ...this.#durableBelowBoundary }
      : { index, term: termAt(state, index) }
  }

  /**
   * Validates, plans and writes a change. It is visible on return.
   *
   * @param change Returns the next state, or throws if the arguments are invalid.
   * @param requested The caller's arguments, if the change may replace entries.
   */
  write(
    operation: RaftOperation,
    change: (state: RaftState) => RaftChange<T>,
    durability: Durability = 'blocking',
    requested?: RequestedWrite,
  ): void {
    const packer = EntryPacker.acquire()
    let before: RaftState | undefined
    let changed: RaftChange<T>
    let ops: PackedOp[]
    let parts: readonly RaftOperation[] | undefined
    try {
      const startedWrites = this.#startedWrites
      before = this.state
      this.#stale.noteTerm(before, requested)
      changed = change(before)
      if (changed.suffix?.entries.length) this.undelivered.checkEntries(before.log, operation)
      this.#stale.checkChange(before, changed)
      this.checkChange?.(changed)
      if (changed.repeated !== undefined) this.#checkRepeats(before, changed.repeated)
      ops = this.#translate(before, changed, packer)
      // A codec or a getter has made another write since this change was planned. Writing the outdated plan
      // could undo that write, such as a vote that has already been acknowledged.
      if (this.#startedWrites !== startedWrites)
        throw new InvalidArgumentError(
          'entries',
          `Cannot write to log "${before.log}": a codec or a getter of this write has itself written to it. Make that write before or after the call`,
        )
      if (changed.state.boundary !== before.boundary) {
        // If the snapshot replaces the whole log, only the committed entries of the old log are certain to
        // agree with the snapshot. Only those may still be reported as durable.
        const kept = changed.discardsLog ? committedIndex(before) : changed.state.boundary.index
        this.#durableBelowBoundary = this.#durableThrough(kept)
      }
      if (operation === 'save') parts = partsOfSave(before, changed)
    } catch (error) {
      packer.release()
      if (before !== undefined) this.#noteContradiction(before, requested)
      throw this.#engineLog.reportRejection(operation, error)
    }
    // Do not wait for a rejection, because the observer hears of it first, and may write.
    if (changed.discardsLog || (changed.suffix !== undefined && changed.suffix.from <= before.lastIndex))
      this.#noteContradiction(before, requested)
    const number = ++this.#startedWrites
    this.#state = undefined
    this.#runningWrites += 1
    try {
      this.#engineLog.write(operation, durability, ops, parts)
    } finally {
      this.#runningWrites -= 1
      packer.release()
    }
    if (number === this.#startedWrites && this.#runningWrites === 0) this.#state = changed.state
    this.noteChange?.(changed)
  }

  /** @throws {InvalidArgumentError} If a rejected write should have replaced an entry at or below `index`. */
  assertMayBeCommitted(argument: string, index: number): void {
    this.#stale.checkCommit(this.state, argument, index)
  }

  #noteContradiction(state: RaftState, requested: RequestedWrite | undefined): void {
    const found = this.#stale.find(state, requested)
    if (found === undefined) return
    try {
      this.checkChange?.({ state, suffix: { from: found.index, entries: [] } })
      this.#stale.add(found)
    } catch {
      // The applier knows that the entry is committed, so it is the rejected write that was wrong.
    }
  }

  /** @throws {InvalidArgumentError} If an entry differs from the stored one, which has its index and term. */
  #checkRepeats(state: RaftState, repeated: readonly RaftEntry<T>[]): void {
    for (const entry of repeated) {
      const { index, term, kind, tag = 0 } = entry
      const [stored] = this.#engineLog.read(index, index + 1, 0, copyStoredEntry) as [StoredEntry]
      const header = this.#verifyHeader(state, index, stored)
      const data = this.#encode(entry, nameOfRepeat, index) ?? noData
      const isSameHeader = header.kind === kind && (header.tag ?? 0) === tag
      if (isSameHeader && this.#codec.isSameValue(stored.data ?? noData, data)) continue
      throw new InvalidArgumentError(
        'entries',
        `Cannot save entry ${index} of term ${term}: log "${state.log}" has a different entry with that index and term. ` +
          'A leader must give each new entry the index lastIndex + 1, and save it with no await in between',
      )
    }
  }

  /** Hits the read failpoint. */
  assertReadable(index?: number): void {
    this.#engineLog.assertReadable(index)
  }

  /** Reads the entries in `[low, high)`, up to `maxBytes`. The caller must check that the range exists. */
  entries(low: number, high: number, maxBytes: number): RaftEntry<T>[] {
    const { state } = this
    return this.#engineLog.read(low, high, maxBytes, copyStoredEntry).map((stored, offset) => {
      const index = low + offset
      const { term, kind, tag } = this.#verifyHeader(state, index, stored)
      if (stored.data === undefined) return { index, term, kind: 'noop', ...(tag !== undefined && { tag }) }
      const data = checkSynchronous('codec.decode', this.#decode(index, stored.data))
      return tag === undefined ? { index, term, kind, data } : { index, term, kind, tag, data }
    })
  }

  #decode(index: number, data: Uint8Array): T {
    const bytes = entryOverheadBytes + data.length
    try {
      return this.#codec.decode(data)
    } catch (cause) {
      throw this.#engineLog.reportCodecFailure({ index }, `entry ${index} (${bytes} bytes)`, cause)
    }
  }

  #verifyHeader(state: RaftState, index: number, { version, bytes, header }: StoredEntry): EntryHeader {
    if (version > entryFormatVersion)
      throw new FormatVersionError(this.log.name, version, entryFormatVersion, `entry ${index}`)
    const term = termAt(state, index)
    if (header?.term === term) return header
    const detail =
      header === undefined
        ? `entry ${index} (${bytes} bytes) is not a valid Raft entry`
        : `entry ${index} has term ${header.term}, expected ${term}`
    throw this.#engineLog.reportCorruption({ index, actualBytes: bytes }, detail)
  }

  /** Converts a state change to log operations. */
  #translate(
    before: RaftState,
    { state, suffix, discardsLog }: RaftChange<T>,
    packer: EntryPacker,
  ): PackedOp[] {
    const { hardState, boundary, terms } = state
    if (boundary.index > before.boundary.index) this.#assertCovered(state)
    const ops: PackedOp[] = []
    if (hardState && !isSameVote(before.hardState, hardState))
      ops.push(writeReserved(raftMetaKeys.vote, encodeVote(hardState)))
    if (hardState?.commit !== undefined && hardState.commit !== before.hardState?.commit)
      ops.push(writeReserved(raftMetaKeys.commit, encodeNumber(hardState.commit)))
    if (boundary !== before.boundary || terms !== before.terms)
      ops.push(writeReserved(raftMetaKeys.logMetadata, encodeRaftLogMetadata(state)))
    // The snapshot replaces the whole log, including any entry at its own index. Remove that entry too, or
    // the log's `durableIndex` would count it, and the snapshot would seem durable before this write is.
    if (discardsLog)
      ops.push({ kind: 'replaceSuffix', from: boundary.index, entries: this.#pack([], packer) })
    const begin = boundary.index + 1
    // A new log store starts at index 0 but a Raft log starts at 1, so the first write also trims.
    if (this.log.compactedIndex !== begin && (ops.length > 0 || suffix !== undefined))
      ops.push({ kind: 'trim', upTo: begin }, { kind: 'setCompactedIndex', index: begin })
    if (suffix !== undefined) {
      const entries = this.#pack(suffix.entries, packer)
      ops.push({ kind: 'replaceSuffix', from: suffix.from, entries })
      if (entries.length > 0) for (const op of this.#codec.recordingOps()) ops.push(op)
    }
    return ops
  }

  #assertCovered(state: RaftState): void {
    const { index } = state.boundary
    const covered = this.#coveredIndex(state)
    if (index > covered) throw new PurgeRefusedError(this.log.name, index, covered)
  }

  #pack(entries: readonly RaftEntry<T>[], packer: EntryPacker): PackedEntries {
    checkCommitBytes(this.#codec.minBytesOf(entries, ({ data }) => data))
    for (let position = 0; position < entries.length; position++) {
      const entry = entries[position] as RaftEntry<T>
      packEntry(packer, entry, this.#encode(entry, nameOfData, position))
    }
    return packer.finish()
  }

  /** Returns `undefined` for a `noop` without data. */
  #encode({ kind, data }: RaftEntry<T>, nameAt: (at: number) => string, at: number): Uint8Array | undefined {
    return data === undefined && kind === 'noop' ? undefined : this.#codec.encode(data as T, nameAt, at)
  }

  #readHardState(): HardState | undefined {
    const vote = this.#engineLog.readMeta(raftMetaKeys.vote, decodeVote)
    const commit = this.#engineLog.readMeta(raftMetaKeys.commit, decodeNumber)
    if (commit === undefined) return vote
    return { ...(vote ?? { currentTerm: 0, votedFor: undefined }), commit }
  }

  #readLogMetadata(): RaftLogMetadata {
    return (
      this.#engineLog.readMeta(raftMetaKeys.logMetadata, decodeRaftLogMetadata) ?? {
        boundary: noLogId,
        terms: [],
      }
    )
  }

  #assertBounds(): void {
    const { firstIndex, nextIndex, compactedIndex } = this.log
    const { boundary } = this.#readLogMetadata()
    const begin = boundary.index + 1
    if (compactedIndex === begin && firstIndex === begin) return
    if (boundary.index === 0 && nextIndex === 0) return
    const found = `its first index is ${firstIndex} and its compacted index is ${compactedIndex}`
    throw this.#engineLog.reportCorruption({}, `${found}, expected ${begin} for both`)
  }

  #assertTermIndex(): void {
    const { boundary, terms } = this.#readLogMetadata()
    const index = boundary.index + 1
    if (terms.length === 0 && index < this.log.nextIndex)
      throw this.#engineLog.reportCorruption({ index }, `the term index does not cover entry ${index}`)
  }
}

const nameOfData = (position: number): string => `entries[${position}].data`
const nameOfRepeat = (index: number): string => `the data of entry ${index}`

const onlyAppend: readonly RaftOperation[] = ['append']

/** Returns the operations that a `save` combines. */
function partsOfSave(before: RaftState, { state, suffix }: RaftChange<unknown>): readonly RaftOperation[] {
  if (
    state.hardState === before.hardState &&
    state.boundary === before.boundary &&
    suffix?.from === before.lastIndex + 1
  )
    return onlyAppend
  const parts: RaftOperation[] = []
  if (!isSameVote(before.hardState, state.hardState) || before.hardState?.commit !== state.hardState?.commit)
    parts.push('save_hard_state')
  if (state.boundary.index !== before.boundary.index) parts.push('install_snapshot')
  if (suffix?.entries.length) parts.push(suffix.from <= before.lastIndex ? 'replace_suffix' : 'append')
  return parts
}

function isSameVote(a: HardState | undefined, b: HardState | undefined): boolean {
  return a?.currentTerm === b?.currentTerm && a?.votedFor === b?.votedFor
}
