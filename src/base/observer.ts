/**
 * Events that stores report. Metrics are built on {@link StoreObserver}, so that stores do not depend on a
 * metrics library.
 */
import { isThenable } from './arguments.ts'
import { type FailureReason, LogClosedError, LogLockedError, messageOf, reasonOf } from './errors.ts'

/** A `commit` write is durable when it completes. A `deferred` write is visible but not yet durable. */
export type WriteClass = 'commit' | 'deferred'

/** Current statistics of a log. */
export interface LogStats {
  readonly firstIndex: number
  readonly nextIndex: number
  readonly compactedIndex: number
  /** The number of readable entries. */
  readonly entries: number
  /** The number of operations deferred since the last commit or flush. */
  readonly deferredOps: number
  /** The age of the oldest deferred operation, or 0 if there are none. */
  readonly oldestDeferredMs: number
  /** The age of the oldest `write` that is not yet durable, or 0 if there are none. */
  readonly longestWaitMs: number
  readonly isPoisoned: boolean
  /** The size of the data files. All logs in an LMDB environment share one file. */
  readonly sizeBytes: number
  /** The part of `sizeBytes` that has been used. For LMDB, this includes pages that were later freed. */
  readonly usedBytes: number
  /** The size the file can reach before the memory map must grow. LMDB only. */
  readonly mapSizeBytes: number | undefined
  /** The file system space available to this process, if known. */
  readonly filesystemAvailBytes: number | undefined
  /** The number of LMDB readers. A long-lived reader prevents pages from being reused. */
  readonly openReadTransactions: number | undefined
}

/** Fields common to all events. */
export interface LogEvent {
  /** The name of the store. */
  readonly log: string
}

/**
 * Incomplete commits that recovery found at the end of a journal and discarded. This is normal after a crash
 * during a write, which was then never acknowledged.
 */
export interface DiscardedTail {
  /** The segment file with the last valid commit. */
  readonly file: string
  /** The byte offset at which that commit ends. */
  readonly offset: number
  /** A lower bound on the number of bytes discarded. */
  readonly bytes: number
}

export interface OpenEvent extends LogEvent {
  readonly discardedTail?: DiscardedTail | undefined
  readonly durationMs: number
  readonly firstIndex: number
  readonly nextIndex: number
  readonly compactedIndex: number
  /** Returns current statistics. Valid until the log is closed. */
  readonly stats: () => LogStats
}

export interface WriteEvent extends LogEvent {
  /** The operation name, such as `append_entry` or `set_promise`. */
  readonly operation: string
  readonly class: WriteClass
  readonly durationMs: number
  readonly appendedEntries: number
  readonly appendedBytes: number
  /**
   * The number of indexes removed from the end (truncated) and from the start (trimmed) of the log, including
   * any gap left by compacting past the last entry.
   */
  readonly truncatedEntries: number
  readonly trimmedEntries: number
}

export interface WriteStartEvent extends LogEvent {
  readonly operation: string
}

export interface WriteFailureEvent extends LogEvent {
  readonly operation: string
  readonly class: WriteClass
  readonly reason: FailureReason
  readonly durationMs: number
  readonly error: unknown
}

export interface ReadFailureEvent extends LogEvent {
  readonly error: Error
}

/**
 * Snapshot operations: write a local snapshot (`create`), write one received from the leader (`install`),
 * read one to the end (`open`), and delete one (`remove`).
 */
export type SnapshotOperation = 'create' | 'install' | 'open' | 'remove'

export interface SnapshotEvent extends LogEvent {
  readonly operation: SnapshotOperation
  /** The snapshot ID. */
  readonly snapshot: string
  /** The length of the snapshot data. */
  readonly bytes: number
  /** The duration of the operation. A write ends when the snapshot is durable. */
  readonly durationMs: number
}

export interface SnapshotFailureEvent extends LogEvent {
  readonly operation: SnapshotOperation
  /** The snapshot ID, if known. */
  readonly snapshot: string | undefined
  readonly reason: FailureReason
  readonly durationMs: number
  readonly error: unknown
}

/** Current statistics of a key-value state machine. */
export interface StateStats {
  readonly appliedIndex: number
  /** The last applied index that would survive a power failure. */
  readonly durableIndex: number
  /** The number of visible keys, which excludes expired keys. */
  readonly keys: number
  /** The number of keys with a TTL. */
  readonly expiringKeys: number
  /** The number of expired keys that have not been removed yet. */
  readonly expiredKeys: number
  /** The total size of the state machine's files. */
  readonly sizeBytes: number
  readonly hasFailed: boolean
}

