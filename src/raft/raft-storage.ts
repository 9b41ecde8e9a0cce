/**
 * Everything that one Raft node must not lose, in one directory: the log with its hard state, and below it the snapshots, in
 * `snapshots`. The log's owner owns both.
 */

import { join } from 'node:path'
import type { LogId } from '../base/index.ts'
import {
  checkDirectory,
  checkObject,
  type DiscardedTail,
  SnapshotError,
  show,
  toldOpenFailure,
} from '../base/index.ts'
import type { StoreOptions } from '../journal/index.ts'
import { type LogStore, openLog } from '../log/index.ts'
import {
  type ReadSnapshotOptions,
  type SnapshotInfo,
  type SnapshotMeta,
  SnapshotStore,
  type SnapshotWriter,
  type UnusableSnapshot,
} from '../snapshots/index.ts'
import { checkMeta } from '../snapshots/snapshot-info.ts'
import { setFitting } from '../snapshots/snapshot-store.ts'
import type { RaftCore, RaftLogOptions } from './core.ts'
import { HardStateStore } from './hard-state-store.ts'
import { coreOf, RaftLog } from './raft-log.ts'
import { commit, committedIndex, install } from './raft-state.ts'
import { type HardState, noLogId } from './records.ts'
import { assertFits, assertWhole, fitOf, isUntold } from './recovery.ts'
import { checkSave, type RaftSave, save } from './save.ts'

export interface RaftStorageOptions<T> extends RaftLogOptions<T>, StoreOptions {
  /** The log's name, in errors and metrics. Default `log`. */
  readonly name?: string | undefined
}

export interface RaftStorageParts {
  readonly log: LogStore
  readonly snapshots: SnapshotStore
}

/** A state machine that is durable by itself. */
export interface DurableState {
  /** The last entry of which it has what became of it, also after a loss of power. */
  durableApplied(): LogId
  /** The last entry that it has now: an engine starts from there. Default: {@link durableApplied}. */
  applied?(): LogId
  /** Who was a member at that entry, as far as it keeps that. */
  membership?(): { readonly bytes: Uint8Array } | undefined
}

/** What an engine needs to start. */
export interface RaftRecovery {
  /** `undefined` when none was ever saved. Its commit index is the highest that anything here proves. */
  readonly hardState: HardState | undefined
  readonly lastLogId: LogId
  readonly purgeBoundary: LogId
  /** The last entry that the state has: apply the committed entries after it. */
  readonly applied: LogId
  /** Who was a member at {@link applied}, if anybody has said so. */
  readonly membership: Uint8Array | undefined
  /** What the state begins with: load it first. Every byte of it was read. `undefined`: the state has what the log has not. */
  readonly snapshot: SnapshotInfo | undefined
  /** Newer ones that cannot be used. They are kept for the operator to decide. */
  readonly unusable: readonly UnusableSnapshot[]
  /** The torn write that was discarded when the log was opened, if any. */
  readonly discardedTail: DiscardedTail | undefined
}

export class RaftStorage<T = Uint8Array> {
  readonly log: RaftLog<T>
  readonly hardState: HardStateStore<T>
  readonly snapshots: SnapshotStore
  /**
   * The state machine, if it is durable by itself: to recover, and to purge the log, what it has need not be in a snapshot. Set it before
   * {@link recover}. Default: the state is in memory, and begins with a snapshot.
   */
  state: DurableState | undefined
  readonly #core: RaftCore<T>

