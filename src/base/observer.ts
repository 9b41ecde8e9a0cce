/**
 * How stores report upward: what happened, to which log, by which operation, how long it took, and why it failed. The
 * stores know this interface and nothing of metrics.
 */
import { isThenable } from './arguments.ts'
import { type FailureReason, LogClosedError, LogLockedError, reasonOf } from './errors.ts'
import { messageOf } from './message-of.ts'

/** Whether the write had to be durable before it returned. */
export type WriteClass = 'commit' | 'deferred'

/** What a log knows of itself, for an operator. Sizes are bytes. */
export interface LogStats {
  readonly firstIndex: number
  readonly nextIndex: number
  readonly compactedIndex: number
  /** Entries that may be read. */
  readonly entries: number
  /** Operations deferred since the last commit or flush. */
  readonly deferredOps: number
  /** How long the oldest of them has waited; 0 when there is none. */
  readonly oldestDeferredMs: number
  /** How long the oldest `write` that is not on disk yet has waited; 0 when there is none. */
  readonly longestWaitMs: number
  readonly isPoisoned: boolean
  /** Size of the data file, which all logs of an environment share; for a store in memory, of the stored values. */
  readonly sizeBytes: number
  /** Of which pages were ever in use. */
  readonly usedBytes: number
  /** What the file may grow to before the map must, where there is a map. */
  readonly mapSizeBytes: number | undefined
  /** What is free for this process on the file system, where there is one. */
  readonly filesystemAvailBytes: number | undefined
  /** Readers registered with LMDB: an old one keeps pages from being used again. */
  readonly openReadTransactions: number | undefined
}

/** What every event says. */
export interface LogEvent {
  /** The log's name. */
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
  /** What the log knows of itself at the moment of the call, until it is closed. */
  readonly stats: () => LogStats
}

