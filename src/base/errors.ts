/**
 * Error classes shared by all layers. Messages are for people and may change between versions. Programs
 * should check `code` and the other fields.
 */

/**
 * Failure categories. The same value appears in `error.reason` and in the `reason` label of the failure
 * metrics, so that a logged error can be matched with an alert.
 */
export const failureReasons = [
  'no_space',
  'no_descriptors',
  'map_full',
  'io',
  'read_only',
  'corrupt',
  'poisoned',
  'invalid',
  'missing',
  'locked',
  'injected',
  'other',
] as const

/** The class of a failure, as reported in `error.reason` and in metrics. */
export type FailureReason = (typeof failureReasons)[number]

/** Base class of Holdfast's errors. `code` is stable across versions, and `reason` is the metric label. */
export abstract class HoldfastError extends Error {
  abstract readonly code: `HOLDFAST_${string}`
  abstract readonly reason: FailureReason

  override get name(): string {
    return this.constructor.name
  }
}

/** Returns the `reason` of a {@link HoldfastError}, or `other` for any other value. */
export function reasonOf(error: unknown): FailureReason {
  return error instanceof HoldfastError ? error.reason : 'other'
}

/** Returns the message of any thrown value, including values that cannot be converted to a string. */
export function messageOf(error: unknown): string {
  if (error instanceof Error) return error.message
  try {
    return String(error)
  } catch {
    return 'unprintable value'
  }
}

/** An argument has the wrong type, is out of range, or cannot be stored. The store is unchanged. */
export class InvalidArgumentError extends HoldfastError {
  readonly code = 'HOLDFAST_INVALID_ARGUMENT'
  readonly reason = 'invalid'
  /** The documented name of the argument. */
  readonly argument: string

  constructor(argument: string, message: string, options?: ErrorOptions) {
    super(message, options)
    this.argument = argument
  }
}

/** The requested index has been trimmed or is below the compacted index. The log is unchanged. */
export class CompactedError extends HoldfastError {
  readonly code = 'HOLDFAST_COMPACTED'
  readonly reason = 'invalid'
  readonly index: number
  /** The index at which the entries continue. Unless the log has a gap, that is its first index. */
  readonly firstIndex: number
  readonly compactedIndex: number

  constructor(context: { index: number; firstIndex: number; compactedIndex: number }, message?: string) {
    super(
      message ??
        `Cannot replace the log from index ${context.index}: the first index is ${context.firstIndex} and the compacted index is ` +
          `${context.compactedIndex}. Replace from index ${Math.max(context.firstIndex, context.compactedIndex)} or later`,
    )
    this.index = context.index
    this.firstIndex = context.firstIndex
    this.compactedIndex = context.compactedIndex
  }
}

/** The requested index is beyond the end of the log. The log is unchanged. */
export class UnavailableError extends HoldfastError {
  readonly code = 'HOLDFAST_UNAVAILABLE'
  readonly reason = 'invalid'
  readonly index: number
  /** The last index in the log. */
  readonly lastIndex: number

  constructor(context: { index: number; lastIndex: number }, message: string) {
    super(message)
    this.index = context.index
    this.lastIndex = context.lastIndex
  }
}

/** The write would leave a gap between the end of the log and the new entries. The log is unchanged. */
export class LogGapError extends HoldfastError {
  readonly code = 'HOLDFAST_LOG_GAP'
  readonly reason = 'invalid'
  readonly index: number
  readonly nextIndex: number

  constructor(context: { index: number; nextIndex: number }) {
    super(
      `Cannot write entries at index ${context.index}: the next index is ${context.nextIndex}, so this would leave a gap. ` +
        'Write the missing entries first',
    )
    this.index = context.index
    this.nextIndex = context.nextIndex
  }
}

/** The log does not exist, and the caller did not ask to create it. */
export class LogNotFoundError extends HoldfastError {
  readonly code = 'HOLDFAST_LOG_NOT_FOUND'
  readonly reason = 'missing'
  readonly log: string

  constructor(log: string, message: string) {
    super(message)
    this.log = log
  }
}

/** The process that holds a store's lock. */
export interface LockOwner {
  readonly pid: number
  /** The host name. Inside a container, this is the container's host name. */
  readonly host: string
  /** The time the store was opened, in ISO 8601 format. */
  readonly since: string
  /** The PID namespace of a process in a container, as listed by `lsns -t pid` on the host. */
  readonly pidNamespace?: number
}

