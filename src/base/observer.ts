/**
 * Events that stores report. Metrics are built on {@link StoreObserver}, so that stores do not depend on a
 * metrics library.
 */
import { hostname } from 'node:os'
import { isThenable } from './arguments.ts'
import {
  ClosedError,
  type FailureReason,
  LogLockedError,
  messageOf,
  PoisonedError,
  reasonOf,
} from './errors.ts'
import { toRecoverableError } from './write-failure.ts'

/**
 * When a write to a log becomes durable. It is always visible on return.
 * - `blocking`: before the call returns, as with `writeSync`.
 * - `background`: with the next flush, as with `stage` and `write`.
 * - `deferred`: with the next write or flush, as with `defer`. Until then it is only in memory.
 */
export type Durability = 'blocking' | 'background' | 'deferred'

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
  /** The size of the data files. All logs in a shared journal or an LMDB environment share them. */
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

/** Current statistics of a key-value state machine. */
export interface StateStats {
  readonly appliedIndex: number
  /** The last applied index that would survive a power failure. */
  readonly durableIndex: number
  /** The number of stored keys, including expired keys that have not been removed yet. */
  readonly keys: number
  /** The number of stored keys with a TTL. */
  readonly expiringKeys: number
  /** The total size of the stored keys and their values. */
  readonly usedBytes: number
  /** The limit on the size of the unexpired keys and their values, or 0 if there is none. */
  readonly quotaBytes: number
  /** The total size of the state machine's files. */
  readonly sizeBytes: number
  /** The space that is available on their file system, if known. */
  readonly filesystemAvailBytes?: number | undefined
  readonly hasFailed: boolean
}

/** The kinds of store that report when they open and close. An `environment` holds logs: it is LMDB or a shared journal. */
export type StoreKind = 'log' | 'environment' | 'state'

/** A store or a component of an engine that has opened, and a function that reads its statistics. */
export interface Opened<Store extends string, Stats> {
  /** The name of the store. A component has the name of its log. */
  readonly log: string
  readonly store: Store
  /** Returns current statistics. Valid until the store is closed. */
  readonly stats: () => Stats
}

/** What the recovery of a store took and found. */
export interface Recovered {
  /** The time taken to open the store, including recovery. */
  readonly durationMs: number
  readonly discardedTail?: DiscardedTail | undefined
}

/** A store has been opened and recovered. */
export type OpenEvent =
  | (Opened<'log', LogStats> & Recovered)
  | (Opened<'environment', Pick<LogStats, 'isPoisoned' | 'sizeBytes' | 'filesystemAvailBytes'>> &
      Pick<Recovered, 'discardedTail'>)
  | (Opened<'state', StateStats> & Recovered)

/** A store has been closed, including by `abort()`, or has failed to open. */
export interface CloseEvent {
  readonly log: string
  /** A {@link StoreKind}, or the name of an engine's component. */
  readonly store: string
  /** Whether an error made the store unusable. */
  readonly hasFailed: boolean
  /** True if the store failed to open, so that no `onOpen` preceded this event. */
  readonly wasOpening?: boolean
  /** Returns the space that is now available on the log's file system, if known. Stays valid after the event. */
  readonly readFreeBytes?: (() => number | undefined) | undefined
}

/** A log has been deleted for good. */
export interface RemoveEvent {
  readonly log: string
}

/** An operation that has succeeded. */
export interface Completed<Kind extends string> {
  readonly log: string
  readonly kind: Kind
  /** The time from the call until the operation completed. */
  readonly durationMs: number
}

/** A write to a log that changed it. */
export interface WriteEvent extends Completed<'write'> {
  /** The operation name, such as `append_entry` or `set_promise`. */
  readonly operation: string
  /** A `deferred` write is reported when it is visible, and any other when it is durable. */
  readonly durability: Durability
  readonly appendedEntries: number
  readonly appendedBytes: number
  /**
   * The number of indexes removed from the end (truncated) and from the start (trimmed) of the log, including
   * any gap left by compacting past the last entry.
   */
  readonly truncatedEntries: number
  readonly trimmedEntries: number
}

/**
 * An operation has completed. Besides `write`, the kinds are:
 * - `snapshot`: a local or received snapshot of `bytes` bytes became durable.
 * - `checkpoint`: the key-value store wrote a checkpoint file of `bytes` bytes.
 */
export type OperationEvent = WriteEvent | (Completed<'snapshot' | 'checkpoint'> & { readonly bytes: number })

/** An operation has failed. */
export interface FailureEvent {
  readonly log: string
  /** What detected the failure: a {@link StoreKind}, `snapshots`, or the name of an engine's component. */
  readonly store: string
  /** The operation that failed, such as `open`, `read` or `set_promise`. See `docs/appendix/metrics.md`. */
  readonly operation: string
  /**
   * The distinct operations that a failed write to a log held, including deferred ones. If present, metrics
   * count the failure under each of them instead of `operation`.
   */
  readonly batch?: readonly string[] | undefined
  /** For a failed commit, how long the oldest write in it had waited. */
  readonly durationMs?: number | undefined
  readonly reason: FailureReason
  readonly error: unknown
}

