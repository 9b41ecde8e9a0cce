/**
 * Reports a log's events to its observer. It tracks the writes that are not durable yet, so that a failed
 * commit is reported once, with every operation that it held.
 */
import {
  CorruptionError,
  classifyWriteFailure,
  type DiscardedTail,
  type LogStats,
  markReported,
  notify,
  PoisonedError,
  ReadFailedError,
  reasonOf,
  reportFailure,
  type StoreObserver,
  toReadError,
  type WriteClass,
  type WriteEvent,
  WriteFailedError,
} from '../base/index.ts'
import type { PlanCounts } from './plan.ts'

export interface StartedWrite {
  readonly operation: string
  /** The operations that the write consists of. Default: `operation`. Empty if it only flushes. */
  readonly parts: readonly string[] | undefined
  readonly class: WriteClass
  /** The start time, from `performance.now()`. */
  readonly startedAt: number
}

interface AppliedWrite {
  readonly write: StartedWrite
  readonly counts: PlanCounts | undefined
  /** The deferred operations that the write took along. */
  readonly carried: readonly string[]
}

const none: readonly string[] = []

export class LogReporter {
  readonly #log: string
  readonly #observer: StoreObserver
  /** The names of the operations deferred since the last write. */
  readonly #deferred = new Set<string>()
  /** The writes that wait for a flush, oldest first. */
  readonly #applied: AppliedWrite[] = []
  #appliedCount = 0
  #isCorrupt = false

  /** @param log The log's name. */
  constructor(log: string, observer: StoreObserver) {
    this.#log = log
    this.#observer = observer
  }

  /** The number of writes applied so far. Pass it to {@link flushed} once they are durable. */
  get appliedCount(): number {
    return this.#appliedCount
  }

  /** @param startedAt The start time, from `performance.now()`. */
  opened(startedAt: number, discardedTail: DiscardedTail | undefined, stats: () => LogStats): void {
    const durationMs = performance.now() - startedAt
    notify(() => this.#observer.onOpen?.({ log: this.#log, store: 'log', durationMs, discardedTail, stats }))
  }

  /** Records a write that is visible, and reported when it is durable. */
  applied(write: StartedWrite, counts: PlanCounts | undefined): void {
    this.#applied.push({ write, counts, carried: this.#takeDeferred() })
    this.#appliedCount += 1
  }

  /** Reports the first `count` applied writes as durable. */
  flushed(count: number = this.#appliedCount): void {
    const remaining = this.#applied.length - (this.#appliedCount - count)
    if (remaining <= 0) return
    for (const { write, counts } of this.#applied.splice(0, remaining)) this.#written(write, counts)
  }

  /** Reports a write that is durable, along with all earlier ones. */
  committed(write: StartedWrite, counts: PlanCounts | undefined): void {
    this.#takeDeferred()
    this.flushed()
    this.#written(write, counts)
  }

  deferred(write: StartedWrite, counts: PlanCounts): void {
    for (const part of partsOf(write)) this.#deferred.add(part)
    this.#written(write, counts)
  }

  /** Reports a write that had no effect. `hasDeferred` tells whether deferred operations are still buffered. */
  rejected(write: StartedWrite, error: unknown, hasDeferred: boolean): void {
    if (!hasDeferred) this.#takeDeferred()
    // An invalid write never reaches the backend, so it does not take the deferred operations along.
    const wasSubmitted = write.class === 'commit' && error instanceof WriteFailedError
    this.#failed(write, error, [...(wasSubmitted ? this.#deferred : none), ...partsOf(write)])
  }

  /** Reports the loss of every write that is not durable. Later calls find none, and so report nothing. */
  poisoned(write: StartedWrite, error: unknown): void {
    const lost = this.#applied.splice(0)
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
  ended(isPoisoned: boolean): void {
    const hasFailed = isPoisoned || this.#isCorrupt
    this.#applied.length = 0
    this.#takeDeferred()
    notify(() => this.#observer.onClose?.({ log: this.#log, store: 'log', hasFailed }))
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
      class: write.class,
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
      durationMs: write.class === 'commit' ? performance.now() - write.startedAt : undefined,
      error,
    })
  }

  /** Describes a failed flush that a refused call noticed before the call that waits for the flush. */
  #causeOf({ cause }: PoisonedError, { operation }: StartedWrite): WriteFailedError {
    const reason = classifyWriteFailure(cause)?.reason ?? reasonOf(cause)
    return new WriteFailedError({ log: this.#log, operation, reason, inDoubt: true, cause })
  }
}

function partsOf({ operation, parts }: StartedWrite): readonly string[] {
  return parts ?? [operation]
}
