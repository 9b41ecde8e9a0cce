/**
 * Keeps a member alive across storage failures.
 *
 * A failed flush must not be retried, and the engine's memory may be ahead of the disk. So a failure ends the
 * whole run, and the next run recovers from the disk exactly as a new process would:
 *
 *     serving ── storage failure ──> closing the run ──> backoff ──> opening ──> serving
 *        │                                                  ^───────────┤ storage failure
 *        └───── any other failure ──> stopped <─────────────────────────┘ any other failure
 *
 * It has no timers, so a simulation runs it deterministically.
 */
import {
  checkFunction,
  type FailureReason,
  findStorageFailure,
  HoldfastError,
  InvalidArgumentError,
  LogLockedError,
  MemberClosedError,
  MemberFailedError,
  MemberRemovedError,
  MemberTimeoutError,
  messageOf,
  notify,
} from '../base/index.ts'
import { Backoff } from './backoff.ts'
import type { LeaderTask } from './leader-tasks.ts'

/** The events of a member's lifecycle. */
export type LifecycleEvent =
  /** The store failed, or could not be reopened. The member tries to reopen it in `retryMs`. */
  | { readonly kind: 'failed'; readonly error: unknown; readonly retryMs: number }
  /** The member has recovered from its store after a failure, and is rejoining its cluster. */
  | { readonly kind: 'reopened' }
  /** The member stopped for good. This is its last event. */
  | { readonly kind: 'shutdown'; readonly reason: 'closed' | 'removed' | 'failed'; readonly error?: unknown }

/** The error that took a member out of service, as plain data. */
export interface MemberFailure {
  /** The `code` of a Holdfast error. */
  readonly code: string | undefined
  readonly reason: FailureReason
  readonly message: string
}

/** A member from one opening of its store until that store is closed. */
export interface MemberRun {
  readonly status: { readonly state: string }
  /** Resolves once the run has closed its store, its machine and its transport. Never rejects. */
  readonly released: Promise<void>
  tick(): void
  whileLeading(work: LeaderTask): () => void
  close(): Promise<void>
}

/** What a {@link Supervisor} passes to the function that opens a run. */
export interface RunHooks {
  /** False for the first run, which alone may create the store. */
  readonly isReopening: boolean
  /** Called once when the run stops, with the error if it was not closed. The run then closes itself. */
  readonly onStopped: (error: unknown) => void
}

interface SupervisorDeps<Run> {
  readonly id: number
  readonly timeoutMs: number
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number
  /** Opens the store and starts a run. If it rejects, it must have released everything. */
  readonly open: (hooks: RunHooks) => Promise<Run>
  readonly onEvent: (event: LifecycleEvent) => void
  /** Called after a failure that reopening cannot cure. */
  readonly onFailed: (error: unknown) => void
}

/** Runs a member, and replaces its run after each storage failure. */
export class Supervisor<Run extends MemberRun> {
  /** Resolves when the member has stopped for good and needs no more ticks. */
  readonly ended: Promise<void>
  readonly #deps: SupervisorDeps<Run>
  readonly #backoff = new Backoff()
  readonly #tasks = new Set<{ readonly work: LeaderTask; remove: () => void }>()
  /** The latest run, which {@link start} assigns. It has stopped while `#error` is set. */
  #run!: Run
  /** The reason why calls are rejected. */
  #error: MemberFailedError | MemberClosedError | undefined
  /** Pending while a failed run closes or the next one opens. Never rejects. */
  #transition: Promise<void> | undefined
  #closing: Promise<void> | undefined
  /** The time by which a member that has stopped for good must have released its store. */
  #closeDeadline = Number.POSITIVE_INFINITY
  #rejectClose: ((error: Error) => void) | undefined
  #end!: () => void

  /** Starts the first run. Rejects if it cannot be opened, because the cause is usually the configuration. */
  static async start<Run extends MemberRun>(deps: SupervisorDeps<Run>): Promise<Supervisor<Run>> {
    const supervisor = new Supervisor(deps)
    await supervisor.#open(false)
    return supervisor
  }

  private constructor(deps: SupervisorDeps<Run>) {
    this.#deps = deps
    this.ended = new Promise((resolve) => {
      this.#end = resolve
    })
  }

