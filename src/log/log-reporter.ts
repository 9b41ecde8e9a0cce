/** What the observer of one log is told. */
import {
  asCleanRefusal,
  CorruptionError,
  notify,
  type OpenEvent,
  reasonOf,
  type StoreObserver,
  type WriteClass,
  type WriteEvent,
  WriteFailedError,
} from '../base/index.ts'
import type { PlanCounts } from './plan.ts'

export interface StartedWrite {
  readonly operation: string
  readonly class: WriteClass
  /** By the process's clock. */
  readonly startedAt: number
}

export class LogReporter {
  readonly #log: string
  readonly #observer: StoreObserver

  /** `log` is its name. */
  constructor(log: string, observer: StoreObserver) {
    this.#log = log
    this.#observer = observer
  }

  /** `startedAt` is by the process's clock. */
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

  /** `counts` are `undefined` when there was nothing to write: that is not told. */
  written(write: StartedWrite, counts: PlanCounts | undefined): void {
    if (counts === undefined || this.#observer.onWrite === undefined) return
    const { log, operation, class: writeClass, durationMs } = this.#eventOf(write)
    const { appendedEntries, appendedBytes, truncatedEntries, trimmedEntries } = counts
    // Not spread from the two: V8 would take longer for that than for all the rest of a small write.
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
    notify(() => this.#observer.onWriteFailure?.({ ...this.#eventOf(write), reason, error }))
  }

  #eventOf({ operation, class: writeClass, startedAt }: StartedWrite): Omit<WriteEvent, keyof PlanCounts> {
    return { log: this.#log, operation, class: writeClass, durationMs: performance.now() - startedAt }
  }

  /** What `read` returns; corruption that it meets is told. */
  read<T>(read: () => T): T {
    try {
      return read()
    } catch (cause) {
      // Also what the system refuses: a disk that dies is often noticed here first.
      const error = asCleanRefusal({ log: this.#log, operation: 'read' }, cause)
      if (error instanceof CorruptionError || error instanceof WriteFailedError)
        notify(() => this.#observer.onReadFailure?.({ log: this.#log, error }))
      throw error
    }
  }

  ended(hasFailed: boolean): void {
    notify(() => this.#observer.onClose?.({ log: this.#log, hasFailed }))
  }
}
