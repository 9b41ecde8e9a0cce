/** Reports a log's events to its observer. */
import {
  CorruptionError,
  notify,
  type OpenEvent,
  ReadFailedError,
  reasonOf,
  type StoreObserver,
  toReadError,
  type WriteClass,
  type WriteEvent,
} from '../base/index.ts'
import type { PlanCounts } from './plan.ts'

export interface StartedWrite {
  readonly operation: string
  readonly class: WriteClass
  /** The start time, from `performance.now()`. */
  readonly startedAt: number
}

export class LogReporter {
  readonly #log: string
  readonly #observer: StoreObserver

  /** @param log The log's name. */
  constructor(log: string, observer: StoreObserver) {
    this.#log = log
    this.#observer = observer
  }

  /** @param startedAt The start time, from `performance.now()`. */
  opened(
    startedAt: number,
    found: Pick<OpenEvent, 'firstIndex' | 'nextIndex' | 'compactedIndex' | 'stats' | 'discardedTail'>,
  ): void {
    const durationMs = performance.now() - startedAt
    notify(() => this.#observer.onOpen?.({ log: this.#log, durationMs, ...found }))
  }

  writeStarted(operation: string): void {
    if (this.#observer.onCommitStart !== undefined)
      notify(() => this.#observer.onCommitStart?.({ log: this.#log, operation }))
  }

  /** Reports a completed write. Skips no-op writes, for which `counts` is `undefined`. */
  written(write: StartedWrite, counts: PlanCounts | undefined): void {
    if (counts === undefined || this.#observer.onWrite === undefined) return
    const { log, operation, class: writeClass, durationMs } = this.#baseEvent(write)
    const { appendedEntries, appendedBytes, truncatedEntries, trimmedEntries } = counts
    // List the fields explicitly, because in V8 two spreads cost more than the rest of a small write.
    const event: WriteEvent = {
      log,
      operation,
      class: writeClass,
      durationMs,
      appendedEntries,
      appendedBytes,
      truncatedEntries,
      trimmedEntries,
    }
    notify(() => this.#observer.onWrite?.(event))
  }

  writeFailed(write: StartedWrite, error: unknown): void {
    const reason = reasonOf(error)
    notify(() => this.#observer.onWriteFailure?.({ ...this.#baseEvent(write), reason, error }))
  }

  #baseEvent({ operation, class: writeClass, startedAt }: StartedWrite): Omit<WriteEvent, keyof PlanCounts> {
    return { log: this.#log, operation, class: writeClass, durationMs: performance.now() - startedAt }
  }

  /** Runs `read`, and reports corruption and I/O errors before rethrowing them. */
  read<T>(read: () => T): T {
    try {
      return read()
    } catch (cause) {
      // Include system errors, because a failed read is often the first sign of a failing disk.
      const error = toReadError(this.#log, cause)
      if (error instanceof CorruptionError || error instanceof ReadFailedError)
        notify(() => this.#observer.onReadFailure?.({ log: this.#log, error }))
      throw error
    }
  }

  ended(hasFailed: boolean): void {
    notify(() => this.#observer.onClose?.({ log: this.#log, hasFailed }))
  }
}
