/**
 * The {@link LogStore} implementation shared by all backends. It validates arguments, evaluates failpoints
 * and notifies the observer. {@link LogWriteBuffer} plans the writes and passes them to the backend.
 */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../failpoints/index.ts'
import {
  CorruptionError,
  checkIndex,
  checkOptions,
  type DiscardedTail,
  hitFailpoint,
  InjectedFailure,
  LogClosedError,
  type StoreObserver,
  silentObserver,
  type WriteClass,
  WriteGuard,
  withOpenErrors,
} from '../base/index.ts'
import type { Allocation } from '../journal/index.ts'
import { auditLog } from './audit.ts'
import type { LogBackend } from './backend.ts'
import { checkDeferrable, checkMaxBytes, checkMetaKey, checkOps } from './check-arguments.ts'
import * as cursors from './cursor.ts'
import { LogReporter, type StartedWrite } from './log-reporter.ts'
import type {
  AuditFinding,
  DeferrableOp,
  LogEntry,
  LogOp,
  LogStats,
  LogStore,
  ReadLimit,
} from './log-store.ts'
import type { PlanCounts } from './plan.ts'
import { VisibleEntries } from './visible-entries.ts'
import { LogWriteBuffer } from './write-buffer.ts'

/** Options that every log backend accepts. */
export interface StoredLogOptions {
  /** The registry for fault injection. Default: the process-wide registry. */
  readonly failpoints?: FailpointRegistry | undefined
  /** The receiver of the log's events, such as the result of `createMetrics`. Default: none. */
  readonly observer?: StoreObserver | undefined
}

export class StoredLog implements LogStore {
  readonly #backend: LogBackend
  readonly #failpoints: FailpointRegistry | undefined
  readonly #reporter: LogReporter
  readonly #writeBuffer: LogWriteBuffer
  readonly #entries: VisibleEntries
  readonly #guard: WriteGuard
  #isClosed = false

