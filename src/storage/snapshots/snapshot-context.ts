/** What a snapshot store shares with its streams: its name, failpoints and observer, and the ID of its log. */
import { FailpointError, type FailpointRegistry } from '../../../failpoints/index.ts'
import {
  hitNeverInDoubt,
  holdAtSite,
  InjectedFailure,
  notify,
  ReadFailedError,
  reportFailure,
  resolveFailpoints,
  type StoreObserver,
  silentObserver,
  toRecoverableError,
} from '../../base/index.ts'
import { isUnusableSnapshotError, unusableSnapshotError } from './snapshot-errors.ts'

/** What a store takes from its options, or else from its log. */
export interface Instruments {
  readonly name?: string | undefined
  readonly failpoints?: FailpointRegistry | undefined
  readonly observer?: StoreObserver | undefined
}

export class SnapshotContext {
  readonly #own: Instruments
  readonly #defaultName: string
  #log: (Instruments & { readonly id: string }) | undefined
  #failpoints: FailpointRegistry
  /**
   * Once set, no failure is reported. Work that a close has ended has not failed. And if the log has been
   * removed since, a report would create its series in the metrics again.
   */
  isClosed = false

  constructor({ name, failpoints, observer }: Instruments, defaultName: string) {
    this.#own = { name, failpoints, observer }
    this.#defaultName = defaultName
    this.#failpoints = resolveFailpoints(failpoints)
  }

  /** Store name used in errors and events. */
  get name(): string {
    return this.#own.name ?? this.#log?.name ?? this.#defaultName
  }

  /** The ID of the attached log, if any. */
  get logId(): string | undefined {
    return this.#log?.id
  }

  get #observer(): StoreObserver {
    if (this.isClosed) return silentObserver
    return this.#own.observer ?? this.#log?.observer ?? silentObserver
  }

  attachLog(log: Instruments & { readonly id: string }): void {
    this.#log = log
    this.#failpoints = resolveFailpoints(this.#own.failpoints ?? log.failpoints)
  }

  /** @throws {WriteFailedError} If the failpoint triggers. */
  hitNeverInDoubt(site: string, operation: string): void {
    hitNeverInDoubt(this.#failpoints, site, { log: this.name, operation })
  }

  /** See {@link holdAtSite}. */
  holdAt(site: string, closing: AbortSignal): Promise<undefined> | undefined {
    return holdAtSite(this.#failpoints, site, closing)
  }

  /** @throws {SnapshotError} With kind `corrupt` if the failpoint triggers. */
  hitReadFailpoint(site: string, id: string): void {
    let cause: unknown
    try {
      const injected = this.#failpoints.hit(site)
      if (injected === undefined) return
      cause = new InjectedFailure(site, injected)
    } catch (error) {
      if (!(error instanceof FailpointError)) throw error
      cause = error
    }
    throw unusableSnapshotError(id, 'corrupt', `a fault was injected at ${site}`, cause)
  }

  /**
   * Converts a write error to the error reported to the caller. It is never in doubt, because a staged
   * snapshot is invisible and a failed publication is rolled back.
   */
  asWriteFailure(operation: string, error: unknown): unknown {
    return toRecoverableError({ log: this.name, operation }, error)
  }

  /** Reports a durable snapshot of `bytes` bytes. `startedAt` is a `performance.now()` timestamp. */
  reportWritten(startedAt: number, bytes: number): void {
    const durationMs = performance.now() - startedAt
    notify(() => this.#observer.onOperation?.({ log: this.name, kind: 'snapshot', bytes, durationMs }))
  }

  /** Runs the checks that precede a write, and reports their refusal as a log reports that of an invalid write. */
  checkWrite<T>(check: () => T): T {
    try {
      return check()
    } catch (error) {
      this.reportFailure(error)
      throw error
    }
  }

  /**
   * Reports a failure. By default, the operation is `read` if `error` shows that stored data is unreadable.
   */
  reportFailure(error: unknown, operation: 'snapshot' | 'read' | 'clean_up' = operationOf(error)): void {
    reportFailure(this.#observer, { log: this.name, store: 'snapshots', operation, error })
  }
}

function operationOf(error: unknown): 'read' | 'snapshot' {
  return isUnusableSnapshotError(error) || error instanceof ReadFailedError ? 'read' : 'snapshot'
}
