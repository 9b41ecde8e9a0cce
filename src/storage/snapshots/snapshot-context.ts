/** The name, failpoints and observer shared by a snapshot store and its streams. */
import { FailpointError, type FailpointRegistry } from '../../../failpoints/index.ts'
import {
  hitNeverInDoubt,
  holdAtSite,
  InjectedFailure,
  notify,
  ReadFailedError,
  reportFailure,
  type StoreObserver,
  toRecoverableError,
} from '../../base/index.ts'
import { isUnusableSnapshotError, unusableSnapshotError } from './snapshot-errors.ts'

export class SnapshotContext {
  /** Store name used in errors and events. */
  readonly name: string
  readonly #failpoints: FailpointRegistry | undefined
  readonly #observer: StoreObserver

  constructor(name: string, failpoints: FailpointRegistry | undefined, observer: StoreObserver) {
    this.name = name
    this.#failpoints = failpoints
    this.#observer = observer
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
      const injected = this.#failpoints?.hit(site)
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
  checkWrite(check: () => void): void {
    try {
      check()
    } catch (error) {
      this.reportFailure(error)
      throw error
    }
  }

  /** Reports a failure. If `error` shows that stored data is unreadable, the operation is `read`. */
  reportFailure(error: unknown, otherwise: 'snapshot' | 'clean_up' = 'snapshot'): void {
    const operation = isUnusableSnapshotError(error) || error instanceof ReadFailedError ? 'read' : otherwise
    reportFailure(this.#observer, { log: this.name, store: 'snapshots', operation, error })
  }
}