export interface StateOpenEvent extends LogEvent {
  readonly discardedTail?: DiscardedTail | undefined
  readonly durationMs: number
  readonly appliedIndex: number
  /** Returns current statistics. Valid until the state machine is closed. */
  readonly stats: () => StateStats
}

export interface ApplyEvent extends LogEvent {
  readonly durationMs: number
  readonly appliedIndex: number
  /** The number of commands in the batch, excluding duplicates. */
  readonly commands: number
}

export interface ApplyFailureEvent extends LogEvent {
  /** Whether the replica retries the batch. Otherwise it stops. */
  readonly isRetried: boolean
  readonly reason: FailureReason
  readonly error: unknown
}

export interface CollectEvent extends LogEvent {
  /** The number of expired keys removed. */
  readonly keys: number
}

export interface InstallEvent extends LogEvent {
  /** The time taken to restore the machine, excluding the transfer. */
  readonly durationMs: number
  readonly bytes: number
}

export interface InstallFailureEvent extends LogEvent {
  readonly reason: FailureReason
  readonly error: unknown
}

export interface StateCheckpointEvent extends LogEvent {
  readonly durationMs: number
  /** The size of the checkpoint. */
  readonly bytes: number
}

export interface StateCheckpointFailureEvent extends LogEvent {
  readonly durationMs: number
  readonly reason: FailureReason
  readonly error: unknown
}

/** Current statistics of a replica. */
export interface ReplicaStats {
  readonly committedIndex: number
  readonly appliedIndex: number
  /** The index of the last checkpoint, or `undefined` for an in-memory machine. */
  readonly checkpointIndex: number | undefined
  /** The machine version in force. */
  readonly version: number
  /** The newest machine version that this replica's code implements. */
  readonly supportedVersion: number
  /** The approximate memory held by pending proposals. */
  readonly pendingBytes: number
  readonly hasFailed: boolean
}

export interface ReplicaOpenEvent extends LogEvent {
  /** Returns current statistics. Valid until the replica is closed. */
  readonly stats: () => ReplicaStats
}

export interface ReplicaCheckpointEvent extends LogEvent {
  /** The applied index at which the machine was synced. */
  readonly index: number
  readonly durationMs: number
}

export interface CompactionFailureEvent extends LogEvent {
  readonly operation: 'snapshot' | 'checkpoint'
  readonly reason: FailureReason
  readonly error: unknown
}

/** Current statistics of a cluster member. */
export interface MemberStats {
  /** `leader`, `follower`, `candidate` or `precandidate`. */
  readonly role: string
  /** The ID of the leader, if known. */
  readonly leader: number | undefined
  readonly term: number
  /** The number of leader changes this member has observed. */
  readonly leaderChanges: number
  /** The number of leadership transfers this member has started. */
  readonly stepDowns: number
  readonly snapshotSendFailures: number
  /** Whether the member is a voter that knows a leader and has caught up. */
  readonly isReady: boolean
  /** Whether the log's disk or the state machine has stopped making progress. */
  readonly isStalled: boolean
  /** The number of members that do not vote yet. */
  readonly learners: number
  readonly unreachablePeers: number
  /** The number of peers that currently fail the identity check. */
  readonly rejectedPeers: number
  /** The unreachable members for which a Paxos leader retains entries. */
  readonly trimBlockedBy?: readonly number[]
  /** The replication lag in entries, by member ID. Empty unless this member is the leader. */
  readonly followerLags: ReadonlyMap<number, number>
}

interface MemberOpenEvent extends LogEvent {
  /** Returns current statistics. Valid until the member is closed. */
  readonly stats: () => MemberStats
}

/** Outcomes of a proposal. `not_committed` guarantees that it had no effect, and `unknown` does not. */
export const proposalOutcomes = ['applied', 'not_committed', 'unknown'] as const

export type ProposalOutcome = (typeof proposalOutcomes)[number]

export interface ProposalEvent extends LogEvent {
  readonly outcome: ProposalOutcome
  /** The time from submitting the proposal until it settled. */
  readonly durationMs: number
}

interface OpenFailureEvent extends LogEvent {
  readonly store: 'log' | 'state' | 'replica' | 'member'
  readonly reason: FailureReason
  readonly error: unknown
}

export interface CloseEvent extends LogEvent {
  /** True if a fatal error had made the store unusable before it closed. */
  readonly hasFailed: boolean
}

