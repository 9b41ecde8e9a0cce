/** The write path of a store. Its caller runs one method at a time. */
import assert from 'node:assert/strict'
import {
  CorruptionError,
  HoldfastError,
  hitNeverInDoubt,
  markReported,
  PoisonedError,
  reasonOf,
  reportFailure,
  toInDoubtError,
  WriteFailedError,
} from '../../../base/index.ts'
import type { StateBackend, StateBuilder } from '../backend.ts'
import { type BatchCommand, checkBatch } from '../commands/check-batch.ts'
import { type ApplyResult, type BatchPlan, planBatch } from '../commands/plan-batch.ts'
import { type ExpiryEntry, keyToString, type StatePosition } from '../commands/values.ts'
import type { Lifecycle } from './lifecycle.ts'
import type { StateMachineSettings } from './options.ts'
import { asBuffer } from './reads.ts'
import { findExpired } from './stored-expiries.ts'
import { VisibleState } from './visible-state.ts'
import type { Watchers } from './watchers.ts'

const never = Number.POSITIVE_INFINITY

export class StateWriter {
  /** Follows the writes. */
  readonly visible: VisibleState
  readonly #backend: StateBackend
  readonly #settings: StateMachineSettings
  readonly #lifecycle: Lifecycle
  readonly #watchers: Watchers
  /** The next expiry time, if known. It is cached because an engine may ask for it after every batch. */
  #deadline: number | undefined
  #isInDoubt = false

  constructor(
    backend: StateBackend,
    settings: StateMachineSettings,
    lifecycle: Lifecycle,
    watchers: Watchers,
  ) {
    this.visible = new VisibleState(backend)
    this.#backend = backend
    this.#settings = settings
    this.#lifecycle = lifecycle
    this.#watchers = watchers
  }

