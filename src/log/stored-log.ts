/**
 * The log: one implementation for every backend. It keeps the port's contract at the edge: what is refused, what can be made to
 * fail, what an observer is told. What a write does in between is in {@link LogState}.
 */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../failpoints/index.ts'
import {
  CorruptionError,
  checkIndex,
  type DiscardedTail,
  failIfAsked,
  InjectedFailure,
  LogClosedError,
  type LogSite,
  logSites,
  refusingCleanly,
  type StoreObserver,
  silentObserver,
  type WriteClass,
  WriteGuard,
} from '../base/index.ts'
import { auditLog } from './audit.ts'
import type { LogBackend } from './backend.ts'
import { checkDeferrable, checkMaxBytes, checkMetaKey, checkOps } from './check-arguments.ts'
import * as cursors from './cursor.ts'
import { LogReporter } from './log-reporter.ts'
import { LogState } from './log-state.ts'
import type {
  AuditFinding,
  DeferrableOp,
  LogEntry,
  LogOp,
  LogStats,
  LogStore,
  ReadLimit,
} from './log-store.ts'
import { copyOf } from './own-bytes.ts'
import type { PlanCounts } from './plan.ts'
import { VisibleEntries } from './visible-entries.ts'

export interface StoredLogOptions {
  readonly failpoints?: FailpointRegistry | undefined
  readonly observer?: StoreObserver | undefined
}

export class StoredLog implements LogStore {
  readonly #backend: LogBackend
  readonly #failpoints: FailpointRegistry | undefined
  readonly #reporter: LogReporter
  readonly #state: LogState
  readonly #entries: VisibleEntries
  readonly #guard: WriteGuard
  #isClosed = false

