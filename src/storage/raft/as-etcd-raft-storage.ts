/** Adapts Raft storage to the `Storage` interface of etcd's raft library (`storage.go`). */
import {
  CompactedError,
  checkFunction,
  checkIndex,
  checkOptions,
  checkSynchronous,
  invalidArgument,
  UnavailableError,
} from '../../base/index.ts'
import type { SnapshotInfo, SnapshotReader } from '../snapshots/index.ts'
import type { RaftEntry } from './entry.ts'
import type { RaftRecovery, RaftStorage } from './raft-storage.ts'
import type { ServerId } from './records.ts'

/** Hard state in etcd's representation. Fields that were never saved are 0. */
export interface EtcdHardState {
  readonly term: number
  /** Candidate voted for in `term`. 0 means no vote, so do not use 0 as a server ID. */
  readonly vote: ServerId
  readonly commit: number
}

/** The hard state and membership from which the engine starts. */
export interface EtcdInitialState<C> {
  readonly hardState: EtcdHardState
  readonly confState: C
}

/** A snapshot in the shape that etcd's raft library expects. */
export interface EtcdSnapshot<C> {
  readonly metadata: { readonly index: number; readonly term: number; readonly confState: C }
  /**
   * Send it with the data, for the follower to pass to `installSnapshot`. `undefined` if no snapshot exists.
   */
  readonly info?: SnapshotInfo | undefined
  /** Opens the snapshot data. `undefined` if no snapshot exists. */
  readonly open: (() => SnapshotReader) | undefined
}

/**
 * Read interface of etcd's raft library.
 *
 * `CompactedError` corresponds to `ErrCompacted`. `UnavailableError` corresponds to `ErrUnavailable`, or to
 * `ErrSnapshotTemporarilyUnavailable` when thrown by `snapshot()`. A range past the end of the log also
 * throws `UnavailableError`, whereas etcd panics.
 */
export interface EtcdRaftStorage<T, C> {
  /**
   * Returns the saved hard state and the membership at the recovered applied index. Pass that index to the
   * library as `Config.Applied`.
   */
  initialState(): EtcdInitialState<C>
  /** Returns the entries in `[low, high)`, limited to `maxSize` bytes but at least one entry. */
  entries(low: number, high: number, maxSize?: number): RaftEntry<T>[]
  /** Returns the term at `index`, which must be in `[firstIndex() - 1, lastIndex()]`. */
  term(index: number): number
  /** Returns the first index that has not been purged. */
  firstIndex(): number
  /** Returns the index of the last entry, or `firstIndex() - 1` if there is none. */
  lastIndex(): number
  /**
   * Returns the newest usable snapshot, or an empty snapshot with index 0 if none exists and nothing is purged.
   *
   * @throws {UnavailableError} If it does not cover the purged entries, or is older than `membershipIndex`.
   *   Take a new snapshot; the library retries.
   */
  snapshot(): EtcdSnapshot<C>
}

/** Options of {@link asEtcdRaftStorage}. */
export interface EtcdRaftStorageOptions<C> {
  /**
   * Decodes a stored membership. Receives `undefined` if none is stored. Default: returns the raw bytes, or
   * an empty array.
   */
  readonly confState?: ((membership: Uint8Array | undefined) => C) | undefined
  /**
   * Returns the index of the latest membership change. Older snapshots are withheld, because a new member
   * rejects a snapshot that does not list it and the leader would resend it forever. Default: 0.
   */
  readonly membershipIndex?: (() => number) | undefined
}

/**
 * Wraps `storage` in etcd's read interface. Write through {@link RaftStorage} directly.
 *
 * @param recovery The result of `storage.recover()`, or the `recovery` of `Applier.open`.
 * @throws {InvalidArgumentError} If `recovery` is missing, or an option is unknown or invalid.
 */
export function asEtcdRaftStorage<T, C = Uint8Array>(
  storage: RaftStorage<T>,
  recovery: Pick<RaftRecovery, 'membership'>,
  options: EtcdRaftStorageOptions<C> = {},
): EtcdRaftStorage<T, C> {
  // Without this field, as in a promise that was not awaited, the engine would start without members.
  if (!('membership' in Object(recovery)))
    throw invalidArgument(
      'recovery',
      'the awaited result of recover(), or the `recovery` of Applier.open()',
      recovery,
    )
  checkOptions(options, ['confState', 'membershipIndex'])
  const { confState = bytesOrEmpty<C>, membershipIndex = () => 0 } = options
  checkFunction('confState', confState)
  checkFunction('membershipIndex', membershipIndex)
  const recovered = recovery.membership && new Uint8Array(recovery.membership)
  const { log, snapshots } = storage
  return {
    initialState() {
      const { currentTerm = 0, votedFor = 0, commit = 0 } = storage.hardState ?? {}
      return {
        hardState: { term: currentTerm, vote: votedFor, commit },
        confState: checkSynchronous('confState', confState(recovered?.slice())),
      }
    },
    entries(low, high, maxSize) {
      // etcd treats index 0 as compacted.
      if (low === 0) throw compactedAtZero(storage)
      return log.entries(low, high, { maxBytes: maxSize })
    },
    term: (index) => log.term(index),
    firstIndex: () => log.firstIndex,
    lastIndex: () => log.lastIndex,
    snapshot() {
      const [newest] = snapshots.usable()
      const { index = 0, term = 0, membership } = newest ?? {}
      const changedAt = checkSynchronous('membershipIndex', membershipIndex())
      checkIndex('membershipIndex()', changedAt)
      const needed = Math.max(changedAt, log.purgeBoundary.index)
      if (index < needed) throw staleSnapshotError(index, needed)
      const metadata = { index, term, confState: checkSynchronous('confState', confState(membership)) }
      return { metadata, info: newest, open: newest && (() => snapshots.open(newest.id)) }
    },
  }
}

function compactedAtZero<T>({ log: { firstIndex }, name }: RaftStorage<T>): CompactedError {
  const details = { index: 0, firstIndex, compactedIndex: firstIndex }
  return new CompactedError(
    details,
    `Cannot read entries from index 0 of log "${name}": its first index is ${firstIndex}`,
  )
}

function staleSnapshotError(lastIndex: number, index: number): UnavailableError {
  const message =
    `Cannot send a snapshot yet: the newest usable one is at index ${lastIndex}, but it must reach index ${index} ` +
    'to cover the purged entries and the last membership change. Take a new snapshot'
  return new UnavailableError({ index, lastIndex }, message)
}

function bytesOrEmpty<C>(membership: Uint8Array | undefined): C {
  return (membership ?? new Uint8Array()) as C
}
