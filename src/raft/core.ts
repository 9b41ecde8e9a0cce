/** Cached state and write path shared by a node's `RaftLog`, `HardStateStore` and `RaftStorage`. */
import type { FailpointRegistry } from '../../failpoints/index.ts'
import type { RaftOperation, StoreObserver } from '../base/index.ts'
import {
  FormatVersionError,
  InvalidArgumentError,
  messageOf,
  PurgeRefusedError,
  raftEngineSites,
} from '../base/index.ts'
import { bytesCodec, type Codec } from '../codec/index.ts'
import type { LogOp, LogStore } from '../log/index.ts'
import { assertOwnLog, EngineLog, type EngineWrite, encodeWith } from '../log/index.ts'
import {
  decodeEntryHeader,
  type EntryHeader,
  encodeEntry,
  entryData,
  entryFormatVersion,
  type RaftEntry,
} from './entry.ts'
import { type RaftChange, type RaftState, termAt } from './raft-state.ts'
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

/** Options shared by `RaftLog` and `RaftStorage`. */
export interface RaftLogOptions<T> {
  /** Codec for entry data. Default: the data is a `Uint8Array` and is stored unchanged. */
  readonly codec?: Codec<T> | undefined
  readonly failpoints?: FailpointRegistry | undefined
  /** Observer for writes that fail before reaching the log store, which reports all other writes itself. */
  readonly observer?: StoreObserver | undefined
}

export class RaftCore<T> {
  readonly log: LogStore
  readonly #engineLog: EngineLog
  readonly #codec: Codec<T>
  readonly #coveredIndex: (state: RaftState) => number
  /** Cached state, loaded on demand. Cleared on each write, because the log store may reject the write. */
  #state: RaftState | undefined
  /** Number of writes that are visible but not yet known to be durable. */
  #pendingWrites = 0

  /**
   * @param coveredIndex Returns the highest index that may be purged. Default: no limit.
   * @throws {InvalidArgumentError} If `log` is not a Raft log.
   * @throws {CorruptionError} If the first index of `log` disagrees with the stored purge boundary.
   */
  constructor(
    log: LogStore,
    { codec, failpoints, observer }: RaftLogOptions<T>,
    coveredIndex: (state: RaftState) => number = () => Number.POSITIVE_INFINITY,
  ) {
    this.log = log
    this.#coveredIndex = coveredIndex
    this.#engineLog = new EngineLog(log, { failpoints, observer, sites: raftEngineSites })
    this.#codec = codec ?? (bytesCodec as Codec<unknown> as Codec<T>)
    this.#assertRaftLog()
    this.#assertTermIndex()
  }

