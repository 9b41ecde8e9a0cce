/**
 * Reports a log's events to its observer. It tracks the writes that are not durable yet, so that a failed
 * commit is reported once, with every operation that it held.
 */
import {
  type CloseEvent,
  CorruptionError,
  classifyWriteFailure,
  type DiscardedTail,
  type Durability,
  LogNotFoundError,
  type LogStats,
  markReported,
  notify,
  PoisonedError,
  ReadFailedError,
  reasonOf,
  reportFailure,
  reportOpenFailure,
  type StoreObserver,
  throughFirstHole,
  toReadError,
  type WriteEvent,
  WriteFailedError,
} from '../../base/index.ts'
import type { LogOp, WriteLabel } from './log-store.ts'
import type { PlanCounts } from './plan.ts'

export interface StartedWrite extends WriteLabel {
  readonly durability: Durability
  /** The start time, from `performance.now()`. */
  readonly startedAt: number
}

interface StagedWrite {
  readonly write: StartedWrite
  readonly counts: PlanCounts | undefined
  /** The deferred operations that the write took along. */
  readonly carried: readonly string[]
}

const none: readonly string[] = []

const operationNames: Readonly<Record<LogOp['kind'], string>> = {
  append: 'append',
  replaceSuffix: 'replace_suffix',
  trim: 'trim',
  setCompactedIndex: 'set_compacted_index',
  setMeta: 'set_metadata',
  deleteMeta: 'set_metadata',
}

/** Labels a direct call of the log with the kinds of its `ops`, which have not been validated yet. */
export function labelOf(operation: 'write' | 'defer', ops: readonly LogOp[]): WriteLabel {
  if (!Array.isArray(ops)) return { operation }
  const nameOf = (op: LogOp) =>
    Object.hasOwn(operationNames, op?.kind) ? operationNames[op.kind] : operation
  return { operation, parts: Array.from(throughFirstHole(ops), nameOf) }
}

/** Reports a failure to open or remove `log` in the container at `directory`, and returns `error`. */
export function reportNamedLogFailure(
  observer: StoreObserver | undefined,
  operation: 'open' | 'remove',
  { directory, ...context }: Pick<CloseEvent, 'log' | 'readFreeBytes'> & { readonly directory: string },
  error: unknown,
): unknown {
  // A failure that is reported under a log's name creates series in the metrics, which stay until that log is
  // reopened or removed. After these errors the log may not exist, so report them under the container.
  if (error instanceof LogNotFoundError || error instanceof PoisonedError)
    return reportFailure(observer, { log: directory, store: 'environment', operation, error })
  if (operation === 'open') return reportOpenFailure(observer, { ...context, store: 'log' }, error)
  return reportFailure(observer, { log: context.log, store: 'log', operation, error })
}

export class LogReporter {
  readonly #log: string
  readonly #observer: StoreObserver
  /** The names of the operations deferred since the last write. */
  readonly #deferred = new Set<string>()
  /** The writes that wait for a flush, oldest first, from `#oldest` on. The earlier ones have been reported. */
  readonly #staged: StagedWrite[] = []
  #oldest = 0
  #stagedCount = 0
  #isCorrupt = false

  /** @param log The log's name. */
  constructor(log: string, observer: StoreObserver) {
    this.#log = log
    this.#observer = observer
  }

  /** The number of writes staged so far. Pass it to {@link flushed} once they are durable. */
  get stagedCount(): number {
    return this.#stagedCount
  }

