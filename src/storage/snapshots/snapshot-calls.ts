/**
 * The steps of `compact` and `installSnapshot`, for Raft and Paxos storage. Both calls make room before they
 * write, so that the disk holds at most two snapshots, and a node that has room for two never needs more:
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
  isReadLater,
  type LogId,
  Mutex,
  nextTurn,
  type SourceReader,
} from '../../base/index.ts'
import { copyMeta, type SnapshotInfo, type SnapshotMeta } from './snapshot-info.ts'
import type { SnapshotStore } from './snapshot-store.ts'

/** Options of `installSnapshot`. */
export interface InstallSnapshotOptions {
  /**
   * Cancels the call, also while it waits for its turn or for its data. The call then rejects with the reason
   * of the signal. It has no effect once the snapshot is published. Default: none.
   */
  readonly signal?: AbortSignal | undefined
}

/** Options of `compact`. */
export interface CompactOptions extends InstallSnapshotOptions {
  /**
   * Whether to keep the previous snapshot and the entries after it. Recovery falls back on them if the new
   * snapshot is corrupt, and a follower that is a little behind catches up from them. On a full disk, pass
   * `false` to read the new snapshot back, purge through it, and delete the previous one. Default: true.
   */
  readonly keepPrevious?: boolean | undefined
  /**
   * Declares that a stream or an iterator reads a copy or a pinned view of the state, which later entries do not
   * change. Such a source is read after the call has returned, so it is refused without this. Default: false.
   */
  readonly isPinned?: boolean | undefined
}

/** What the calls need from the storage of a protocol. */
export interface CompactedLog {
  /** Returns the position of the last purged entry. */
  purgedIndex(): number
  /** Returns whether the log is known to continue from `snapshot`. */
  continuesFrom(snapshot: LogId): boolean
  /** Throws unless a snapshot of the local state can be at `position`. */
  checkIsInLog(position: LogId): void
  /** Removes the entries that `snapshot` covers. Durable after the next flush. */
  purge(snapshot: LogId): void
  flush(): Promise<void>
  /** Returns the position of the attached state machine, if there is one. */
  durableApplied(): LogId | undefined
}

/** The steps in which the protocols differ when they install a leader's snapshot. */
export interface Installation {
  /** Whether {@link commit} needs a turn of the event loop in which no other caller resumes. */
  readonly needsOwnTurn?: boolean
  /** A copy of the leader's metadata, with the `sha256` that the data must have. */
  readonly meta: SnapshotMeta
  /** Returns whether the log still needs the snapshot. */
  isNeeded(): boolean
  /** Throws if the log would refuse the snapshot. It changes nothing. */
  check(): void
  /** Durably writes whatever must precede the snapshot on the disk. */
  prepare?(): Promise<void>
  /** Durably makes the log start at the published snapshot. The write is visible when the call returns. */
  commit(received: SnapshotInfo): Promise<void>
}

type Compact = (
  meta: SnapshotMeta,
  data: ByteSource,
  options?: CompactOptions,
) => Promise<SnapshotInfo | undefined>

export class SnapshotCalls {
  readonly #snapshots: SnapshotStore
  readonly #log: CompactedLog
  /** Two snapshots that are written at once would need room for three. */
  readonly #turns = new Mutex()

  constructor(snapshots: SnapshotStore, log: CompactedLog) {
    this.#snapshots = snapshots
    this.#log = log
  }

  /** @param readMeta Checks and copies the caller's metadata. If it throws, `data` is closed all the same. */
  compact(
    readMeta: () => SnapshotMeta,
    data: ByteSource,
    options: CompactOptions = {},
  ): Promise<SnapshotInfo | undefined> {
    return this.#compact(readMeta, data, options, this.#turns)
  }