  /** Current state. Throws `LogClosedError` or `PoisonedError` if the log store is closed or poisoned. */
  get state(): RaftState {
    // Read `nextIndex` even on a cache hit, because it throws if the log store is closed or poisoned.
    const lastIndex = Math.max(0, this.log.nextIndex - 1)
    this.#state ??= {
      log: this.log.name,
      lastIndex,
      hardState: this.#readHardState(),
      ...this.#readLogMetadata(),
    }
    return this.#state
  }

  /** Applies `change`. Durable on return, except for purges and commit-only hard state updates. */
  write(operation: RaftOperation, change: (state: RaftState) => RaftChange<T>): void {
    const plan = this.#planWrite(operation, change)
    this.#engineLog.write(operation, 'commit', plan.build)
    // Keep the cached state if an observer has set it through a nested write.
    this.#state ??= plan.after
  }

  /** Applies `change`. Visible on return, and durable when the promise resolves. */
  async writeAsync(operation: RaftOperation, change: (state: RaftState) => RaftChange<T>): Promise<void> {
    this.#pendingWrites += 1
    try {
      const plan = this.#planWrite(operation, change)
      const end = this.log.nextIndex
      const written = this.#engineLog.writeAsync(operation, plan.build)
      try {
        // A rejection is reported asynchronously, but a changed `nextIndex` proves that the write was
        // accepted.
        if (this.log.nextIndex !== end) this.#state ??= plan.after
      } catch {
        // The write poisoned the log. Awaiting it below throws the original error.
      }
      await written
    } finally {
      this.#pendingWrites -= 1
    }
  }

  /** Hits the read failpoint. */
  assertReadable(index?: number): void {
    this.#engineLog.assertReadable(index)
  }

  /** Reads the entries in `[low, high)`, up to `maxBytes`. The caller must check that the range exists. */
  entries(low: number, high: number, maxBytes: number): RaftEntry<T>[] {
    const { state } = this
    return this.log.read(low, high, { maxBytes }).map((bytes, offset) => {
      const index = low + offset
      const { term, kind, tag } = this.#verifyHeader(state, index, bytes)
      const data = this.#decode(index, bytes)
      return tag === undefined ? { index, term, kind, data } : { index, term, kind, tag, data }
    })
  }

  #decode(index: number, bytes: Uint8Array): T {
    try {
      return this.#codec.decode(entryData(bytes))
    } catch (cause) {
      const detail = `entry ${index} (${bytes.length} bytes) cannot be decoded: ${messageOf(cause)}`
      throw this.#engineLog.reportCorruption({ index }, detail, cause)
    }
  }

  #verifyHeader(state: RaftState, index: number, bytes: Uint8Array): EntryHeader {
    const version = bytes[0] ?? 0
    if (version > entryFormatVersion)
      throw new FormatVersionError(this.log.name, version, entryFormatVersion, `entry ${index}`)
    const header = decodeEntryHeader(bytes)
    const term = termAt(state, index)
    if (header?.term === term) return header
    const detail =
      header === undefined
        ? `entry ${index} (${bytes.length} bytes) is not a valid Raft entry`
        : `entry ${index} has term ${header.term}, expected ${term}`
    throw this.#engineLog.reportCorruption({ index, actualBytes: bytes.length }, detail)
  }

  /** Prepares a write. Calling `build` runs `change` and records the resulting state in `after`. */
  #planWrite(operation: RaftOperation, change: (state: RaftState) => RaftChange<T>) {
    const plan = {
      after: undefined as RaftState | undefined,
      build: () => {
        const changed = change(this.state)
        plan.after = changed.state
        return this.#translate(operation, changed)
      },
    }
    return plan
  }

  /** Converts a state change to log operations. Returns `undefined` if there is nothing to write. */
  #translate(operation: RaftOperation, { state, suffix }: RaftChange<T>): EngineWrite | undefined {
    const before = this.state
    const { hardState, boundary, terms } = state
    if (boundary.index > before.boundary.index) this.#assertCovered(state)
    const ops: LogOp[] = []
    const isVoteSame =
      hardState?.currentTerm === before.hardState?.currentTerm &&
      hardState?.votedFor === before.hardState?.votedFor
    if (hardState && !isVoteSame)
      ops.push({ kind: 'setMeta', key: raftMetaKeys.vote, value: encodeVote(hardState) })
    if (hardState?.commit !== undefined && hardState.commit !== before.hardState?.commit)
      ops.push({ kind: 'setMeta', key: raftMetaKeys.commit, value: encodeNumber(hardState.commit) })
    if (boundary !== before.boundary || terms !== before.terms)
      ops.push({ kind: 'setMeta', key: raftMetaKeys.logMetadata, value: encodeRaftLogMetadata(state) })
    const begin = boundary.index + 1
    // A new log store starts at index 0 but a Raft log starts at 1, so the first write also trims.
    if (this.log.compactedIndex !== begin && (ops.length > 0 || suffix !== undefined))
      ops.push({ kind: 'trim', upTo: begin }, { kind: 'compact', index: begin })
    if (suffix !== undefined) {
      const entries = suffix.entries.map((entry, position) => this.#encode(entry, position))
      ops.push({ kind: 'replaceSuffix', from: suffix.from, entries })
    }
    // Invalidate the cache, because an observer of this write may start a nested write. Do it after the calls
    // to the state machine and the codec, which would refill it with the old state if they read the log.
    this.#state = undefined
    // A repeated write must still flush if the original may not be durable, because the caller is about to
    // acknowledge it. Purges are exempt because they are never acknowledged.
    const canSkipFlush =
      operation === 'purge' || (this.#pendingWrites === 0 && operation !== 'install_snapshot')
    if (ops.length === 0 && canSkipFlush) return undefined
    const isDeferrable = isVoteSame && suffix === undefined && deferredOperations.includes(operation)
    return { class: canSkipFlush && isDeferrable ? 'deferred' : 'commit', ops }
  }

  #assertCovered(state: RaftState): void {
    const { index } = state.boundary
    const covered = this.#coveredIndex(state)
    if (index > covered) throw new PurgeRefusedError(this.log.name, index, covered)
  }

  #encode(entry: RaftEntry<T>, position: number): Uint8Array {
    return encodeEntry(
      entry,
      encodeWith(this.#codec, entry.data, () => `entries[${position}].data`),
    )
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

  #assertRaftLog(): void {
    assertOwnLog(this.log, 'Raft')
    const { name, firstIndex, nextIndex, compactedIndex } = this.log
    const { boundary } = this.#readLogMetadata()
    const begin = boundary.index + 1
    if (compactedIndex === begin && firstIndex === begin) return
    if (boundary.index === 0 && nextIndex === 0) return
    const found = `its first index is ${firstIndex} and its compacted index is ${compactedIndex}`
    if (boundary.index > 0) throw this.#engineLog.reportCorruption({}, `${found}, expected ${begin} for both`)
    throw new InvalidArgumentError(
      'log',
      `Cannot use log "${name}" as a Raft log: ${found}, expected 1 for both. Use a separate log for each engine`,
    )
  }

  #assertTermIndex(): void {
    const { boundary, terms } = this.#readLogMetadata()
    const index = boundary.index + 1
    if (terms.length === 0 && index < this.log.nextIndex)
      throw this.#engineLog.reportCorruption({ index }, `the term index does not cover entry ${index}`)
  }
}

/** Operations whose flush may be deferred if they leave the term, vote and suffix unchanged. */
const deferredOperations: readonly RaftOperation[] = ['purge', 'save_hard_state']