/** The log is already open, in this process or another. */
export class LogLockedError extends HoldfastError {
  readonly code = 'HOLDFAST_LOG_LOCKED'
  readonly reason = 'locked'
  readonly log: string
  /** The lock holder, or `undefined` if the lock file does not identify it. */
  readonly owner: LockOwner | undefined

  constructor(log: string, owner: LockOwner | undefined) {
    super(
      `Cannot open ${log}: ${formatLockOwner(owner)} has it open. Close it there, or use another directory`,
    )
    this.log = log
    this.owner = owner
  }
}

/**
 * Formats a lock holder as the subject of a sentence, for example "process 1 (in PID namespace 4026532301) on
 * host web-3, since 2026-12-17T08:00:00.000Z,".
 */
export function formatLockOwner(owner: LockOwner | undefined): string {
  if (owner === undefined) return 'another owner'
  const { pid, host, since, pidNamespace } = owner
  const container = pidNamespace === undefined ? '' : ` (in PID namespace ${pidNamespace})`
  return `process ${pid}${container} on host ${host}, since ${since},`
}

/** A store, or a part of an engine, was used after it closed. If a fatal error stopped it, that is the `cause`. */
export class ClosedError extends HoldfastError {
  readonly code = 'HOLDFAST_CLOSED'
  readonly reason: FailureReason
  /** What is closed: `store`, or the name that an engine gives to a part of its own. */
  readonly kind: string

  constructor(
    kind: string,
    name: string | number,
    options: ErrorOptions & { readonly operation?: string } = {},
  ) {
    const { operation = 'complete the call', cause } = options
    const state = cause === undefined ? 'is closed' : `has stopped: ${messageOf(cause)}`
    const advice = kind === 'store' ? '. Reopen it first' : ''
    super(`Cannot ${operation}: ${kind} ${JSON.stringify(name)} ${state}${advice}`, options)
    this.kind = kind
    this.reason = reasonOf(cause)
  }
}

/** The election fields of Raft's hard state. See `HardState` in `holdfast/raft`. */
export interface TermAndVote {
  readonly currentTerm: number
  readonly votedFor: number | string | undefined
}

/** The write would lower the term or change the vote within a term. The hard state is unchanged. */
export class HardStateRegressionError extends HoldfastError {
  readonly code = 'HOLDFAST_HARD_STATE_REGRESSION'
  readonly reason = 'invalid'
  readonly log: string
  readonly stored: TermAndVote
  readonly attempted: TermAndVote

  constructor(log: string, stored: TermAndVote, attempted: TermAndVote) {
    super(
      `Cannot save ${formatVote(attempted)} on log "${log}": ${formatVote(stored)} is stored. ` +
        'Reverting the term or vote could let the node vote twice. Resume from the stored hard state',
    )
    this.log = log
    this.stored = stored
    this.attempted = attempted
  }
}

function formatVote({ currentTerm, votedFor }: TermAndVote): string {
  return `term ${currentTerm} with ${votedFor === undefined ? 'no vote' : `a vote for ${JSON.stringify(votedFor)}`}`
}

/** The request was rejected because too many are pending. It is safe to retry after a delay. */
export class OverloadedError extends HoldfastError {
  readonly code = 'HOLDFAST_OVERLOADED'
  readonly reason = 'other'

  /** @param option The name of the limit. */
  constructor(maxPendingBytes: number, option = 'maxPendingBytes') {
    super(`Pending requests would exceed ${option} (${maxPendingBytes}). Retry after a delay`)
  }
}

/** The purge would remove entries that no snapshot or durable state covers. The log is unchanged. */
export class PurgeRefusedError extends HoldfastError {
  readonly code = 'HOLDFAST_PURGE_REFUSED'
  readonly reason = 'invalid'
  readonly log: string
  readonly index: number
  /** The highest index that can currently be purged. Under Paxos, both indexes are values of `upTo`. */
  readonly coveredIndex: number

  constructor(log: string, index: number, coveredIndex: number, message?: string) {
    super(
      message ??
        `Cannot purge log "${log}" through index ${index}: snapshots and durable state only cover entries through ` +
          `${coveredIndex}. Take a snapshot first, or purge fewer entries`,
    )
    this.log = log
    this.index = index
    this.coveredIndex = coveredIndex
  }
}

