/**
 * Keeps a member alive across storage failures and damage.
 *
 * A failed flush must not be retried, and the engine's memory may be ahead of the disk. So a failure ends the
 * whole run, and the next run recovers from the disk exactly as a new process would:
 *
 *                                                                    ┌── damage ──> repairing ──┐
 *                                                                    │                          v
 *     serving ── storage failure or damage ──> closing ──> backoff ──┴──────────────────────> opening ──> serving
 *
 * Opening and repairing can fail in the same ways. After a divergence, the member stays failed: another run would
 * overwrite a state in memory that may be the only correct one, and `onFailed` usually ends the process. Any other
 * failure stops the member for good.
 *
 * It has no timers, so a simulation runs it deterministically.
 */

import { ClosedError, HoldfastError, InvalidArgumentError, LogLockedError } from 'holdfast'
import { checkFunction, findStorageFailure, messageOf, notify } from 'holdfast/internal'
import { Backoff } from '../base/index.ts'
import {
  MemberFailedError,
  MemberRemovedError,
  MemberTimeoutError,
  StateDivergedError,
} from '../context/errors.ts'
import type { LifecycleEvent } from '../context/events.ts'
import { findDamage } from '../context/failures.ts'
import { type CallOptions, Waits } from '../context/waits.ts'
import type { LeaderTask } from '../replica/index.ts'
import type { MemberStatus } from './member-status.ts'
import { type RepairDeps, RepairRun } from './repair-run.ts'
import type { RunningMember } from './running-member.ts'

/** What a {@link Supervisor} passes to the function that opens a run. */
export interface RunRequest extends Pick<RepairDeps, 'onStopped' | 'onRepaired'> {
  /** False for the first run, which alone may create the store. */
  readonly isReopening: boolean
  /** The damage that an earlier run has found, and that no run has repaired yet. */
  readonly damage: Error | undefined
}

interface SupervisorDeps<C, R> {
  readonly id: number
  readonly timeoutMs: number
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number
  /** Opens the store and starts a run. If it rejects, it must have released everything. */
  readonly open: (request: RunRequest) => Promise<RunningMember<C, R> | RepairRun>
  readonly onEvent: (event: LifecycleEvent) => void
  /** Called after a failure that neither reopening nor a repair can cure. */
  readonly onFailed: (error: unknown) => void
}

/** Runs a member, and replaces its run after each storage failure. */
export class Supervisor<C, R> {
  /** Resolves when the member has stopped for good and needs no more ticks. */
  readonly ended: Promise<void>
  readonly #deps: SupervisorDeps<C, R>
  readonly #backoff = new Backoff()
  /** The calls of {@link ready}, which outlast a run. */
  readonly #waits: Waits
  readonly #tasks = new Set<{ readonly work: LeaderTask; remove: (() => void) | undefined }>()
  /** The latest run, which {@link start} assigns. It has stopped or is a repair while `#error` is set. */
  #run!: RunningMember<C, R> | RepairRun
  #damage: Error | undefined
  /** The reason why calls are rejected. */
  #error: MemberFailedError | ClosedError | undefined
  /** Pending while a failed run closes, a repair runs or the next run opens. Never rejects. */
  #transition: Promise<void> | undefined
  #closing: Promise<void> | undefined
  /** The time by which a member that has stopped for good must have released its store. */
  #closeDeadline = Number.POSITIVE_INFINITY
  #rejectClose: ((error: Error) => void) | undefined
  readonly #ended = Promise.withResolvers<void>()

  /** Starts the first run. Rejects if it cannot be opened, because the cause is usually the configuration. */
  static async start<C, R>(deps: SupervisorDeps<C, R>): Promise<Supervisor<C, R>> {
    const supervisor = new Supervisor(deps)
    await supervisor.#open(false)
    return supervisor
  }

  private constructor(deps: SupervisorDeps<C, R>) {
    this.#deps = deps
    this.#waits = new Waits(deps.now, Number.POSITIVE_INFINITY)
    this.ended = this.#ended.promise
  }

  /** The latest run, which may have stopped, or `undefined` if it is a repair. */
  get run(): RunningMember<C, R> | undefined {
    return this.#run instanceof RepairRun ? undefined : this.#run
  }

  /** The status of the latest run, with the failure if there is one. */
  get status(): MemberStatus {
    // Extend the object, because a copy would evaluate its getters.
    const { status } = this.#run
    const cause = this.#error?.cause
    if (cause === undefined) return status
    if (cause instanceof MemberRemovedError) return Object.assign(status, { state: 'removed' })
    const code = cause instanceof HoldfastError ? cause.code : undefined
    const outOfService = status.state === 'repairing' ? 'repairing' : 'failed'
    return Object.assign(status, {
      state: this.#error instanceof MemberFailedError ? outOfService : 'stopped',
      failure: status.failure ?? { code, reason: this.#error?.reason ?? 'other', message: messageOf(cause) },
    })
  }

  /** Passes a call to the current run, or rejects it if there is none. */
  call<T>(call: (run: RunningMember<C, R>) => Promise<T>): Promise<T> {
    const { run } = this
    return this.#error || !run ? Promise.reject(this.#error) : call(run)
  }

  /** Resolves once the status is `ready`, in this run or a later one. */
  async ready(options: CallOptions = {}): Promise<void> {
    if (this.#error instanceof ClosedError || this.#hasDiverged) throw this.#error
    await this.#waits.limit('', options, (call) => {
      const isReady = (): boolean => {
        const { state } = this.status
        call.waitingFor = `member ${this.#deps.id} to be ready. Its state is ${state}: see \`status\``
        return state === 'ready'
      }
      return this.#waits.until(isReady, { signal: call.signal })
    })
  }