  /**
   * Runs `task` in a turn of its own, for a caller that captures its state only once nothing can hold it up.
   * That caller also keeps the state from changing while it is read.
   */
  inTurn<R>(task: (compact: Compact) => Promise<R>, signal?: AbortSignal): Promise<R> {
    const turnsOfTask = new Mutex()
    return this.#turns.run(
      () =>
        task((meta, data, options) =>
          this.#compact(() => copyMeta(meta), data, { ...options, isPinned: true }, turnsOfTask),
        ),
      signal,
    )
  }

  #compact(
    readMeta: () => SnapshotMeta,
    data: ByteSource,
    options: CompactOptions,
    turns: Mutex,
  ): Promise<SnapshotInfo | undefined> {
    const snapshots = this.#snapshots
    return snapshots.withSource(data, options, async (source) => {
      const { meta, keepPrevious } = snapshots.checkWrite(() => {
        checkOptions(options, ['keepPrevious', 'isPinned', 'signal'])
        const { keepPrevious = true, isPinned = false } = options
        checkBoolean('keepPrevious', keepPrevious)
        checkBoolean('isPinned', isPinned)
        const meta = readMeta()
        if (!isPinned && isReadLater(data)) throw unpinnedSourceError()
        return { meta, keepPrevious }
      })
      return await turns.run(async () => {
        // A leader's snapshot may have been installed while this call waited.
        if (meta.index < this.#log.purgedIndex()) return undefined
        snapshots.checkWrite(() => this.#log.checkIsInLog(meta))
        this.#checkMembership(meta)
        const previous = await this.#verifyPrevious(source)
        let written: SnapshotInfo | undefined
        if (previous === undefined || previous.index < meta.index) {
          await this.#keepOnly(previous, meta.index)
          written = await this.#writeLocal(meta, source)
          // Without `keepPrevious`, the new snapshot is about to become the only one, so read it back first.
          if (!keepPrevious) await snapshots.verify(written.id)
        }
        if (!keepPrevious) await this.#keepOnly(written ?? previous, meta.index)
        return written
      }, source.signal)
    })
  }

  /** @param plan Checks and copies the caller's metadata. If it throws, `data` is closed all the same. */
  install(
    plan: () => Installation,
    data: ByteSource,
    options: InstallSnapshotOptions = {},
  ): Promise<SnapshotInfo | undefined> {
    const snapshots = this.#snapshots
    return snapshots.withSource(data, options, async (source) => {
      const installation = snapshots.checkWrite(() => {
        checkOptions(options, ['signal'])
        return plan()
      })
      const received = await this.#turns.run(
        async () =>
          installation.isNeeded() ? { installed: await this.#receive(installation, source) } : undefined,
        source.signal,
      )
      if (received?.installed !== undefined) return received.installed
      // Closing an unread request would reset its connection, and the leader would never get the reply.
      if (received === undefined) for await (const _chunk of source);
      // The reply says that the node has the entries, which may not be durable yet.
      await this.#log.flush()
      return undefined
    })
  }

  async #writeLocal(meta: SnapshotMeta, source: SourceReader): Promise<SnapshotInfo> {
    const snapshots = this.#snapshots
    try {
      return await snapshots.writeFrom(source, meta, { operation: 'create' })
    } catch (error) {
      // The store does not report a failure of its source, which may be a peer's connection. But this source
      // is the node's own state, and the log grows for as long as it fails, so the operator must see it.
      if (source.failure !== undefined) snapshots.reportFailure(error)
      throw error
    }
  }

  /** Returns `undefined` if the entries of the snapshot have reached the log during the transfer. */
  async #receive(installation: Installation, source: SourceReader): Promise<SnapshotInfo | undefined> {
    const snapshots = this.#snapshots
    const { meta } = installation
    snapshots.checkWrite(() => installation.check())
    this.#checkMembership(meta)
    await installation.prepare?.()
    const previous = await this.#verifyPrevious(source)
    // A state machine on disk may be behind the previous snapshot. If the transfer fails, that machine still
    // needs the entries in between, so purge only if it has reached the snapshot.
    await this.#keepOnly(previous, this.#log.durableApplied()?.index ?? meta.index)
    const received = await snapshots.writeFrom(source, meta, { operation: 'install' })
    let isInstalled = false
    try {
      if (installation.needsOwnTurn) await nextTurn()
      if (!installation.isNeeded()) return undefined
      await installation.commit(received)
      isInstalled = true
      if (installation.needsOwnTurn) await nextTurn()
      return received
    } finally {
      // If the snapshot was not installed, the caller does not load it. Remove it, or a later call could
      // purge entries through it that the caller has yet to apply. The store refuses to remove a snapshot
      // that the log may depend on, and reports a failure itself.
      if (!isInstalled) await snapshots.remove(received.id).catch(() => undefined)
    }
  }

  /**
   * Returns the newest intact snapshot of this log. One that was received but never installed does not count.
   */
  async #verifyPrevious({ signal }: SourceReader): Promise<SnapshotInfo | undefined> {
    return (await this.#snapshots.latestIntact((snapshot) => this.#log.continuesFrom(snapshot), signal)).info
  }

  /** Purges the log through `snapshot` unless it lies beyond `maxIndex`, and deletes all other snapshots. */
  async #keepOnly(snapshot: SnapshotInfo | undefined, maxIndex: number): Promise<void> {
    if (snapshot !== undefined && snapshot.index <= maxIndex) this.#log.purge(snapshot)
    await this.#log.flush()
    await this.#snapshots.removeAllExcept(snapshot)
  }

  /** A node that recovered from a snapshot without members would start without voters. */
  #checkMembership({ index, membership }: SnapshotMeta): void {
    const snapshots = this.#snapshots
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

function unpinnedSourceError(): InvalidArgumentError {
  return new InvalidArgumentError(
    'data',
    'Invalid data: a stream or an iterator is read after compact() has returned, so the snapshot could include ' +
      'later entries, which a restart would apply twice. Pass bytes or an array of them. If the source reads a copy ' +
      'or a pinned view of the state, pass the option { isPinned: true }',
  )
}
