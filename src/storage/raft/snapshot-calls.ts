/**
 * The steps of `RaftStorage.compact` and `RaftStorage.installSnapshot`. Both make room before they write, so
 * that the disk holds at most two snapshots, and a node that has room for two never needs more:
 *
 * ```text
 *                  snapshots            log
 *   before         older, previous      from older on
 *   room made      previous             from previous on
 *   written        previous, new        from previous on    (compact ends here)
 *   installed      previous, new        from new on
 * ```
 *
 * Each row is durable before the next begins, and `recover` can start from any of them.
 */
import {
  type ByteSource,
  checkBoolean,
  checkOptions,
  InvalidArgumentError,
  type LogId,
  Mutex,
  SnapshotError,
  type SourceReader,
} from '../../base/index.ts'
import {
  checkSha256,
  copyMeta,
  type SnapshotInfo,
  type SnapshotMeta,
  type SnapshotStore,
} from '../snapshots/index.ts'
import type { RaftCore } from './core.ts'
import type { RaftLog } from './raft-log.ts'
import { planInstall, type RaftState, termAt, withVote } from './raft-state.ts'
import { classifySnapshot } from './recovery.ts'

/** Options of `RaftStorage.installSnapshot`. */
export interface InstallSnapshotOptions {
  /**
   * Cancels the call, also while it waits for its turn or for its data. The call then rejects with the reason
   * of the signal. It has no effect once the snapshot is published. Default: none.
   */
  readonly signal?: AbortSignal | undefined
}

/** Options of `RaftStorage.compact`. */
export interface CompactOptions extends InstallSnapshotOptions {
  /**
   * Whether to keep the previous snapshot and the entries after it. Recovery falls back on them if the new
   * snapshot is corrupt, and a follower that is a little behind catches up from them. On a full disk, pass
   * `false` to read the new snapshot back, purge through it, and delete the previous one. Default: true.
   */
  readonly keepPrevious?: boolean | undefined
}

/** The metadata that a leader sends with its snapshot. Its `SnapshotInfo` can be passed as it is. */
export interface LeaderSnapshot extends SnapshotMeta {
  /**
   * The SHA-256 that the leader has stored, as 64 lowercase hexadecimal digits. Do not compute it from what
   * you have received: the connection of a leader that dies can end like a complete transfer.
   */
  readonly sha256: string
}

interface SnapshotCallsDeps<T> {
  readonly core: RaftCore<T>
  readonly log: RaftLog<T>
  readonly snapshots: SnapshotStore
  /** Returns the position of the attached state machine, if there is one. */
  readonly durableApplied: () => LogId | undefined
}

export class SnapshotCalls<T> {
  readonly #deps: SnapshotCallsDeps<T>
  /** Two snapshots that are written at once would need room for three. */
  readonly #turns = new Mutex()

  constructor(deps: SnapshotCallsDeps<T>) {
    this.#deps = deps
  }

  compact(
    given: SnapshotMeta,
    data: ByteSource,
    options: CompactOptions = {},
  ): Promise<SnapshotInfo | undefined> {
    return this.#compact(given, data, options, this.#turns)
  }

  /**
   * Runs `task` in a turn of its own, for a caller that captures its state only once nothing can hold it up.
   */
  inTurn<R>(task: (compact: SnapshotCalls<T>['compact']) => Promise<R>, signal?: AbortSignal): Promise<R> {
    const turnsOfTask = new Mutex()
    return this.#turns.run(
      () => task((meta, data, options = {}) => this.#compact(meta, data, options, turnsOfTask)),
      signal,
    )
  }