/**
 * Receives events from stores. Every method is optional, and is called synchronously after the store has
 * updated its state. An error thrown by an observer is emitted as a process warning and never fails the write.
 *
 * An engine may report its own components and operations to the same observer. See `docs/extending.md`.
 *
 * @typeParam EngineOpen The {@link Opened} events of the engine's components.
 * @typeParam EngineOperation The {@link Completed} events of its operations.
 */
export interface StoreObserver<EngineOpen = never, EngineOperation = never> {
  /** Called after a store has been opened and recovered. */
  onOpen?(event: OpenEvent | EngineOpen): void
  /** Called when a store closes, stops on an error, or fails to open. */
  onClose?(event: CloseEvent): void
  /** Called after an operation has completed. */
  onOperation?(event: OperationEvent | EngineOperation): void
  /**
   * Called once per failure, by the lowest store that detects it. Not called if the caller aborts, or if a
   * call is refused because the store is closed or already poisoned. Also called for the work that a store does in
   * the background, such as `allocate`, `clean_up` and `record_durable_end`, even if no call fails.
   */
  onFailure?(event: FailureEvent): void
  /** Called after `removeSharedLog` or `removeLmdbLog` has deleted a log. */
  onRemove?(event: RemoveEvent): void
}

/** The default observer, which ignores all events. */
export const silentObserver: StoreObserver = Object.freeze({})

/** For each observer, the errors that it knows of, and the store and operation that reported each. */
const reportedErrors = new WeakMap<StoreObserver, WeakMap<object, string>>()

/**
 * Notifies `observer` of a failure, unless the error or one of its causes is already known to it. Every layer
 * may therefore report whatever it catches. Returns the error so that the caller can throw it. Never throws.
 */
export function reportFailure(
  observer: StoreObserver | undefined,
  failure: Omit<FailureEvent, 'reason'>,
): unknown {
  const { log, store, operation, error } = failure
  if (observer?.onFailure === undefined || isStoreClosed(error)) return error
  notify(() => {
    const origin = `${log} ${store} ${operation}`
    if (isConsequence(error, origin, reportedErrors.get(observer))) return
    markReported(observer, error, origin)
    return observer.onFailure?.({ ...failure, reason: reasonOf(error) })
  })
  return error
}

/**
 * The work of a store for which no caller waits:
 * - `allocate`: creating a file before a commit needs it.
 * - `background_write`: an asynchronous write whose commits a blocking one has already made durable.
 * - `clean_up`: sealing, recycling or deleting a file that is full or obsolete.
 * - `record_durable_end`: noting in the lock file how much of the store is durable.
 * - `rewrite`: copying the live entries out of an old segment of a shared journal.
 */
export const backgroundOperations = [
  'allocate',
  'background_write',
  'clean_up',
  'record_durable_end',
  'rewrite',
] as const

export type BackgroundOperation = (typeof backgroundOperations)[number]

export type BackgroundReporter = (operation: BackgroundOperation, cause: unknown) => void

/** Returns a function that tells `observer` of an error that no caller will see. */
export function backgroundReporter(
  observer: StoreObserver | undefined,
  { log, store }: Pick<FailureEvent, 'log' | 'store'>,
): BackgroundReporter {
  return (operation, cause) => {
    const error = toRecoverableError({ log, operation }, cause)
    // Report in a microtask, because the observer may call the store, which is in the middle of an operation.
    void Promise.resolve().then(() => reportFailure(observer, { log, store, operation, error }))
  }
}

/**
 * Returns whether `error` comes from using a closed store, which is not reported as a failure. A
 * `ClosedError` from a component of an engine is reported, because a failure may have stopped the component.
 */
function isStoreClosed(error: unknown): boolean {
  return error instanceof ClosedError && error.kind === 'store'
}

/** Keeps higher layers from reporting `error`, because it describes a failure that has been reported. */
export function markReported(observer: StoreObserver, error: unknown, origin = ''): void {
  if (typeof error !== 'object' || error === null) return
  const known = reportedErrors.get(observer) ?? new WeakMap()
  reportedErrors.set(observer, known.set(error, origin))
}

function isConsequence(error: unknown, origin: string, known: WeakMap<object, string> | undefined): boolean {
  // Iteration visits the causes as they are added, and the set ends a cyclic chain.
  const chain = new Set([error])
  for (const link of chain) {
    if (typeof link !== 'object' || link === null) break
    // The same origin means a new failure: application code may throw one error object repeatedly.
    if (link instanceof PoisonedError || (known?.get(link) ?? origin) !== origin) return true
    if ('cause' in link) chain.add(link.cause)
  }
  return false
}

/** Notifies `observer` that a store failed to open. Returns `error` so that the caller can throw it. */
export function reportOpenFailure(
  observer: StoreObserver | undefined,
  context: Pick<CloseEvent, 'log' | 'store' | 'readFreeBytes'>,
  error: unknown,
): unknown {
  if (isStoreClosed(error)) return error
  reportFailure(observer, { log: context.log, store: context.store, operation: 'open', error })
  // If this process is the owner, the store is in service, and no later open would clear its failed state.
  const owner = error instanceof LogLockedError ? error.owner : undefined
  if (owner?.pid === process.pid && owner.host === hostname()) return error
  notify(() => observer?.onClose?.({ ...context, hasFailed: true, wasOpening: true }))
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
