/**
 * What was given to the backend, beside it what is pending (the effect of the operations deferred so far), and the one path between them:
 * plan, write, adopt. Nothing here changes before the backend has taken the write.
 */
import assert from 'node:assert/strict'
import { WriteFailedError } from '../base/index.ts'
import type { LogBackend } from './backend.ts'
import type { Cursor } from './cursor.ts'
import * as cursors from './cursor.ts'
import type { DeferrableOp, LogOp } from './log-store.ts'
import { withOwnBytes } from './own-bytes.ts'
import { type Pending, type Plan, type PlanCounts, planOps } from './plan.ts'
import { recoverCursor } from './recover-cursor.ts'

export class LogState {
  readonly #backend: LogBackend
  readonly #onWrite: (operation: string) => void
  /** What the backend has taken. */
  #written: Cursor
  /** `#written` with the deferred operations' effect. */
  #pending: Pending
  #deferredOps = 0
  /** By the process's clock: somebody may set the wall clock. */
  #oldestDeferredAt: number | undefined

  /** Recovers the state from `backend`. `onWrite` is called before the backend is given something. @throws {CorruptionError} */
  constructor(backend: LogBackend, onWrite: (operation: string) => void) {
    this.#backend = backend
    this.#onWrite = onWrite
    this.#written = recoverCursor(backend)
    this.#pending = nothingBeside(this.#written)
  }

  get written(): Cursor {
    return this.#written
  }

  /** What callers see. */
  get pending(): Pending {
    return this.#pending
  }

  get deferredOps(): number {
    return this.#deferredOps
  }

  /** How long the oldest of them has waited. */
  get oldestDeferredMs(): number {
    return this.#oldestDeferredAt === undefined ? 0 : performance.now() - this.#oldestDeferredAt
  }

  /**
   * Makes `ops` visible, once `beforeVisible` has returned. Returns `undefined` if they must be committed
   * instead.
   */
  defer(ops: readonly DeferrableOp[], beforeVisible: () => void): PlanCounts | undefined {
    const { cursor, meta, counts } = planOps(this.#pending, ops.map(withOwnBytes))
    beforeVisible()
    if (!this.#backend.canDefer(meta)) return undefined
    this.#pending = { cursor, meta }
    this.#deferredOps += ops.length
    if (ops.length > 0) this.#oldestDeferredAt ??= performance.now()
    return counts
  }

  /** Gives what was deferred, and then `ops`, to the backend. `undefined` when there was nothing to write. */
  write(ops: readonly LogOp[], operation: string): PlanCounts | undefined {
    try {
      return this.#give(ops, operation)
    } catch (error) {
      if (!isFull(error) || !this.#makeSpace(operation)) throw error
      return this.#give(ops, operation)
    }
  }

  /** The disk is full, and what was deferred or is not on disk yet may trim the log. Returns false when there is no such thing. */
  #makeSpace(operation: string): boolean {
    if (this.#deferredOps === 0 && this.#backend.undurableFrom === Number.POSITIVE_INFINITY) return false
    this.#give([], operation)
    this.#backend.flushSync(operation)
    return true
  }

  #give(ops: readonly LogOp[], operation: string): PlanCounts | undefined {
    const plan = planOps(this.#pending, ops)
    assert(cursors.isCoherent(plan.cursor), 'the bounds of the log are ordered')
    const isOwed = this.#isOwed(plan)
    if (isOwed) {
      this.#onWrite(operation)
      this.#backend.write(plan, operation)
    }
    this.#written = plan.cursor
    this.#pending = nothingBeside(plan.cursor)
    this.#deferredOps = 0
    this.#oldestDeferredAt = undefined
    return isOwed ? plan.counts : undefined
  }

  #isOwed({ cursor, runs, meta }: Plan): boolean {
    return runs.length > 0 || meta.size > 0 || !cursors.isSame(cursor, this.#written)
  }
}

function isFull(error: unknown): boolean {
  return error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt
}

const noMeta: Pending['meta'] = new Map()

function nothingBeside(cursor: Cursor): Pending {
  return { cursor, meta: noMeta }
}