  #compact(
    given: SnapshotMeta,
    data: ByteSource,
    options: CompactOptions,
    turns: Mutex,
  ): Promise<SnapshotInfo | undefined> {
    const { snapshots, log } = this.#deps
    return snapshots.withSource(data, options, async (source) => {
      const { meta, keepPrevious } = snapshots.checkWrite(() => {
        checkOptions(options, ['keepPrevious', 'signal'])
        const { keepPrevious = true } = options
        checkBoolean('keepPrevious', keepPrevious)
        return { meta: copyMeta(given), keepPrevious }
      })
      return await turns.run(async () => {
        // A leader's snapshot may have been installed while this call waited.
        if (meta.index < log.purgeBoundary.index) return undefined
        snapshots.checkWrite(() => this.#checkIsInLog(meta))
        this.#checkMembership(meta)
        const previous = await this.#verifyPrevious(source)
        let written: SnapshotInfo | undefined
        if (previous === undefined || previous.index < meta.index) {
          await this.#keepOnly(previous, meta.index)
          written = await this.#writeLocal(meta, source)
          // Nothing would remain to fall back on.
          if (!keepPrevious) await snapshots.verify(written.id)
        }
        if (!keepPrevious) await this.#keepOnly(written ?? previous, meta.index)
        return written
      }, source.signal)
    })
  }

  install(
    given: LeaderSnapshot,
    data: ByteSource,
    options: InstallSnapshotOptions = {},
  ): Promise<SnapshotInfo | undefined> {
    const { snapshots, core } = this.#deps
    return snapshots.withSource(data, options, async (source) => {
      const meta = snapshots.checkWrite(() => {
        checkOptions(options, ['signal'])
        const copy = copyMeta(given)
        checkSha256('sha256', copy.sha256)
        return copy
      })
      const received = await this.#turns.run(
        async () =>
          isNeeded(core.state, meta) ? { installed: await this.#receive(meta, source) } : undefined,
        source.signal,
      )
      if (received?.installed !== undefined) return received.installed
      // Closing an unread request would reset its connection, and the leader would never get the reply.
      if (received === undefined) for await (const _chunk of source);
      // The reply says that the node has the entries, which may not be durable yet.
      await core.log.flush()
      return undefined
    })
  }

  async #writeLocal(meta: SnapshotMeta, source: SourceReader): Promise<SnapshotInfo> {
    const { snapshots } = this.#deps
    try {
      return await snapshots.writeFrom(source, meta, { operation: 'create' })
    } catch (error) {
      // Unlike a peer's connection, this source is part of the node, and the log grows for as long as it
      // fails.
      if (source.failure !== undefined) snapshots.reportFailure(error)
      throw error
    }
  }

  /** Returns `undefined` if the entries of the snapshot have reached the log during the transfer. */
  async #receive(meta: SnapshotMeta, source: SourceReader): Promise<SnapshotInfo | undefined> {
    const { core, snapshots, durableApplied } = this.#deps
    // Refuse a snapshot that contradicts a committed or applied entry before anything changes.
    snapshots.checkWrite(() => {
      const change = planInstall(withTermOf(core.state, meta), meta)
      core.checkChange?.(change)
    })
    this.#checkMembership(meta)
    // With its term saved, a snapshot that a crash leaves behind is installed by the next recovery.
    await this.#save('save_hard_state', (state) => ({ state: withTermOf(state, meta) }))
    const previous = await this.#verifyPrevious(source)
    // If the transfer fails, a state on disk that has resumed from before that snapshot still needs its
    // entries.
    await this.#keepOnly(previous, durableApplied()?.index ?? meta.index)
    const received = await snapshots.writeFrom(source, meta, { operation: 'install' })
    let isInstalled = false
    try {
      if (!isNeeded(core.state, meta)) return undefined
      await this.#save('install_snapshot', (state) => planInstall(state, meta))
      isInstalled = true
      return received
    } finally {
      // The caller keeps its state, so no later call may purge through this snapshot. The store refuses to
      // remove one that the log may depend on, and reports a failure itself.
      if (!isInstalled) await snapshots.remove(received.id).catch(() => undefined)
    }
  }

  async #save(
    operation: 'save_hard_state' | 'install_snapshot',
    change: Parameters<RaftCore<T>['write']>[1],
  ): Promise<void> {
    const { core } = this.#deps
    core.write(operation, change, 'background')
    await core.log.flush({ operation })
  }

  /**
   * Returns the newest intact snapshot of this log. One that was received but never installed does not count.
   */
  async #verifyPrevious({ signal }: SourceReader): Promise<SnapshotInfo | undefined> {
    const { core, snapshots } = this.#deps
    const matches = (snapshot: LogId) => classifySnapshot(core.state, snapshot) === 'matching'
    return (await snapshots.latestIntact(matches, signal)).info
  }

  /** Purges the log through `snapshot` unless it lies beyond `maxIndex`, and deletes all other snapshots. */
  async #keepOnly(snapshot: SnapshotInfo | undefined, maxIndex: number): Promise<void> {
    const { core, log, snapshots } = this.#deps
    if (snapshot !== undefined && snapshot.index <= maxIndex) log.purge(snapshot)
    await core.log.flush()
    await snapshots.removeAllExcept(snapshot)
  }

  #checkIsInLog({ index, term }: LogId): void {
    const stored = this.#deps.log.term(index)
    if (stored === term) return
    throw new SnapshotError(
      { snapshot: undefined, kind: 'mismatch' },
      `Cannot create a snapshot of term ${term} at index ${index}: log "${this.#deps.core.log.name}" has term ` +
        `${stored} there. Use the index and term of the last applied entry`,
    )
  }

  /** A node that recovered from a snapshot without members would start without voters. */
  #checkMembership({ index, membership }: SnapshotMeta): void {
    const { snapshots } = this.#deps
    if (membership !== undefined) return
    const proof = snapshots.listWithoutFlush().find((snapshot) => snapshot.membership?.length)
    if (proof === undefined) return
    const message =
      `Cannot store the snapshot at index ${index} without a membership, because snapshot ${proof.id} records one. ` +
      "Pass the members too. A leader's snapshot has them in its `membership`"
    const error = new InvalidArgumentError('membership', message)
    snapshots.reportFailure(error)
    throw error
  }
}

/** Returns whether the log lacks the last entry of a leader's snapshot. */
function isNeeded(state: RaftState, { index, term }: LogId): boolean {
  return index >= state.boundary.index && (index > state.lastIndex || termAt(state, index) !== term)
}

function withTermOf(state: RaftState, { term }: LogId): RaftState {
  const isNewer = term > (state.hardState?.currentTerm ?? 0)
  return isNewer ? withVote(state, { currentTerm: term, votedFor: undefined }) : state
}