/**
 * Kinds of inconsistency between a log and a state machine:
 * - `ahead`: the state machine has applied entries beyond the end of the log.
 * - `gap`: entries between the applied index and the start of the log are missing.
 * - `term`: the two disagree on the term of an entry.
 * - `cluster`: the log belongs to another cluster, or the state or a snapshot belongs to another log.
 */
export type ReplicaMismatch = 'ahead' | 'gap' | 'term' | 'cluster'

/** A log and a state machine belong to different nodes, or one has lost data. Both are unchanged. */
export class ReplicaMismatchError extends HoldfastError {
  readonly code = 'HOLDFAST_REPLICA_MISMATCH'
  readonly reason = 'invalid'
  readonly kind: ReplicaMismatch
  readonly log: string
  /** The index of the mismatch, or `undefined` if `kind` is `cluster`. */
  readonly index: number | undefined

  constructor(
    kind: ReplicaMismatch,
    log: string,
    index: number | undefined,
    detail: string,
    options?: ErrorOptions,
  ) {
    super(`Cannot use log "${log}" with this state: ${detail}`, options)
    this.kind = kind
    this.log = log
    this.index = index
  }
}

/** The store is of another kind, or belongs to another node, cluster, protocol or log. It was not modified. */
export class IdentityMismatchError extends HoldfastError {
  readonly code = 'HOLDFAST_IDENTITY_MISMATCH'
  readonly reason = 'invalid'

  constructor(subject: string, detail: string) {
    super(`Cannot use ${subject}: ${detail}`)
  }
}

/** The reason a snapshot operation failed. */
export type SnapshotErrorKind = 'corrupt' | 'incomplete' | 'notFound' | 'mismatch' | 'closed'

const snapshotReasons: Readonly<Record<SnapshotErrorKind, FailureReason>> = {
  corrupt: 'corrupt',
  incomplete: 'corrupt',
  notFound: 'other',
  mismatch: 'invalid',
  closed: 'other',
}

/** A snapshot is unusable, or an operation on it is not allowed. `kind` identifies the case. */
export class SnapshotError extends HoldfastError {
  readonly code = 'HOLDFAST_SNAPSHOT'
  readonly reason: FailureReason
  /** The snapshot ID, if known. */
  readonly snapshot: string | undefined
  readonly kind: SnapshotErrorKind

  constructor(
    context: { readonly snapshot: string | undefined; readonly kind: SnapshotErrorKind },
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options)
    this.reason = snapshotReasons[context.kind]
    this.snapshot = context.snapshot
    this.kind = context.kind
  }
}

/** The requested feature needs a dependency or a system call that is unavailable to this process. */
export class FeatureDisabledError extends HoldfastError {
  readonly code = 'HOLDFAST_FEATURE_DISABLED'
  readonly reason = 'other'
  readonly feature: string

  constructor(feature: string, message: string, options?: ErrorOptions) {
    super(message, options)
    this.feature = feature
  }
}

/**
 * A write failed. If `inDoubt` is false, the write had no effect and the store remains usable. Otherwise
 * every later call throws {@link PoisonedError}.
 */
export class WriteFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_WRITE_FAILED'
  readonly reason: FailureReason
  readonly log: string
  readonly operation: string
  /** True if the write may or may not be on disk. Reopen the store and read it to learn the outcome. */
  readonly inDoubt: boolean

  constructor(context: {
    log: string
    operation: string
    reason: FailureReason
    inDoubt: boolean
    cause: unknown
    /** @internal */
    remedy?: string
  }) {
    const causeMessage = messageOf(context.cause)
    const outcome = context.inDoubt
      ? 'the write may or may not be on disk, so the store is poisoned. Close and reopen it, then check its contents'
      : `this write had no effect${context.remedy ?? remedies[context.reason] ?? ' and the store remains usable'}`
    const action = context.operation === 'open' ? 'open log' : `${context.operation} on log`
    super(`Cannot ${action} "${context.log}" (${context.reason}: ${causeMessage}): ${outcome}`, {
      cause: context.cause,
    })
    this.reason = context.reason
    this.log = context.log
    this.operation = context.operation
    this.inDoubt = context.inDoubt
  }
}