  /**
   * Storage of parts that are open, such as a `MemoryLog` and a {@link MemorySnapshotStore}: closing it closes them.
   * @throws whatever {@link RaftLog} throws
   */
  constructor(parts: RaftStorageParts, options: RaftLogOptions<T> = {}) {
    checkObject('parts', parts, '{ log, snapshots }, or use `RaftStorage.open` with a directory')
    checkObject('parts.snapshots', parts.snapshots, 'a `SnapshotStore`')
    this.log = new RaftLog(parts.log, options)
    this.hardState = new HardStateStore(this.log)
    this.snapshots = parts.snapshots
    this.#core = coreOf(this.log)
    setFitting(this.snapshots, (snapshot) => fitOf(this.#core.state, snapshot) !== 'foreign')
    this.#core.coveredIndex = (state) => {
      // A snapshot that is not installed yet may still turn out to conflict with the log.
      const newest = this.snapshots.list().find((snapshot) => fitOf(state, snapshot) === 'known')
      return Math.max(newest?.index ?? 0, this.state?.durableApplied().index ?? 0)
    }
  }

  /**
   * Opens the storage in `directory` and becomes its owner until it is closed.
   * @throws whatever `openLog`, {@link RaftLog} and {@link SnapshotStore.open} throw; then nothing stays open
   */
  static open<T = Uint8Array>(directory: string, options: RaftStorageOptions<T> = {}): RaftStorage<T> {
    checkDirectory(directory)
    const { name = 'log', failpoints, observer, fileSystem } = options
    const shared = { name, failpoints, observer, fileSystem }
    // The log comes first: its lock is what keeps another owner from the snapshots too.
    const log = openLog(directory, options)
    try {
      return new RaftStorage(
        { log, snapshots: SnapshotStore.open(join(directory, 'snapshots'), shared) },
        options,
      )
    } catch (error) {
      log.abandon()
      throw toldOpenFailure(observer, { log: name, store: 'log' }, error)
    }
  }

  /** The last entry that is on disk: a leader may count itself for everything up to here. */
  get durable(): LogId {
    return this.log.durable
  }

  /**
   * Stores what an engine hands over together, in one commit: the hard state, a leader's snapshot, and the entries behind it. Visible
   * at once; durable when it resolves, and only then may the messages leave that answer for it. Does not hold up the event loop, and
   * shares a flush with whatever else is being saved.
   * @throws as `hardState.save`, `log.installSnapshot` and `log.append`; nothing was changed
   */
  async save(changes: RaftSave<T>): Promise<void> {
    await this.#core.writeSoon('save', (state) => {
      checkSave(changes)
      return save(state, changes)
    })
  }

  /** As {@link save}, and durable when it returns. */
  saveSync(changes: RaftSave<T>): void {
    this.#core.write('save', (state) => {
      checkSave(changes)
      return save(state, changes)
    })
  }

  /**
   * What the node knew when it stopped, after checking that it fits together, and doing what a crash left to be done: the log is told
   * of a leader's snapshot that it was not told of. Reads no more than the state needs: without {@link state}, the newest snapshot that
   * can be used; else one only if the state ends before the log begins.
   * @throws {ReplicaMismatchError} state, log and snapshots do not reach each other, or contradict each other; nothing was changed
   * @throws {CorruptionError} the log store has lost a vote or committed entries: rebuild this node
   */
  async recover(options: ReadSnapshotOptions = {}): Promise<RaftRecovery> {
    assertWhole(this.#core.state)
    const { snapshot, unusable } = await this.#findSnapshot(options)
    const applied = snapshot ?? this.state?.applied?.() ?? this.state?.durableApplied() ?? noLogId
    const isNew =
      snapshot === undefined
        ? isUntold(this.log.lastIndex, applied, this.snapshots.list())
        : fitOf(this.#core.state, snapshot) === 'new'
    if (!isNew) assertFits(this.log, applied, unusable)
    this.#core.write('save_hard_state', (state) => {
      const { state: told, suffix } = isNew ? install(state, applied) : { state }
      const committed = Math.max(committedIndex(told), applied.index)
      return { state: committed === 0 ? told : commit(told, committed), suffix }
    })
    return {
      hardState: this.hardState.load(),
      lastLogId: this.log.lastLogId,
      purgeBoundary: this.log.purgeBoundary,
      applied: { index: applied.index, term: applied.term },
      membership: snapshot === undefined ? this.state?.membership?.()?.bytes : snapshot.membership,
      snapshot,
      unusable,
      discardedTail: this.#core.log.discardedTail,
    }
  }

  /**
   * Begins a snapshot of this node's own state: `meta.index` is the last index that was applied. For a leader's snapshot, use
   * `snapshots.create`, and {@link save} its info with the entries behind it.
   * @throws {InvalidArgumentError} `meta` is not one
   * @throws {SnapshotError} `mismatch`: the log has another term at that index
   * @throws {CompactedError} the log was purged beyond that index
   * @throws {UnavailableError} the log does not reach that index
   * @throws whatever `SnapshotStore.create` throws
   */
  createSnapshot(meta: SnapshotMeta): SnapshotWriter {
    checkMeta(meta)
    const stored = this.log.term(meta.index)
    if (stored === meta.term) return this.snapshots.create(meta)
    throw new SnapshotError(
      { snapshot: undefined, kind: 'mismatch' },
      `Cannot create a snapshot of term ${show(meta.term)} at index ${meta.index}: log "${this.log.log.name}" has term ` +
        `${stored} there; take both from the last entry that was applied`,
    )
  }

  /** Makes everything deferred durable. */
  flush(): void {
    this.log.flush()
  }

  /** Flushes and closes everything. Twice is fine. */
  close(): void {
    try {
      this.snapshots.close()
    } finally {
      this.log.close()
    }
  }

  /** Leaves everything as SIGKILL would: what was deferred is dropped. */
  abandon(): void {
    try {
      this.snapshots.close()
    } finally {
      this.log.log.abandon()
    }
  }

  [Symbol.dispose](): void {
    this.close()
  }

  /** The newest one that can be used, if the state needs one. */
  async #findSnapshot(options: ReadSnapshotOptions): Promise<Pick<RaftRecovery, 'snapshot' | 'unusable'>> {
    const { state } = this.#core
    if (this.state !== undefined && this.state.durableApplied().index >= state.boundary.index)
      return { snapshot: undefined, unusable: [] }
    const { info, unusable } = await this.snapshots.latestUsable(options)
    return { snapshot: info, unusable }
  }
}