  /**
   * Recovers the log from `backend`. Closes the backend if recovery fails.
   * @param startedAt When the caller began to open the backend, from `performance.now()`.
   * @internal
   */
  constructor(backend: LogBackend, options: StoredLogOptions = {}, startedAt: number = performance.now()) {
    this.#backend = backend
    this.#guard = new WriteGuard({ location: `on log "${backend.name}"`, activity: 'writes' })
    this.#failpoints = options.failpoints
    this.#reporter = new LogReporter(backend.name, options.observer ?? silentObserver)
    try {
      this.#writeBuffer = this.#recover()
    } catch (error) {
      backend.end('simulateCrash')
      throw error
    }
    this.#entries = new VisibleEntries(
      backend,
      () => this.#writeBuffer.pending.cursor,
      (index, body) => this.#runRead(index, body),
    )
    this.#reporter.opened(startedAt, this.discardedTail, () => this.stats())
  }

  get name(): string {
    return this.#backend.name
  }

  get discardedTail(): DiscardedTail | undefined {
    this.#assertUsable('read the discarded tail')
    const { discardedTail } = this.#backend
    return discardedTail && { ...discardedTail }
  }

  get firstIndex(): number {
    this.#assertUsable('read the first index')
    return cursors.firstIndex(this.#writeBuffer.pending.cursor)
  }

  get nextIndex(): number {
    this.#assertUsable('read the next index')
    return cursors.nextIndex(this.#writeBuffer.pending.cursor)
  }

  get compactedIndex(): number {
    this.#assertUsable('read the compacted index')
    return cursors.compactedIndex(this.#writeBuffer.pending.cursor)
  }

  get durableIndex(): number {
    this.#assertUsable('read the durable index')
    return Math.min(cursors.nextIndex(this.#writeBuffer.pending.cursor), this.#backend.undurableFrom)
  }

  get hasPendingWrites(): boolean {
    this.#assertUsable('check for pending writes')
    return !this.#isDurable
  }

  commit(ops: readonly LogOp[], operation = 'commit', parts?: readonly string[]): void {
    const write = this.#start(operation, parts, 'commit')
    this.#reporter.committed(
      write,
      this.#run(write, () => this.#commit(ops, operation)),
    )
  }

  apply(ops: readonly LogOp[], operation = 'write', parts?: readonly string[]): void {
    const write = this.#start(operation, parts, 'commit')
    this.#reporter.applied(
      write,
      this.#run(write, () => this.#submit(ops, operation, 'background')),
    )
    this.#reportIfDurable()
  }

  async sync(operation = 'sync'): Promise<void> {
    this.#assertOpen(operation)
    this.#guard.assertOutside(operation)
    if (this.#writeBuffer.deferredOps > 0 || this.#backend.isPoisoned) this.apply([], operation, [])
    this.#reportIfDurable()
    if (this.#isDurable) return
    const { appliedCount } = this.#reporter
    try {
      await this.#backend.flush(operation)
    } catch (error) {
      this.#reporter.poisoned({ operation, parts: [], class: 'commit', startedAt: performance.now() }, error)
      throw error
    }
    this.#reporter.flushed(appliedCount)
  }

  async write(ops: readonly LogOp[], operation = 'write'): Promise<void> {
    this.apply(ops, operation)
    await this.sync(operation)
  }

  defer(ops: readonly DeferrableOp[], operation = 'defer', parts?: readonly string[]): void {
    const write = this.#start(operation, parts, 'deferred')
    const counts = this.#run(write, () => {
      this.#backend.assertUsable(operation)
      checkOps(ops)
      checkDeferrable(ops)
      return this.#writeBuffer.defer(ops, () => this.#hitFailpoint('log.defer', operation))
    })
    if (counts !== undefined) {
      this.#reporter.deferred(write, counts)
      return
    }
    this.apply(ops, operation, parts)
    // A failed flush is reported to the observer, and poisons the log, so the next call throws.
    this.sync(operation).catch(() => undefined)
  }

  flush(): void {
    const write = this.#start('flush', [], 'commit')
    const counts = this.#run(write, () => {
      this.#backend.assertUsable('flush')
      if (this.#writeBuffer.deferredOps === 0 && this.#isDurable) return undefined
      this.#hitFailpoint('log.flush', 'flush')
      return this.#commit([], 'flush')
    })
    this.#reporter.committed(write, counts)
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
    checkOptions(limit, ['maxBytes'])
    const { maxBytes = Number.POSITIVE_INFINITY } = limit
    checkMaxBytes(maxBytes)
    return this.#entries.read(from, to, maxBytes)
  }

  entries(from = 0, to: number = Number.MAX_SAFE_INTEGER): IterableIterator<LogEntry> {
    this.#assertUsable('iterate over entries')
    checkIndex('from', from)
    checkIndex('to', to)
    return this.#iterate(from, to)
  }

  *#iterate(from: number, to: number): IterableIterator<LogEntry> {
    let at = from
    for (;;) {
      this.#assertUsable('iterate over entries')
      // Look up each entry separately, because the caller may write to the log between iterations.
      const entry = this.#entries.next(at, to)
      if (entry === undefined) return
      at = entry.index + 1
      yield entry
    }
  }

  getMeta(key: string): Uint8Array | undefined {
    this.#assertUsable('read metadata')
    checkMetaKey(key)
    const { meta } = this.#writeBuffer.pending
    return this.#runRead(undefined, () =>
      meta.has(key) ? copyOptionalBytes(meta.get(key)) : this.#backend.meta(key),
    )
  }

  /** Returns all metadata keys, sorted, ignoring deferred changes. */
  metaKeys(): string[] {
    this.#assertUsable('list the metadata')
    return this.#backend.metaKeys()
  }

  stats(): LogStats {
    this.#assertOpen('read statistics')
    const { pending, deferredOps, oldestDeferredMs } = this.#writeBuffer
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
    return auditLog(this.#backend, this.#writeBuffer.written)
  }

  close(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('close')
    this.#backend.releaseHolds?.()
    try {
      this.#closingFlush()
    } finally {
      this.#end('close')
    }
  }

  simulateCrash(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('simulateCrash')
    this.#end('simulateCrash')
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  #recover(): LogWriteBuffer {
    this.#hitFailpoint('log.open', 'open')
    return withOpenErrors(this.name, () => new LogWriteBuffer(this.#backend))
  }

  #closingFlush(): void {
    const write = this.#start('close', [], 'commit')
    const { isPoisoned } = this.#backend
    try {
      const counts = this.#run(write, () => {
        this.#backend.assertUsable('close')
        this.#hitFailpoint('log.close', 'close')
        return this.#commit([], 'close')
      })
      this.#reporter.committed(write, counts)
    } catch (error) {
      // A poisoned log closes without an error. The attempt only reports the writes that it lost.
      if (!isPoisoned) throw error
    }
  }

  /** Makes `ops` and all earlier operations durable. Returns `undefined` if nothing new was written. */
  #commit(ops: readonly LogOp[], operation: string): PlanCounts | undefined {
    const counts = this.#submit(ops, operation, 'blocking')
    if (!this.#isDurable) this.#backend.flushSync(operation)
    assert(this.#isDurable, 'a commit is durable when it returns')
    return counts
  }

  #submit(ops: readonly LogOp[], operation: string, allocation: Allocation): PlanCounts | undefined {
    this.#backend.assertUsable(operation)
    checkOps(ops)
    return this.#writeBuffer.write(ops, operation, allocation)
  }

  get #isDurable(): boolean {
    return this.#backend.undurableFrom === Number.POSITIVE_INFINITY
  }

  #end(mode: 'close' | 'simulateCrash'): void {
    this.#isClosed = true
    try {
      this.#backend.end(mode)
    } finally {
      this.#reporter.ended(this.#backend.isPoisoned)
    }
  }

  #runRead<T>(index: number | undefined, body: () => T): T {
    return this.#reporter.read(() => {
      const injected = this.#failpoints?.hit('log.read')
      if (injected === undefined) return body()
      const cause = new InjectedFailure('log.read', injected)
      throw new CorruptionError({ log: this.name, index }, 'failure injected at failpoint log.read', {
        cause,
      })
    })
  }

  #hitFailpoint(site: string, operation: string): void {
    hitFailpoint(this.#failpoints, site, { log: this.name, operation })
  }

  #start(operation: string, parts: readonly string[] | undefined, writeClass: WriteClass): StartedWrite {
    this.#assertOpen(operation)
    return { operation, parts, class: writeClass, startedAt: performance.now() }
  }

  /** Runs the body of a write, and reports a failure. */
  #run(write: StartedWrite, body: () => PlanCounts | undefined): PlanCounts | undefined {
    try {
      return this.#guarded(write.operation, body)
    } catch (error) {
      this.#reportIfDurable()
      if (this.#backend.isPoisoned) this.#reporter.poisoned(write, error)
      else this.#reporter.rejected(write, error, this.#writeBuffer.deferredOps > 0)
      throw error
    }
  }

  /** Reports the applied writes if they became durable without a `sync`, as they always do in LMDB. */
  #reportIfDurable(): void {
    if (this.#isDurable && !this.#backend.isPoisoned) this.#reporter.flushed()
  }

  /** Runs `write` under the reentrancy guard. Report its outcome afterwards, because observers may write. */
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

/** The log and its caller never share a buffer. */
function copyOptionalBytes(bytes: Uint8Array | undefined): Uint8Array | undefined {
  return bytes && new Uint8Array(bytes)
}