  /** Recovers the log from `backend`, which is given up when this throws. */
  constructor(backend: LogBackend, options: StoredLogOptions = {}) {
    const startedAt = performance.now()
    this.#backend = backend
    this.#guard = new WriteGuard({ where: `on log "${backend.name}"`, what: 'writes' })
    this.#failpoints = options.failpoints
    this.#reporter = new LogReporter(backend.name, options.observer ?? silentObserver)
    try {
      this.#state = this.#recover()
    } catch (error) {
      backend.end('abandon')
      throw error
    }
    this.#entries = new VisibleEntries(
      backend,
      () => this.#state.pending.cursor,
      (index, body) => this.#reading(index, body),
    )
    const { firstIndex, nextIndex, compactedIndex, discardedTail } = this
    this.#reporter.opened(startedAt, {
      firstIndex,
      nextIndex,
      compactedIndex,
      discardedTail,
      stats: () => this.stats(),
    })
  }

  get name(): string {
    return this.#backend.name
  }

  get discardedTail(): DiscardedTail | undefined {
    this.#assertUsable('read the discarded tail')
    return this.#backend.discardedTail
  }

  get firstIndex(): number {
    this.#assertUsable('read the first index')
    return cursors.firstIndex(this.#state.pending.cursor)
  }

  get nextIndex(): number {
    this.#assertUsable('read the next index')
    return cursors.nextIndex(this.#state.pending.cursor)
  }

  get compactedIndex(): number {
    this.#assertUsable('read the compacted index')
    return cursors.compactedIndex(this.#state.pending.cursor)
  }

  get durableIndex(): number {
    this.#assertUsable('read the durable index')
    return Math.min(cursors.nextIndex(this.#state.pending.cursor), this.#backend.undurableFrom)
  }

  commit(ops: readonly LogOp[], operation = 'commit'): void {
    this.#assertOpen(operation)
    this.#report(operation, 'commit', () => this.#commit(ops, operation))
  }

  async write(ops: readonly LogOp[], operation = 'write'): Promise<void> {
    this.#assertOpen(operation)
    const write = { operation, class: 'commit', startedAt: performance.now() } as const
    try {
      const counts = this.#guarded(operation, () => this.#take(ops, operation))
      await this.#backend.flush(operation)
      this.#reporter.written(write, counts)
    } catch (error) {
      this.#reporter.writeFailed(write, error)
      throw error
    }
  }

  defer(ops: readonly DeferrableOp[], operation = 'defer'): void {
    this.#assertOpen(operation)
    this.#report(operation, 'deferred', () => {
      this.#backend.assertUsable(operation)
      checkOps(ops)
      checkDeferrable(ops)
      return (
        this.#state.defer(ops, () => this.#failIfAsked('log.defer', operation)) ??
        this.#commit(ops, operation)
      )
    })
  }

  flush(): void {
    this.#assertOpen('flush')
    this.#report('flush', 'commit', () => {
      this.#backend.assertUsable('flush')
      if (this.#state.deferredOps === 0 && this.#isOnDisk) return undefined
      this.#failIfAsked('log.flush', 'flush')
      return this.#commit([], 'flush')
    })
  }

  get(index: number): Uint8Array | undefined {
    this.#assertUsable('get an entry')
    checkIndex('index', index)
    return this.#entries.get(index)
  }

  read(from: number, to: number, limit: ReadLimit = {}): Uint8Array[] {
    this.#assertUsable('read entries')
    checkIndex('from', from)
    checkIndex('to', to)
    const maxBytes = limit.maxBytes ?? Number.POSITIVE_INFINITY
    checkMaxBytes(maxBytes)
    return this.#entries.read(from, to, maxBytes)
  }

  entries(from = 0, to: number = Number.MAX_SAFE_INTEGER): IterableIterator<LogEntry> {
    this.#assertUsable('walk the entries')
    checkIndex('from', from)
    checkIndex('to', to)
    return this.#walk(from, to)
  }

  *#walk(from: number, to: number): IterableIterator<LogEntry> {
    let at = from
    for (;;) {
      this.#assertUsable('walk the entries')
      // One entry at a time: the log may be written to between two of them, and no cursor of the backend stays open.
      const entry = this.#entries.next(at, to)
      if (entry === undefined) return
      at = entry.index + 1
      yield entry
    }
  }

  getMeta(key: string): Uint8Array | undefined {
    this.#assertUsable('read metadata')
    checkMetaKey(key)
    const { meta } = this.#state.pending
    return this.#reading(undefined, () => (meta.has(key) ? copyOf(meta.get(key)) : this.#backend.meta(key)))
  }

  /** The keys of all committed metadata, sorted. What is only deferred is not among them. */
  metaKeys(): string[] {
    this.#assertUsable('list the metadata')
    return this.#backend.metaKeys()
  }

  stats(): LogStats {
    this.#assertOpen('read statistics')
    const { pending, deferredOps, oldestDeferredMs } = this.#state
    const { cursor } = pending
    return {
      firstIndex: cursors.firstIndex(cursor),
      nextIndex: cursors.nextIndex(cursor),
      compactedIndex: cursors.compactedIndex(cursor),
      entries: this.#entries.count(),
      deferredOps,
      oldestDeferredMs,
      longestWaitMs: 0,
      isPoisoned: this.#backend.isPoisoned,
      ...this.#backend.stats(),
    }
  }

  audit(): readonly AuditFinding[] {
    this.#assertUsable('audit')
    return auditLog(this.#backend, this.#state.written)
  }

  close(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('close')
    try {
      if (!this.#backend.isPoisoned) this.#report('close', 'commit', () => this.#closingFlush())
    } finally {
      this.#end('close')
    }
  }

  abandon(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('abandon')
    this.#end('abandon')
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #recover(): LogState {
    this.#failpoints?.declare(logSites)
    this.#failIfAsked('log.open', 'open')
    const onWrite = (operation: string): void => this.#reporter.writeStarted(operation)
    return refusingCleanly(this.name, () => new LogState(this.#backend, onWrite))
  }

  #closingFlush(): PlanCounts | undefined {
    this.#failIfAsked('log.close', 'close')
    return this.#commit([], 'close')
  }

  /** On disk when it returns, with everything that was given before. `undefined` when there was nothing new. */
  #commit(ops: readonly LogOp[], operation: string): PlanCounts | undefined {
    const counts = this.#take(ops, operation)
    if (!this.#isOnDisk) this.#backend.flushSync(operation)
    assert(this.#isOnDisk, 'a commit is durable when it returns')
    return counts
  }

  #take(ops: readonly LogOp[], operation: string): PlanCounts | undefined {
    this.#backend.assertUsable(operation)
    checkOps(ops)
    return this.#state.write(ops, operation)
  }

  get #isOnDisk(): boolean {
    return this.#backend.undurableFrom === Number.POSITIVE_INFINITY
  }

  #end(how: 'close' | 'abandon'): void {
    this.#isClosed = true
    this.#backend.end(how)
    this.#reporter.ended(this.#backend.isPoisoned)
  }

  #reading<T>(index: number | undefined, body: () => T): T {
    return this.#reporter.read(() => {
      const asked = this.#failpoints?.hit('log.read')
      if (asked === undefined) return body()
      const cause = new InjectedFailure('log.read', asked)
      throw new CorruptionError({ log: this.name, index }, `the failpoint log.read says so`, { cause })
    })
  }

  #failIfAsked(site: LogSite, operation: string): void {
    failIfAsked(this.#failpoints, site, { log: this.name, operation })
  }

  #report(operation: string, writeClass: WriteClass, body: () => PlanCounts | undefined): void {
    const write = { operation, class: writeClass, startedAt: performance.now() }
    try {
      this.#reporter.written(write, this.#guarded(operation, body))
    } catch (error) {
      this.#reporter.writeFailed(write, error)
      throw error
    }
  }

  /** Nothing is told before the guard has been left: an observer may write. */
  #guarded<T>(operation: string, write: () => T): T {
    this.#guard.enter(operation)
    try {
      return write()
    } finally {
      this.#guard.leave()
    }
  }

  #assertOpen(operation: string): void {
    if (this.#isClosed) throw new LogClosedError(this.name, operation)
  }

  #assertUsable(operation: string): void {
    this.#assertOpen(operation)
    this.#backend.assertUsable(operation)
  }
}