  nextDeadline(): number | undefined {
    const range = { from: this.#backend.applied.time + 1, to: never }
    this.#deadline ??= this.#backend.expiries(range, 1)[0]?.expireAt ?? never
    return this.#deadline === never ? undefined : this.#deadline
  }

  /** Resolves when the next batch will change the state without waiting. */
  async waitForRoom(): Promise<void> {
    try {
      await this.guard('apply', () => this.#backend.waitForRoom?.())
    } catch (error) {
      this.reportFailure('apply', error)
      throw error
    }
  }

  /** @param onChecked Called if the batch continues from the applied position, before it changes anything. */
  async apply(
    commands: readonly BatchCommand[],
    through: StatePosition,
    onChecked?: () => void,
  ): Promise<readonly ApplyResult[]> {
    try {
      checkBatch(commands, through, this.#backend.applied)
      onChecked?.()
      const plan = planBatch(this.#backend, this.visible, commands, through, this.#watchers.isActive)
      await this.#write(plan)
      return plan.results
    } catch (error) {
      const isCorrupt = error instanceof CorruptionError
      this.reportFailure(isCorrupt ? 'read' : 'apply', error)
      if (isCorrupt) this.#fail(error)
      throw error
    }
  }

  /**
   * Flushes batches whose callers still wait for their results. Those batches are readable, and a later flush may
   * store them. So every failure is in doubt, even that of a flush which has written nothing.
   */
  async commit(): Promise<void> {
    const lifecycle = this.#lifecycle
    try {
      if (lifecycle.isAborted || lifecycle.state === 'failed') throw lifecycle.unavailableError('flush')
      await this.guard('flush', () => this.#backend.flush())
    } catch (failure) {
      if (lifecycle.isAborted) throw lifecycle.unavailableError('flush')
      const error = inDoubt(this.#backend.name, failure)
      this.#fail(error)
      throw error
    }
  }

  async collect(limit: number): Promise<Buffer[]> {
    this.hitNeverInDoubt('state.collect', 'collect')
    const expired = findExpired(this.#backend, limit)
    const batch = { after: this.#backend.applied, rows: new Map(), collected: expired }
    await this.guard('collect', () => this.visible.whileWriting(batch, () => this.#backend.collect(expired)))
    return expired.map(({ key }) => asBuffer(key))
  }

  /** Activates a finished state, or discards it if that fails. */
  async replace(builder: StateBuilder, operation: 'install' | 'reset'): Promise<void> {
    try {
      this.#lifecycle.assertOpen(operation)
      this.hitNeverInDoubt(`state.${operation}.publish`, operation)
      await this.guard(operation, () => builder.publish())
      this.#deadline = undefined
      this.#watchers.invalidate()
    } finally {
      await builder.discard()
    }
  }

  /** Runs a backend write. An error fails the store unless it guarantees that nothing was written. */
  async guard(operation: string, write: () => void | Promise<void>): Promise<void> {
    try {
      await write()
    } catch (cause) {
      const log = this.#backend.name
      const error = cause instanceof HoldfastError ? cause : toInDoubtError({ log, operation }, cause)
      if (!(error instanceof WriteFailedError) || error.inDoubt) this.#fail(error)
      throw error
    }
    if (this.#lifecycle.isAborted) throw this.#lifecycle.unavailableError('write')
  }

  hitNeverInDoubt(site: string, operation: string): void {
    hitNeverInDoubt(this.#settings.failpoints, site, { log: this.#backend.name, operation })
  }

  /** Notifies the observer. A backend that is in doubt fails every later write, which is no new failure. */
  reportFailure(operation: string, error: unknown): void {
    const { observer } = this.#settings
    const isInDoubt = error instanceof WriteFailedError && error.inDoubt
    if (isInDoubt && this.#isInDoubt) markReported(observer, error)
    this.#isInDoubt ||= isInDoubt
    reportFailure(observer, { log: this.#backend.name, store: 'state', operation, error })
  }

  /**
   * Whether the store is unusable. A background write that fails in doubt makes this true before any call has
   * failed.
   */
  get hasFailed(): boolean {
    return this.#isInDoubt || this.#lifecycle.state === 'failed'
  }

  async #write(plan: BatchPlan): Promise<void> {
    const writes = { ...plan, collected: this.#findCollectable(plan) }
    this.hitNeverInDoubt('state.apply.before', 'apply')
    await this.guard('apply', async () => {
      await this.visible.whileWriting(writes, () => this.#backend.stage(writes))
      assert(this.#backend.applied === plan.after, 'the backend must adopt the written position')
      this.#hitAfterWrite()
      this.#deadline &&= deadlineAfter(plan, this.#deadline)
      this.#watchers.publish(plan)
    })
  }

  /** The limit grows with the batch, so that collection keeps up with any rate of expiring writes. */
  #findCollectable({ after, rows, results }: BatchPlan): ExpiryEntry[] {
    const { collectPerApply } = this.#settings
    if (collectPerApply === 0) return []
    const expired = this.#backend.expiries({ from: 0, to: after.time + 1 }, collectPerApply + results.length)
    return expired.filter(({ key }) => !rows.has(keyToString(key)))
  }

  #hitAfterWrite(): void {
    try {
      this.hitNeverInDoubt('state.apply.after', 'apply')
    } catch (cause) {
      const log = this.#backend.name
      throw new WriteFailedError({ log, operation: 'apply', reason: reasonOf(cause), inDoubt: true, cause })
    }
  }

  #fail(error: unknown): void {
    this.#lifecycle.fail(error)
    this.#watchers.invalidate()
  }
}

function inDoubt(log: string, failure: unknown): WriteFailedError {
  const first = failure instanceof PoisonedError ? failure.cause : failure
  // The message of a `WriteFailedError` states an outcome, which may be that the write had no effect.
  const cause = first instanceof WriteFailedError ? first.cause : first
  return new WriteFailedError({ log, operation: 'flush', reason: reasonOf(first), inDoubt: true, cause })
}

/** Returns the next expiry time after a batch, or `undefined` if it must be looked up again. */
function deadlineAfter(plan: BatchPlan, deadline: number): number | undefined {
  let next = deadline
  for (const { before, after } of plan.rows.values()) {
    if (before?.expireAt === deadline) return undefined
    next = Math.min(next, after?.expireAt ?? never)
  }
  return next > plan.after.time ? next : undefined
}
