/** The name, failpoints and observer shared by a snapshot store and its streams. */
import { FailpointError, type FailpointRegistry } from '../../failpoints/index.ts'
import type { SnapshotSite } from '../base/index.ts'
import {
  hitFailpoint,
  InjectedFailure,
  notify,
  reasonOf,
  type SnapshotOperation,
  type StoreObserver,
  toRecoverableError,
} from '../base/index.ts'
import { isUnusableSnapshotError, unusableSnapshotError } from './snapshot-errors.ts'

/** A snapshot operation to report to the observer. `startedAt` is a `performance.now()` timestamp. */
export interface ReportedOperation {
  readonly operation: SnapshotOperation
  /** Snapshot ID, or `undefined` if the operation failed before the snapshot was created. */
  readonly snapshot: string | undefined
  readonly startedAt: number
}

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
  hitFailpoint(site: SnapshotSite, operation: string): void {
    hitFailpoint(this.#failpoints, site, { log: this.name, operation })
  }

  /** @throws {SnapshotError} With kind `corrupt` if the failpoint triggers. */
  hitReadFailpoint(site: SnapshotSite, id: string): void {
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

  /** Reports a successful operation on a snapshot with `bytes` bytes of data. */
  reportDone({ operation, snapshot = '', startedAt }: ReportedOperation, bytes: number): void {
    const event = { log: this.name, operation, snapshot, bytes, durationMs: performance.now() - startedAt }
    notify(() => this.#observer.onSnapshot?.(event))
  }

  /**
   * Reports a failed operation. Also reports a read failure if `error` shows that the snapshot is unusable.
   */
  reportFailure({ operation, snapshot, startedAt }: ReportedOperation, error: unknown): void {
    const { name: log } = this
    if (isUnusableSnapshotError(error)) notify(() => this.#observer.onReadFailure?.({ log, error }))
    const durationMs = performance.now() - startedAt
    const event = { log, operation, snapshot, reason: reasonOf(error), durationMs, error }
    notify(() => this.#observer.onSnapshotFailure?.(event))
  }
}
