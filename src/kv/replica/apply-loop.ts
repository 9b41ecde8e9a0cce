/** Applies what is committed, in order, a batch at a time, until there is no more, it is paused, or something fails. */
import { setImmediate } from 'node:timers/promises'
import { HoldfastError, hitFailpoint, notify, reasonOf, WriteFailedError } from '../../base/index.ts'
import type { ApplyEntry } from '../core/check-batch.ts'
import type { ApplyReport, KeyValueStore } from '../key-value-store.ts'
import type { ReplicaSettings } from './options.ts'
import type { ReplicatedLog } from './replicated-log.ts'

/** After a clean refusal, a full disk above all, applying is tried again so often, and at each `committed`. */
const retryMs = 1000

export interface ApplyLoopParts {
  readonly log: ReplicatedLog
  readonly machine: KeyValueStore
  readonly settings: ReplicaSettings
  /** A batch was applied. */
  readonly onApplied: (entries: readonly ApplyEntry[], report: ApplyReport) => void
  /** It cannot be gone on. */
  readonly onFailed: (error: unknown) => void
}

export class ApplyLoop {
  readonly #parts: ApplyLoopParts
  #committed = 0
  #working: Promise<void> | undefined
  /** Goes false in the very step in which the loop finds that there is no more: nothing that is said after that is overheard. */
  #isWorking = false
  #isHalted = false
  #retry: NodeJS.Timeout | undefined

  constructor(parts: ApplyLoopParts) {
    this.#parts = parts
  }

  get committed(): number {
    return this.#committed
  }

  /** Everything through `index` is committed. Never goes back. */
  advance(index: number): void {
    this.#committed = Math.max(this.#committed, index)
    this.#wake()
  }

  /** Resolves when nothing is being applied, and until {@link resume} nothing is begun. */
  async halt(): Promise<void> {
    this.#isHalted = true
    clearTimeout(this.#retry)
    await this.#working
  }

  resume(): void {
    this.#isHalted = false
    this.#wake()
  }

  /** Resolves when everything that is committed by then was applied, or applying has stalled or failed. */
  async settled(): Promise<void> {
    await this.#working
  }

  #wake(): void {
    if (this.#isHalted || this.#isWorking) return
    clearTimeout(this.#retry)
    this.#isWorking = true
    this.#working = this.#work()
  }

  async #work(): Promise<void> {
    try {
      while (!this.#isHalted && this.#next <= this.#committed) {
        await this.#applyOne()
        // A batch may be applied without waiting for anything: then timers, peers and snapshots would wait for the whole backlog.
        await setImmediate()
      }
    } catch (error) {
      const isClean = error instanceof WriteFailedError && !error.inDoubt
      if (isClean) this.#stall(error)
      else this.#parts.onFailed(error)
    } finally {
      this.#isWorking = false
    }
  }

  get #next(): number {
    return this.#parts.machine.applied().index + 1
  }

  async #applyOne(): Promise<void> {
    const { log, machine, settings, onApplied } = this.#parts
    // A state that is on disk before its log would not fit it after a loss of power.
    if (log.durableIndex < this.#next) await log.flushed()
    const entries = log.entries(this.#next, Math.min(this.#committed, log.durableIndex), settings.batch)
    const at = { log: log.name, operation: 'apply' }
    hitFailpoint(settings.failpoints, 'replica.apply.before', at)
    const report = await machine.applyBatch(entries)
    try {
      hitFailpoint(settings.failpoints, 'replica.apply.after', at)
    } catch (error) {
      throw error instanceof HoldfastError ? new LostReportError(error) : error
    }
    onApplied(entries, report)
  }

  #stall(error: unknown): void {
    const { settings, log } = this.#parts
    notify(() => settings.observer.onReplicaStall?.({ log: log.name, reason: reasonOf(error), error }))
    if (!this.#isHalted) this.#retry = setTimeout(() => this.#wake(), retryMs).unref()
  }
}

/** A batch was applied, and its report did not come back: who waits for its results can never be told. */
class LostReportError extends Error {
  override readonly name = 'LostReportError'

  constructor(cause: unknown) {
    super('entries were applied and their results are lost', { cause })
  }
}