  /** The latest run, which may have stopped. */
  get run(): Run {
    return this.#run
  }

  /** The status of the latest run, with the failure if there is one. */
  get status(): Omit<Run['status'], 'state'> & {
    readonly state: Run['status']['state'] | 'failed' | 'removed'
    readonly failure: MemberFailure | undefined
  } {
    // Extend the object, because a copy would evaluate its getters.
    const { status }: { status: Run['status'] } = this.#run
    const cause = this.#error?.cause
    if (cause === undefined) return Object.assign(status, { failure: undefined })
    if (cause instanceof MemberRemovedError)
      return Object.assign(status, { state: 'removed', failure: undefined })
    const code = cause instanceof HoldfastError ? cause.code : undefined
    return Object.assign(status, {
      state: this.#error instanceof MemberFailedError ? 'failed' : 'stopped',
      failure: { code, reason: this.#error?.reason ?? 'other', message: messageOf(cause) },
    })
  }

  /** Passes a call to the current run, or rejects it if there is none. */
  call<T>(call: (run: Run) => Promise<T>): Promise<T> {
    return this.#error ? Promise.reject(this.#error) : call(this.#run)
  }

  /** Registers `work` with the current run and all later ones. */
  whileLeading(work: LeaderTask): () => void {
    checkFunction('work', work)
    const task = { work, remove: this.#run.whileLeading(work) }
    this.#tasks.add(task)
    return () => {
      this.#tasks.delete(task)
      task.remove()
    }
  }

  /** Advances the logical clock. Call it until {@link ended} resolves. */
  tick(): void {
    const now = this.#deps.now()
    this.#run.tick()
    if (now >= this.#closeDeadline) {
      const waitingFor = 'the disk or the state machine. The store stays locked until it responds'
      this.#rejectClose?.(new MemberTimeoutError(this.#deps.timeoutMs, waitingFor))
    }
    if (this.#error instanceof MemberFailedError && !this.#transition && this.#backoff.isDue(now))
      this.#beginTransition(this.#open(true).catch((error) => this.#stopped(error)))
  }

  /**
   * Closes the current run, or abandons the attempts to reopen. Idempotent.
   *
   * @throws {MemberTimeoutError} If the store is still in use `timeoutMs` after the member has stopped.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close().finally(this.#end)
    return this.#closing
  }

  async #open(isReopening: boolean): Promise<void> {
    let isOpen = false
    let early: { readonly error: unknown } | undefined
    const onStopped = (error: unknown): void => {
      if (isOpen) this.#stopped(error)
      else early = { error }
    }
    this.#run = await this.#deps.open({ isReopening, onStopped })
    isOpen = true
    if (this.#closing) return await this.#run.close()
    this.#error = undefined
    for (const task of this.#tasks) task.remove = this.#run.whileLeading(task.work)
    if (early) onStopped(early.error)
    else if (isReopening) this.#emit({ kind: 'reopened' })
  }

  /** Handles the end of a run or of an attempt to open one. */
  #stopped(error: unknown): void {
    const { id, now, timeoutMs, onFailed } = this.#deps
    if (this.#error instanceof MemberClosedError) return
    const curable = findStorageFailure(error) ?? findConflict(error)
    if (curable && !this.#closing) {
      this.#error = new MemberFailedError(id, curable)
      this.#emit({ kind: 'failed', error: curable, retryMs: this.#backoff.fail(now()) })
      this.#beginTransition(this.#run.released)
      return
    }
    this.#error = new MemberClosedError(id, error)
    this.#closeDeadline = now() + timeoutMs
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
    await Promise.race([Promise.all([this.#transition, this.#run.released]), expired])
  }

  #emit(event: LifecycleEvent): void {
    // Defer the call, so that the handler sees a consistent status and can call back into the member.
    queueMicrotask(() => notify(() => this.#deps.onEvent(event)))
  }
}

/** The lock and the port are free between two runs, so a tool or a connection may briefly hold them. */
function findConflict(error: unknown): Error | undefined {
  if (error instanceof LogLockedError) return error
  if (!(error instanceof InvalidArgumentError)) return undefined
  return (error.cause as NodeJS.ErrnoException | undefined)?.syscall === 'listen' ? error : undefined
}