const remedies: Partial<Record<FailureReason, string>> = {
  no_space: '. Free disk space or inodes, or raise the limit, then retry',
  no_descriptors: '. Close other files or raise the limit on open files, then retry',
  map_full: '. Raise the address space limit, then retry',
  read_only: '. Make the directory writable, or run as its owner, then reopen the store',
}

/**
 * The operating system failed a read. The store is unchanged and remains usable. Unlike
 * {@link CorruptionError}, this does not prove that the data is lost.
 */
export class ReadFailedError extends HoldfastError {
  readonly code = 'HOLDFAST_READ_FAILED'
  readonly reason: FailureReason
  readonly log: string

  constructor(context: { log: string; reason: FailureReason; cause: unknown }) {
    super(
      `Cannot read from log "${context.log}" (${context.reason}: ${messageOf(context.cause)}). ` +
        'Fix the cause and retry. If the error persists, check the disk and run "holdfast verify"',
      { cause: context.cause },
    )
    this.reason = context.reason
    this.log = context.log
  }
}

/** An earlier write failed and may or may not be on disk. Every call fails until the store is reopened. */
export class PoisonedError extends HoldfastError {
  readonly code = 'HOLDFAST_POISONED'
  readonly reason = 'poisoned'
  readonly log: string

  constructor(log: string, operation: string, cause: unknown)
  /** @internal */
  constructor(log: string, operation: string, cause: unknown, advice?: string)
  constructor(
    log: string,
    operation: string,
    cause: unknown,
    advice = 'Close and reopen the log, then check its contents',
  ) {
    super(
      `Cannot ${operation}: log "${log}" is poisoned: an earlier write failed and may or may not be on disk. ${advice}`,
      { cause },
    )
    this.log = log
  }
}

/** The location of corrupt data. Unknown fields are omitted. */
export interface CorruptionLocation {
  /** The log name, or the directory if no log is open yet. */
  readonly log: string
  /** The index of the corrupt entry. */
  readonly index?: number | undefined
  /** The expected and actual length of the data. */
  readonly expectedBytes?: number | undefined
  readonly actualBytes?: number | undefined
  /** The file name and byte offset, for stores that consist of several files. */
  readonly file?: string | undefined
  readonly offset?: number | undefined
}

/** Stored data failed validation. Corrupt data is never returned to the caller. */
export class CorruptionError extends HoldfastError {
  readonly code = 'HOLDFAST_CORRUPTION'
  readonly reason = 'corrupt'
  readonly log: string
  readonly index: number | undefined
  readonly expectedBytes: number | undefined
  readonly actualBytes: number | undefined
  readonly file: string | undefined
  readonly offset: number | undefined
  /** The description of the corruption, without the advice in `message`. */
  readonly detail: string
  /** @internal */
  readonly advice: string

  constructor(location: CorruptionLocation, detail: string, options?: ErrorOptions)
  /** @internal */
  constructor(location: CorruptionLocation, detail: string, options?: ErrorOptions, advice?: string)
  constructor(
    location: CorruptionLocation,
    detail: string,
    options?: ErrorOptions,
    advice = 'Stop writing to it, and rebuild this node from its peers or a snapshot',
  ) {
    super(`Log "${location.log}" is corrupt: ${detail}. ${advice}`, options)
    this.detail = detail
    this.advice = advice
    this.log = location.log
    this.index = location.index
    this.expectedBytes = location.expectedBytes
    this.actualBytes = location.actualBytes
    this.file = location.file
    this.offset = location.offset
  }
}

/** The data has a format version that this version of Holdfast cannot read. */
export class FormatVersionError extends HoldfastError {
  readonly code = 'HOLDFAST_FORMAT_VERSION'
  readonly reason = 'corrupt'
  readonly log: string
  readonly found: number
  readonly supported: number

  constructor(log: string, found: number, supported: number, subject: string) {
    const advice =
      found > supported
        ? `reads up to ${supported}. Open it with the version that wrote it, or a later one`
        : `reads only ${supported}. Open it with the version that wrote it`
    super(
      `Cannot read ${subject} of log "${log}": it has format version ${found} and this version of Holdfast ${advice}`,
    )
    this.log = log
    this.found = found
    this.supported = supported
  }
}
