/**
 * Buffers deferred operations and merges them into the next write. The buffer is cleared only after the
 * backend accepts that write, so a rejected write loses nothing.
 */
import assert from 'node:assert/strict'
import { CorruptionError, WriteFailedError } from '../base/index.ts'
import type { Allocation } from '../journal/index.ts'
import type { LogBackend } from './backend.ts'
import type { Cursor } from './cursor.ts'
import * as cursors from './cursor.ts'
import type { DeferrableOp, LogOp } from './log-store.ts'
import { type PendingChanges, type Plan, type PlanCounts, planOps } from './plan.ts'

export class LogWriteBuffer {
  readonly #backend: LogBackend
  /** The cursor of the last write that the backend accepted. */
  #written: Cursor
  /** The result of applying the deferred operations to `#written`. */
  #pending: PendingChanges
  #deferredOps = 0
  /** A monotonic timestamp, because the wall clock can jump. */
  #oldestDeferredAt: number | undefined

  /**
   * Recovers the cursor from `backend`.
   * @throws {CorruptionError} If the cursor is corrupt or disagrees with the stored entries.
   */
  constructor(backend: LogBackend) {
    this.#backend = backend
    this.#written = recoverCursor(backend)
    this.#pending = emptyPending(this.#written)
  }

  get written(): Cursor {
    return this.#written
  }

  /** The state visible to readers, including deferred operations. */
  get pending(): PendingChanges {
    return this.#pending
  }

  get deferredOps(): number {
    return this.#deferredOps
  }

  /** The age of the oldest deferred operation, or 0. */
  get oldestDeferredMs(): number {
    return this.#oldestDeferredAt === undefined ? 0 : performance.now() - this.#oldestDeferredAt
  }

  /**
   * Makes `ops` visible, once `beforeVisible` has returned. Returns `undefined` if they must be written
   * instead.
   */
  defer(ops: readonly DeferrableOp[], beforeVisible: () => void): PlanCounts | undefined {
    const { cursor, meta, counts } = planOps(this.#pending, ops.map(copyOp))
    beforeVisible()
    if (!this.#backend.canDefer(meta)) return undefined
    this.#pending = { cursor, meta }
    this.#deferredOps += ops.length
    if (ops.length > 0) this.#oldestDeferredAt ??= performance.now()
    return counts
  }

  /** Writes the deferred operations and then `ops` to the backend. Returns `undefined` for a no-op. */
  write(ops: readonly LogOp[], operation: string, allocation: Allocation): PlanCounts | undefined {
    try {
      return this.#submit(ops, operation, allocation)
    } catch (error) {
      if (!isDiskFull(error) || !this.#reclaimSpace(operation)) throw error
      return this.#submit(ops, operation, allocation)
    }
  }

  /**
   * Tries to free disk space by flushing pending operations, which may include a trim. Returns false if
   * nothing is pending.
   */
  #reclaimSpace(operation: string): boolean {
    if (this.#deferredOps === 0 && this.#backend.undurableFrom === Number.POSITIVE_INFINITY) return false
    this.#submit([], operation, 'blocking')
    this.#backend.flushSync(operation)
    return true
  }

  #submit(ops: readonly LogOp[], operation: string, allocation: Allocation): PlanCounts | undefined {
    const plan = planOps(this.#pending, ops)
    assert(cursors.isValidCursor(plan.cursor), 'the bounds of the log are ordered')
    const hasChanges = this.#hasChanges(plan)
    if (hasChanges) this.#backend.write(plan, operation, allocation)
    this.#written = plan.cursor
    this.#pending = emptyPending(plan.cursor)
    this.#deferredOps = 0
    this.#oldestDeferredAt = undefined
    return hasChanges ? plan.counts : undefined
  }

  #hasChanges({ cursor, runs, meta }: Plan): boolean {
    return runs.length > 0 || meta.size > 0 || !cursors.cursorsEqual(cursor, this.#written)
  }
}

function isDiskFull(error: unknown): boolean {
  return error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt
}

const noMeta: PendingChanges['meta'] = new Map()

function emptyPending(cursor: Cursor): PendingChanges {
  return { cursor, meta: noMeta }
}

/** Copies the operation's value, because the caller may reuse its buffer while the operation is deferred. */
function copyOp(op: DeferrableOp): DeferrableOp {
  return op.kind === 'setMeta' ? { ...op, value: new Uint8Array(op.value) } : op
}

/**
 * Loads the cursor and checks it against the entries at both ends of the log, without scanning the rest.
 * @throws {CorruptionError} If they disagree.
 */
function recoverCursor(backend: LogBackend): Cursor {
  const cursor = backend.loadCursor()
  const { denseFrom, end } = cursor
  const last = backend.lastStoredIndex()
  if (last !== undefined && last >= end) {
    throw new CorruptionError(
      { log: backend.name, index: last },
      `found entry ${last}, but expected only indexes below ${end}`,
    )
  }
  for (const index of denseFrom < end ? [denseFrom, end - 1] : []) {
    if (backend.storedIndexes(index, index + 1, 1).length === 0) {
      throw new CorruptionError(
        { log: backend.name, index },
        `entry ${index} is missing between ${denseFrom} and ${end}`,
      )
    }
  }
  return cursor
}