  /** Registers `work` with the current run and all later ones. */
  whileLeading(work: LeaderTask): () => void {
    checkFunction('work', work)
    const task = { work, remove: this.run?.whileLeading(work) }
    this.#tasks.add(task)
    return () => {
      this.#tasks.delete(task)
      task.remove?.()
    }
  }

  /** Advances the logical clock. Call it until {@link ended} resolves. */
  tick(): void {
    const now = this.#deps.now()
    this.#run.tick()
    this.#waits.poll()
    if (now >= this.#closeDeadline) {
      const waitingFor = 'the disk or the state machine. The store stays locked until it responds'
      this.#rejectClose?.(new MemberTimeoutError(this.#deps.timeoutMs, waitingFor))
    }
    if (this.#hasDiverged) return
    if (this.#error instanceof MemberFailedError && !this.#transition && this.#backoff.isDue(now))
      this.#beginTransition(this.#open(true).catch((error) => this.#stopped(error)))
  }

  /**
   * Closes the current run, or abandons the attempts to reopen. Idempotent.
   *
   * @throws {MemberTimeoutError} If the store is still in use `timeoutMs` after the member has stopped.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close().finally(this.#ended.resolve)
    return this.#closing
  }

  /** Stops the latest run without flushing, as if killed by SIGKILL. For tests. */
  abort(): void {
    this.#run.abort()
  }

  get #hasDiverged(): boolean {
    return this.#error?.cause instanceof StateDivergedError
  }

  async #open(isReopening: boolean): Promise<void> {
    let isOpen = false
    let early: { readonly error: unknown } | undefined
    const onStopped = (error: unknown): void => {
      if (isOpen) this.#stopped(error, findDamage(error))
      else early = { error }
    }
    const onRepaired = (peer: number, index: number): void => {
      this.#damage = undefined
      this.#emit({ kind: 'repaired', peer, index })
    }
    const run = await this.#deps.open({ isReopening, damage: this.#damage, onStopped, onRepaired })
    this.#run = run
    isOpen = true
    if (this.#closing) return await run.close()
    if (run instanceof RepairRun) {
      this.#damage = run.damage
      this.#error = new MemberFailedError(this.#deps.id, run.damage)
      this.#emit({ kind: 'repairing', error: run.damage, minIndex: run.minIndex })
      this.#beginTransition(run.released)
    } else {
      this.#error = undefined
      for (const task of this.#tasks) task.remove = run.whileLeading(task.work)
      if (isReopening && !early) this.#emit({ kind: 'reopened' })
    }
    if (early) onStopped(early.error)
  }

  /** Handles the end of a run or of an attempt to open one. */
  #stopped(error: unknown, damage?: Error): void {
    const { id, now, timeoutMs, onFailed } = this.#deps
    if (this.#error instanceof ClosedError) return
    if (error instanceof StateDivergedError && !this.#closing) {
      this.#error = new MemberFailedError(id, error)
      this.#waits.abortCalls(this.#error)
      this.#emit({ kind: 'diverged', error })
      return
    }
    const curable = damage ?? findStorageFailure(error) ?? findConflict(error)
    if (curable && !this.#closing) {
      this.#damage ??= damage
      this.#error = new MemberFailedError(id, curable)
      this.#emit({ kind: 'failed', error: curable, retryMs: this.#backoff.fail(now()) })
      this.#beginTransition(this.#run.released)
      return
    }
    this.#error = new ClosedError('member', id, { cause: error })
    this.#closeDeadline = now() + timeoutMs
    this.#waits.abortCalls(this.#error)
    // Leave the stack first, because a run that reports a failure has not started to close yet.
    queueMicrotask(() => void this.close().catch(() => undefined))
    if (error === undefined) this.#emit({ kind: 'shutdown', reason: 'closed' })
    else if (error instanceof MemberRemovedError) this.#emit({ kind: 'shutdown', reason: 'removed' })
    else {
      this.#emit({ kind: 'shutdown', reason: 'failed', error })
      queueMicrotask(() => notify(() => onFailed(error)))
    }
  }

  #beginTransition(work: Promise<void>): void {
    const transition = Promise.all([this.#transition, work]).then(() => {
      if (this.#transition === transition) this.#transition = undefined
    })
    this.#transition = transition
  }

  async #close(): Promise<void> {
    const expired = new Promise<never>((_, reject) => {
      this.#rejectClose = reject
    })
    if (this.#error === undefined) return await Promise.race([this.#run.close(), expired])
    // Do not report the errors of a run that has failed, because they are consequences of that failure.
    this.#stopped(undefined)
    this.#run.close().catch(() => undefined)
    await Promise.race([Promise.all([this.#transition, this.#run.released]), expired])
  }

  #emit(event: LifecycleEvent): void {
    // Defer the call, so that the handler sees a consistent status and can call back into the member.
    queueMicrotask(() => notify(() => this.#deps.onEvent(event)))
  }
}

/**
 * Returns `error` if it means that the store is locked or the port cannot be bound. Both are released between
 * two runs, so a tool or another connection may hold them briefly, and a later attempt can succeed.
 */
function findConflict(error: unknown): Error | undefined {
  if (error instanceof LogLockedError) return error
  if (!(error instanceof InvalidArgumentError)) return undefined
  return (error.cause as NodeJS.ErrnoException | undefined)?.syscall === 'listen' ? error : undefined
}