export interface WriteEvent extends LogEvent {
  /** The operation as the engine named it: `append_entry`, `set_promise`, ... */
  readonly operation: string
  readonly class: WriteClass
  readonly durationMs: number
  readonly appendedEntries: number
  readonly appendedBytes: number
  /** Indexes that left the log at its tail, and at its head: a hole that a floor left behind is counted with them. */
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

/** What is done with snapshots: this node's own is written, a leader's is written, one is read to its end, one is removed. */
export const snapshotOperations = ['create', 'install', 'open', 'remove'] as const

export type SnapshotOperation = (typeof snapshotOperations)[number]

export interface SnapshotEvent extends LogEvent {
  readonly operation: SnapshotOperation
  /** The snapshot's id. */
  readonly snapshot: string
  /** Length of its data. */
  readonly bytes: number
  /** From the beginning of the operation to its end; a snapshot's writing ends when it is durable. */
  readonly durationMs: number
}

export interface SnapshotFailureEvent extends LogEvent {
  readonly operation: SnapshotOperation
  /** The snapshot's id, as far as it has one. */
  readonly snapshot: string | undefined
  readonly reason: FailureReason
  readonly durationMs: number
  readonly error: unknown
}

/** What a state machine knows of itself, for an operator. */
export interface StateStats {
  readonly appliedIndex: number
  /** What a loss of power would leave. */
  readonly durableIndex: number
  /** What can be seen: expired keys do not count. */
  readonly keys: number
  readonly leases: number
  /** Keys that have expired and were not removed yet. */
  readonly expiredKeys: number
  /** Of its files. */
  readonly sizeBytes: number
  readonly hasFailed: boolean
}

export interface StateOpenEvent extends LogEvent {
  readonly discardedTail?: DiscardedTail | undefined
  readonly durationMs: number
  readonly appliedIndex: number
  /** What the state machine knows of itself at the moment of the call, until it is closed. */
  readonly stats: () => StateStats
}

export interface ApplyEvent extends LogEvent {
  readonly durationMs: number
  readonly appliedIndex: number
  /** How many entries came to each result, by its code. */
  readonly results: ReadonlyMap<string, number>
}

export interface ApplyFailureEvent extends LogEvent {
  readonly durationMs: number
  readonly reason: FailureReason
  readonly error: unknown
}

export interface CollectEvent extends LogEvent {
  /** Expired keys that were removed. */
  readonly keys: number
}

export interface InstallEvent extends LogEvent {
  /** From the beginning of the verification to the new state being in use. */
  readonly durationMs: number
  readonly bytes: number
}

export interface InstallFailureEvent extends LogEvent {
  readonly reason: FailureReason
  readonly error: unknown
}

export interface StateCheckpointEvent extends LogEvent {
  readonly durationMs: number
  /** Length of the checkpoint. */
  readonly bytes: number
}

export interface StateCheckpointFailureEvent extends LogEvent {
  readonly durationMs: number
  readonly reason: FailureReason
  readonly error: unknown
}

/** What a replica knows of itself, for an operator. */
export interface ReplicaStats {
  readonly committedIndex: number
  readonly appliedIndex: number
  readonly hasFailed: boolean
}

export interface ReplicaOpenEvent extends LogEvent {
  /** What the replica knows of itself at the moment of the call, until it is closed. */
  readonly stats: () => ReplicaStats
}

export interface ReplicaFailureEvent extends LogEvent {
  readonly reason: FailureReason
  readonly error: unknown
}

/** What a member of a cluster knows of itself and, if it leads, of the others. */
export interface MemberStats {
  /** `leader`, `follower`, `candidate` or `precandidate`. */
  readonly role: string
  /** Id of the leader, if it knows one. */
  readonly leader: number | undefined
  readonly term: number
  /** How often it has heard of a new leader. */
  readonly leaderChanges: number
  /** How many entries of the log each other member lacks, by its id; empty unless this one leads. */
  readonly followerLags: ReadonlyMap<number, number>
}

export interface MemberOpenEvent extends LogEvent {
  /** What the member knows at the moment of the call, until it is closed. */
  readonly stats: () => MemberStats
}

/** What became of a proposal: `not_committed` was surely not made. */
export const proposalOutcomes = ['applied', 'not_committed', 'unknown'] as const

export type ProposalOutcome = (typeof proposalOutcomes)[number]

export interface ProposalEvent extends LogEvent {
  readonly outcome: ProposalOutcome
  /** From the call to its answer. */
  readonly durationMs: number
}

/** A store that could not be opened. */
export interface OpenFailureEvent extends LogEvent {
  readonly store: 'log' | 'state' | 'replica' | 'member'
  readonly reason: FailureReason
  readonly error: unknown
}

export interface CloseEvent extends LogEvent {
  /** Whether it had refused everything since a failure. */
  readonly hasFailed: boolean
}

/**
 * What a store tells. Every method is optional and is called synchronously, when the store's own state is settled (and
 * `onCommitStart` before it changes: a write from there is refused). An observer that throws cannot fail a write: its error
 * becomes a process warning.
 */
export interface StoreObserver {
  /** A log was opened, and this is what recovery found. */
  onOpen?(event: OpenEvent): void
  /** A store could not be opened. Not told when another owner has it open, or when it was closed meanwhile. */
  onOpenFailure?(event: OpenFailureEvent): void
  /** A transaction is about to wait for the disk. Always followed by `onWrite` or `onWriteFailure`, if the disk answers. */
  onCommitStart?(event: WriteStartEvent): void
  /** A write succeeded. A `commit` is durable now; a `deferred` one is visible now. */
  onWrite?(event: WriteEvent): void
  /** A write failed or was refused, and nothing of it is visible. */
  onWriteFailure?(event: WriteFailureEvent): void
  /** Something could not be read: it is damaged, or the system refused. */
  onReadFailure?(event: ReadFailureEvent): void
  /** A snapshot was written and is durable, was read and is what was written, or was removed. */
  onSnapshot?(event: SnapshotEvent): void
  /** A snapshot could not be written, read or removed. What the caller gave up itself is not told. */
  onSnapshotFailure?(event: SnapshotFailureEvent): void
  /** A state machine was opened, and this is what recovery found. */
  onStateOpen?(event: StateOpenEvent): void
  /** A batch was applied, and can be read. */
  onApply?(event: ApplyEvent): void
  /** A batch could not be applied, or was refused; nothing of it can be seen. */
  onApplyFailure?(event: ApplyFailureEvent): void
  /** Expired keys were removed, by themselves or with a batch. */
  onCollect?(event: CollectEvent): void
  /** Another replica's snapshot is in use now. */
  onInstall?(event: InstallEvent): void
  /** Another replica's snapshot could not be put in use. */
  onInstallFailure?(event: InstallFailureEvent): void
  /** A state machine has written its whole state down, and the journal before it is not needed any more. */
  onCheckpoint?(event: StateCheckpointEvent): void
  /** A checkpoint could not be written: the journal goes on, and the next one tries again. */
  onCheckpointFailure?(event: StateCheckpointFailureEvent): void
  /** The state machine was closed or abandoned: nothing more will be told of it. */
  onStateClose?(event: CloseEvent): void
  /** A replica was opened. Its `log` is the name of its log. */
  onReplicaOpen?(event: ReplicaOpenEvent): void
  /** Its state machine refused cleanly: applying is tried again. */
  onReplicaStall?(event: ReplicaFailureEvent): void
  /** A snapshot that was due, or the purge behind it, failed. */
  onReplicaSnapshotFailure?(event: ReplicaFailureEvent): void
  /** The replica was closed or abandoned: nothing more will be told of it. */
  onReplicaClose?(event: CloseEvent): void
  /** A member of a cluster was opened. Its `log` is the name of its log. */
  onMemberOpen?(event: MemberOpenEvent): void
  /** A proposal that was made at this member was answered. */
  onProposal?(event: ProposalEvent): void
  /** The member was closed, or has stopped by itself: nothing more will be told of it. */
  onMemberClose?(event: CloseEvent): void
  /** The log was closed or abandoned: nothing more will be told of it. */
  onClose?(event: CloseEvent): void
}

/** An observer that looks away: the default. */
export const silentObserver: StoreObserver = Object.freeze({})

/** Tells `observer` that a store could not be opened. Returns `error`, to be thrown. */
export function toldOpenFailure(
  observer: StoreObserver | undefined,
  at: Pick<OpenFailureEvent, 'log' | 'store'>,
  error: unknown,
): unknown {
  const isOfCaller = error instanceof LogLockedError || error instanceof LogClosedError
  if (!isOfCaller) notify(() => observer?.onOpenFailure?.({ ...at, reason: reasonOf(error), error }))
  return error
}

/** Calls `tell` so that an observer's error, also of one that is `async`, cannot be mistaken for a failed write. */
export function notify(tell: () => unknown): void {
  try {
    const told = tell()
    if (isThenable(told)) Promise.resolve(told).catch(warn)
  } catch (error) {
    warn(error)
  }
}

function warn(error: unknown): void {
  process.emitWarning(error instanceof Error ? error : messageOf(error), 'HoldfastObserverWarning')
}
