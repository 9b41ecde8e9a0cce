/** What the parts of one store share: its name, what can be made to fail, and who is told. */
import { FailpointError, type FailpointRegistry } from '../../failpoints/index.ts'
import type { SnapshotSite } from '../base/index.ts'
import {
  asCleanRefusal,
  failIfAsked,
  InjectedFailure,
  notify,
  reasonOf,
  type SnapshotOperation,
  type StoreObserver,
} from '../base/index.ts'
import { saysUnusable, snapshotDefect } from './snapshot-defects.ts'

/** An operation on one snapshot; it began at `startedAt`, by the process's clock. */
export interface ReportedOperation {
  readonly operation: SnapshotOperation
  /** `undefined` when it did not come to an id. */
  readonly snapshot: string | undefined
  readonly startedAt: number
}

export class SnapshotContext {
  /** In errors and events. */
  readonly name: string
  readonly #failpoints: FailpointRegistry | undefined
  readonly #observer: StoreObserver

  constructor(name: string, failpoints: FailpointRegistry | undefined, observer: StoreObserver) {
    this.name = name
    this.#failpoints = failpoints
    this.#observer = observer
  }

  /** @throws {WriteFailedError} the site is armed to fail */
  failIfAsked(site: SnapshotSite, operation: string): void {
    failIfAsked(this.#failpoints, site, { log: this.name, operation })
  }

  /** @throws {SnapshotError} the site is armed to fail */
  damageIfAsked(site: SnapshotSite, id: string): void {
    let cause: unknown
    try {
      const asked = this.#failpoints?.hit(site)
      if (asked === undefined) return
      cause = new InjectedFailure(site, asked)
    } catch (error) {
      if (!(error instanceof FailpointError)) throw error
      cause = error
    }
    throw snapshotDefect(id, 'corrupt', `a fault was injected at ${site}`, cause)
  }

  /**
   * `error`, thrown while writing, as what the caller is to see. It is never in doubt, whatever failed: what is not published is not
   * there for anyone, and what could not be kept published was taken back.
   */
  asWriteFailure(operation: string, error: unknown): unknown {
    return asCleanRefusal({ log: this.name, operation }, error)
  }

  /** It succeeded, on data of `bytes`. */
  reportDone({ operation, snapshot = '', startedAt }: ReportedOperation, bytes: number): void {
    const event = { log: this.name, operation, snapshot, bytes, durationMs: performance.now() - startedAt }
    notify(() => this.#observer.onSnapshot?.(event))
  }

  /** It failed; and the disk has lost something, if that is what `error` says. */
  reportFailure({ operation, snapshot, startedAt }: ReportedOperation, error: unknown): void {
    const { name: log } = this
    if (saysUnusable(error)) notify(() => this.#observer.onReadFailure?.({ log, error }))
    const durationMs = performance.now() - startedAt
    const event = { log, operation, snapshot, reason: reasonOf(error), durationMs, error }
    notify(() => this.#observer.onSnapshotFailure?.(event))
  }
}