/**
 * Receives events from stores. Every method is optional. Methods are called synchronously after the store has
 * updated its state, except for `onCommitStart`, which runs inside the write and must not start another.
 *
 * An error thrown by an observer is emitted as a process warning and never fails the write.
 */
export interface StoreObserver {
  /** Called after a log has been opened and recovered. */
  onOpen?(event: OpenEvent): void
  /** Called when a store fails to open, unless it is locked by another owner or was closed while opening. */
  onOpenFailure?(event: OpenFailureEvent): void
  /**
   * Called before a commit waits for the disk. `onWrite` or `onWriteFailure` follows unless the I/O hangs.
   */
  onCommitStart?(event: WriteStartEvent): void
  /** Called after a write succeeds. */
  onWrite?(event: WriteEvent): void
  /** Called when a write fails or is rejected. No part of the write is visible. */
  onWriteFailure?(event: WriteFailureEvent): void
  /** Called when a read fails because of corruption or a system error. */
  onReadFailure?(event: ReadFailureEvent): void
  /** Called after a snapshot has been durably written, read and verified, or removed. */
  onSnapshot?(event: SnapshotEvent): void
  /** Called when a snapshot cannot be written, read or removed. Not called if the caller aborts. */
  onSnapshotFailure?(event: SnapshotFailureEvent): void
  /** Called after a state machine has been opened and recovered. */
  onStateOpen?(event: StateOpenEvent): void
  /** Called after expired keys are removed, either separately or as part of a batch. */
  onCollect?(event: CollectEvent): void
  /** Called after the key-value store writes a checkpoint, which makes earlier journal records obsolete. */
  onCheckpoint?(event: StateCheckpointEvent): void
  /** Called when a checkpoint fails. The journal keeps growing until a later checkpoint succeeds. */
  onCheckpointFailure?(event: StateCheckpointFailureEvent): void
  /** Called when a state machine closes, including by `simulateCrash()`. This is its last event. */
  onStateClose?(event: CloseEvent): void
  /** Called after a replica has been opened. `event.log` is the name of its log. */
  onReplicaOpen?(event: ReplicaOpenEvent): void
  /** Called after a replica has applied a batch to its machine. */
  onApply?(event: ApplyEvent): void
  /** Called when a replica cannot read, decode or apply a batch. */
  onApplyFailure?(event: ApplyFailureEvent): void
  /** Called after a replica has restored its machine from a received snapshot. */
  onInstall?(event: InstallEvent): void
  /** Called when a replica cannot restore its machine from a received snapshot. The replica stops. */
  onInstallFailure?(event: InstallFailureEvent): void
  /** Called after a replica has synced its on-disk machine and recorded a checkpoint in the log. */
  onReplicaCheckpoint?(event: ReplicaCheckpointEvent): void
  /** Called when a replica's snapshot or checkpoint fails, or the purge that follows it. */
  onCompactionFailure?(event: CompactionFailureEvent): void
  /** Called when a replica closes, including by `simulateCrash()`. This is its last event. */
  onReplicaClose?(event: CloseEvent): void
  /** Called after a cluster member has been opened. `event.log` is the name of its log. */
  onMemberOpen?(event: MemberOpenEvent): void
  /** Called when a proposal submitted on this member settles. */
  onProposal?(event: ProposalEvent): void
  /** Called when a member is closed or stops on its own. This is its last event. */
  onMemberClose?(event: CloseEvent): void
  /** Called when a log closes, including by `simulateCrash()`. This is its last event. */
  onClose?(event: CloseEvent): void
}

/** The default observer, which ignores all events. */
export const silentObserver: StoreObserver = Object.freeze({})

/** Notifies `observer` that a store failed to open. Returns `error` so that the caller can throw it. */
export function reportOpenFailure(
  observer: StoreObserver | undefined,
  context: Pick<OpenFailureEvent, 'log' | 'store'>,
  error: unknown,
): unknown {
  const isCallerError = error instanceof LogLockedError || error instanceof LogClosedError
  if (!isCallerError) notify(() => observer?.onOpenFailure?.({ ...context, reason: reasonOf(error), error }))
  return error
}

/**
 * Runs an observer callback. Exceptions and rejected promises become process warnings, so that they cannot be
 * mistaken for a failed write.
 */
export function notify(callback: () => unknown): void {
  try {
    const result = callback()
    if (isThenable(result)) Promise.resolve(result).catch(warn)
  } catch (error) {
    warn(error)
  }
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : messageOf(error), 'HoldfastObserverWarning')
}