  /** @param startedAt The start time, from `performance.now()`. */
  opened(startedAt: number, discardedTail: DiscardedTail | undefined, stats: () => LogStats): void {
    const durationMs = performance.now() - startedAt
    notify(() => this.#observer.onOpen?.({ log: this.#log, store: 'log', durationMs, discardedTail, stats }))
  }

  /** Records a write that is visible, and reported when it is durable. */
  staged(write: StartedWrite, counts: PlanCounts | undefined): void {
    this.#staged.push({ write, counts, carried: this.#takeDeferred() })
    this.#stagedCount += 1
  }

  /** Reports the first `count` staged writes as durable. */
  flushed(count: number): void {
    const staged = this.#staged
    const end = staged.length - (this.#stagedCount - count)
    if (end <= this.#oldest) return
    const durable = staged.slice(this.#oldest, end)
    // Each write reports itself, so moving all later ones each time would take quadratic time.
    if (2 * end < staged.length) this.#oldest = end
    else {
      staged.splice(0, end)
      this.#oldest = 0
    }
    for (const { write, counts } of durable) this.#written(write, counts)
  }

  deferred(write: StartedWrite, counts: PlanCounts): void {
    for (const part of partsOf(write)) this.#deferred.add(part)
    this.#written(write, counts)
  }

  /** Reports a write that had no effect. `hasDeferred` tells whether deferred operations are still buffered. */
  rejected(write: StartedWrite, error: unknown, hasDeferred: boolean): void {
    if (!hasDeferred) this.#takeDeferred()
    // An invalid write never reaches the backend, so it does not take the deferred operations along.
    const wasSubmitted = write.durability !== 'deferred' && error instanceof WriteFailedError
    this.#failed(write, error, [...(wasSubmitted ? this.#deferred : none), ...partsOf(write)])
  }

  /** Reports the loss of every write that is not durable. Later calls find none, and so report nothing. */
  poisoned(write: StartedWrite, error: unknown): void {
    const lost = this.#takeStaged()
    const held = lost.flatMap(({ write, carried }) => [...carried, ...partsOf(write)])
    held.push(...this.#takeDeferred())
    const wasRefused = error instanceof PoisonedError
    if (!wasRefused) held.push(...partsOf(write))
    if (held.length === 0) {
      markReported(this.#observer, error)
      return
    }
    const startedAt = lost[0]?.write.startedAt ?? write.startedAt
    this.#failed({ ...write, startedAt }, wasRefused ? this.#causeOf(error, write) : error, held)
  }

  /** Runs `read`, and reports corruption and I/O errors before rethrowing them. */
  read<T>(read: () => T): T {
    try {
      return read()
    } catch (cause) {
      // Include system errors, because a failed read is often the first sign of a failing disk.
      const error = toReadError(this.#log, cause)
      this.#isCorrupt ||= error instanceof CorruptionError
      if (error instanceof CorruptionError || error instanceof ReadFailedError)
        reportFailure(this.#observer, { log: this.#log, store: 'log', operation: 'read', error })
      throw error
    }
  }

  /** A log that is closed after a corrupt read is out of service too, although it was not poisoned. */
  ended(isPoisoned: boolean, readFreeBytes: CloseEvent['readFreeBytes']): void {
    const hasFailed = isPoisoned || this.#isCorrupt
    this.#takeStaged()
    this.#takeDeferred()
    notify(() => this.#observer.onClose?.({ log: this.#log, store: 'log', hasFailed, readFreeBytes }))
  }

  #takeStaged(): StagedWrite[] {
    const waiting = this.#staged.splice(0).slice(this.#oldest)
    this.#oldest = 0
    return waiting
  }

  #takeDeferred(): readonly string[] {
    if (this.#deferred.size === 0) return none
    const names = [...this.#deferred]
    this.#deferred.clear()
    return names
  }

  /** Skips no-op writes, for which `counts` is `undefined`. */
  #written(write: StartedWrite, counts: PlanCounts | undefined): void {
    if (counts === undefined || this.#observer.onOperation === undefined) return
    // List the fields explicitly, because in V8 two spreads cost more than the rest of a small write.
    const event: WriteEvent = {
      log: this.#log,
      kind: 'write',
      operation: write.operation,
      durability: write.durability,
      durationMs: performance.now() - write.startedAt,
      appendedEntries: counts.appendedEntries,
      appendedBytes: counts.appendedBytes,
      truncatedEntries: counts.truncatedEntries,
      trimmedEntries: counts.trimmedEntries,
    }
    notify(() => this.#observer.onOperation?.(event))
  }

  #failed(write: StartedWrite, error: unknown, held: readonly string[]): void {
    reportFailure(this.#observer, {
      log: this.#log,
      store: 'log',
      operation: write.operation,
      batch: held.length === 0 ? [write.operation] : [...new Set(held)],
      durationMs: write.durability !== 'deferred' ? performance.now() - write.startedAt : undefined,
      error,
    })
  }

  /**
   * Builds the error for the failed flush that poisoned the log. It is needed when another call is refused
   * with `PoisonedError` before the call that waits for the flush has reported the failure.
   */
  #causeOf({ cause }: PoisonedError, { operation }: StartedWrite): WriteFailedError {
    const reason = classifyWriteFailure(cause)?.reason ?? reasonOf(cause)
    return new WriteFailedError({ log: this.#log, operation, reason, inDoubt: true, cause })
  }
}

function partsOf({ operation, parts }: StartedWrite): readonly string[] {
  return parts ?? [operation]
}
