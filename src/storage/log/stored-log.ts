/**
 * The {@link LogStore} implementation shared by all backends. Every commit passes through `#write`, which
 * validates it, copies its entries, merges it with the deferred operations, stages it in the backend and notifies
 * the observer.
 */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  ClosedError,
  type CloseEvent,
  CorruptionError,
  checkIndex,
  checkOptions,
  type DiscardedTail,
  type Durability,
  hitNeverInDoubt,
  InjectedFailure,
  type StoreObserver,
  silentObserver,
  throughFirstHole,
  WriteGuard,
  withOpenErrors,
} from '../../base/index.ts'
import { auditLog } from './audit.ts'
import { type FlushFailure, isDiskFull, type LogBackend } from './backend.ts'
import type { LogBounds } from './bounds.ts'
import * as logBounds from './bounds.ts'
import { checkDeferrable, checkMaxBytes, checkMetaKey, checkOps } from './check-arguments.ts'
import { LogReporter, labelOf, type StartedWrite } from './log-reporter.ts'
import type {
  AuditFinding,
  DeferrableOp,
  LogEntry,
  LogOp,
  LogStats,
  LogStore,
  ReadLimit,
  WriteLabel,
} from './log-store.ts'
import { EntryPacker, type PackedOp } from './packed-entries.ts'
import { type PendingChanges, type PlanCounts, planOps } from './plan.ts'
import { UndeliveredRejection } from './undelivered-rejection.ts'
import { copyEntry, type EntryCopier, VisibleEntries } from './visible-entries.ts'

/** Options that every log backend accepts. */
export interface StoredLogOptions {
  /** The registry for fault injection. Default: the process-wide registry. */
  readonly failpoints?: FailpointRegistry | undefined
  /** The receiver of the log's events, such as the result of `createMetrics`. Default: none. */
  readonly observer?: StoreObserver | undefined
}

const noMeta: PendingChanges['meta'] = new Map()
const flushLabel: WriteLabel = { operation: 'flush', parts: [] }

/** The implementation of {@link LogStore} that all backends share. */
export class StoredLog implements LogStore {
  readonly #backend: LogBackend
  readonly #observer: StoreObserver | undefined
  readonly #failpoints: FailpointRegistry | undefined
  readonly #reporter: LogReporter
  readonly #readFreeBytes: CloseEvent['readFreeBytes']
  readonly #entries: VisibleEntries
  readonly #guard: WriteGuard
  readonly #undelivered = new UndeliveredRejection()
  /** The bounds of the last commit that the backend accepted. */
  #staged: LogBounds
  /** What readers see: the result of applying the deferred operations to `#staged`. */
  #visible: PendingChanges
  #deferredOps = 0
  /** A monotonic timestamp, because the wall clock can jump. */
  #oldestDeferredAt: number | undefined
  /** How many of the staged writes the backend has announced as durable. */
  #durableWrites = 0
  /** How many of them the last `flush` waits for. That call reports them itself. */
  #awaitedWrites = 0
  #isReportScheduled = false
  #isClosed = false

  /**
   * Recovers the log from `backend`. Closes the backend if recovery fails.
   * @param startedAt When the caller began to open the backend, from `performance.now()`.
   * @internal
   */
  constructor(
    backend: LogBackend,
    options: StoredLogOptions = {},
    startedAt: number = performance.now(),
    readFreeBytes?: CloseEvent['readFreeBytes'],
  ) {
    this.#backend = backend
    this.#readFreeBytes = readFreeBytes
    this.#guard = new WriteGuard({ location: `on log "${backend.name}"`, activity: 'writes' })
    this.#observer = options.observer
    this.#failpoints = options.failpoints
    this.#reporter = new LogReporter(backend.name, options.observer ?? silentObserver)
    try {
      hitNeverInDoubt(this.#failpoints, 'log.open', { log: this.name, operation: 'open' })
      this.#staged = withOpenErrors(this.name, () => recoverBounds(backend))
    } catch (error) {
      backend.end('abort')
      throw error
    }
    this.#visible = { bounds: this.#staged, meta: noMeta }
    this.#entries = new VisibleEntries(
      backend,
      () => this.#visible.bounds,
      (index, body) => this.#runRead(index, body),
    )
    this.#reporter.opened(startedAt, this.discardedTail, () => this.stats())
  }

  /**
   * Returns whether the writes of `log` go straight to this class, so that they may have packed entries. That is not
   * so for a proxy, or if the application has replaced one of the methods, as a subclass of `MemoryLog` may.
   * @internal
   */
  static takesPackedEntries(log: LogStore): boolean {
    return #backend in log && log.stage === ownMethods.stage && log.writeSync === ownMethods.writeSync
  }

  get name(): string {
    return this.#backend.name
  }

  get id(): string {
    return this.#backend.id
  }

  get observer(): StoreObserver | undefined {
    return this.#observer
  }

  get failpoints(): FailpointRegistry | undefined {
    return this.#failpoints
  }

  get discardedTail(): DiscardedTail | undefined {
    this.#assertUsable('read the discarded tail')
    const { discardedTail } = this.#backend
    return discardedTail && { ...discardedTail }
  }

  get firstIndex(): number {
    this.#assertUsable('read the first index')
    return logBounds.firstIndex(this.#visible.bounds)
  }

  get nextIndex(): number {
    this.#assertUsable('read the next index')
    return logBounds.nextIndex(this.#visible.bounds)
  }

  get compactedIndex(): number {
    this.#assertUsable('read the compacted index')
    return logBounds.compactedIndex(this.#visible.bounds)
  }

  get durableIndex(): number {
    this.#assertUsable('read the durable index')
    // A deferred `setCompactedIndex` can move the end of the log in either direction.
    const end = Math.min(logBounds.nextIndex(this.#visible.bounds), logBounds.nextIndex(this.#staged))
    return Math.min(end, this.#backend.unprovenFrom ?? this.#backend.undurableFrom)
  }

  get hasPendingWrites(): boolean {
    this.#assertUsable('check for pending writes')
    return !this.#isDurable
  }

  write(ops: readonly LogOp[]): Promise<void> {
    try {
      const label = labelOf('write', ops)
      this.#write(ops, 'background', label)
      return Promise.resolve(this.flush(label))
    } catch (error) {
      return this.#undelivered.reject(error, mayMoveEnd(ops))
    }
  }

  writeSync(ops: readonly LogOp[]): void
  /** @internal */
  writeSync(ops: readonly LogOp[], label: WriteLabel): void
  writeSync(ops: readonly LogOp[], label = labelOf('write', ops)): void {
    this.#write(ops, 'blocking', label)
  }

  stage(ops: readonly LogOp[]): void
  /** @internal */
  stage(ops: readonly LogOp[], label: WriteLabel): void
  stage(ops: readonly LogOp[], label = labelOf('write', ops)): void {
    this.#write(ops, 'background', label)
  }

  defer(ops: readonly DeferrableOp[]): void
  /** @internal */
  defer(ops: readonly DeferrableOp[], label: WriteLabel): void
  defer(ops: readonly DeferrableOp[], label = labelOf('defer', ops)): void {
    const write = this.#start(label, 'deferred')
    const counts = this.#attempt(write, ops, 'log.defer', () => this.#deferIfPossible(ops))
    if (counts !== undefined) {
      this.#reporter.deferred(write, counts)
      return
    }
    this.#write(ops, 'background', label)
    // A failed flush is reported to the observer, and poisons the log, so the next call throws.
    this.flush(label).catch(() => undefined)
  }

  flush(): Promise<void>
  /** @internal */
  flush(label: WriteLabel): Promise<void>
  flush({ operation } = flushLabel): Promise<void> {
    // Every save ends here, so it is not an async function, which would cost further promises.
    try {
      this.#assertOpen(operation)
      this.#guard.assertOutside(operation)
      if (this.#deferredOps > 0 || this.#backend.isPoisoned)
        this.#write([], 'background', { operation, parts: [] }, 'log.flush')
      this.#reportIfDurable()
      if (this.#isDurable) return Promise.resolve()
      const writes = this.#reporter.stagedCount
      this.#awaitedWrites = writes
      return this.#backend.flush(operation).then(
        () => this.#finishFlush(operation, writes),
        (cause) => this.#finishFlush(operation, writes, { cause }),
      )
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** Reports the outcome of a flush that has waited for the first `writes` writes. */
  #finishFlush(operation: string, writes: number, failure?: FlushFailure): void {
    try {
      this.#backend.finishFlush(operation, failure)
    } catch (error) {
      this.#reportIfDurable()
      const startedAt = performance.now()
      this.#reporter.poisoned({ operation, parts: [], durability: 'background', startedAt }, error)
      throw error
    }
    this.#reporter.flushed(writes)
  }

  flushSync(): void {
    this.#write([], 'blocking', flushLabel, this.#deferredOps > 0 ? 'log.flush' : undefined)
  }

  /** @param site A failpoint to hit once the arguments have been validated. */
  #write(
    ops: readonly LogOp[],
    durability: 'blocking' | 'background',
    label: WriteLabel,
    site?: string,
  ): void {
    const { operation } = label
    const write = this.#start(label, durability)
    const counts = this.#attempt(write, ops, site, (packed) => {
      const staged = this.#stage(packed, operation, durability)
      if (durability === 'blocking') {
        if (!this.#isDurable) this.#backend.flushSync(operation)
        assert(this.#isDurable, 'a blocking write is durable when it returns')
      }
      return staged
    })
    this.#reporter.staged(write, counts)
    const { stagedCount } = this.#reporter
    if (!this.#isDurable) this.#backend.whenDurable?.(() => this.#noteDurable(stagedCount))
    this.#reportIfDurable()
  }

  #start({ operation, parts }: WriteLabel, durability: Durability): StartedWrite {
    this.#assertOpen(operation)
    return { operation, parts, durability, startedAt: performance.now() }
  }

  /** Validates `ops`, and passes them to `apply` while no other write can start. Reports any failure. */
  #attempt<T>(
    write: StartedWrite,
    ops: readonly LogOp[],
    site: string | undefined,
    apply: (ops: readonly PackedOp[]) => T,
  ): T {
    const { operation } = write
    const packer = EntryPacker.acquire()
    try {
      this.#guard.enter(operation)
      try {
        this.#backend.assertUsable(operation)
        checkOps(ops)
        if (site !== undefined) hitNeverInDoubt(this.#failpoints, site, { log: this.name, operation })
        return apply(packer.packOps(ops))
      } finally {
        // Leave before the outcome is reported, because observers may write.
        this.#guard.leave()
      }
    } catch (error) {
      this.#reportIfDurable()
      if (this.#backend.isPoisoned) this.#reporter.poisoned(write, error)
      else this.#reporter.rejected(write, error, this.#deferredOps > 0)
      throw error
    } finally {
      packer.release()
    }
  }

  /** Makes `ops` visible in memory. Returns `undefined` if they need new disk space, and so must be staged. */
  #deferIfPossible(ops: readonly DeferrableOp[]): PlanCounts | undefined {
    checkDeferrable(ops)
    const { bounds, meta, counts } = planOps(this.#visible, ops.map(copyOp))
    if (!this.#backend.canDefer(meta)) return undefined
    this.#backend.reserveDeferred?.(meta)
    this.#visible = { bounds, meta }
    this.#deferredOps += ops.length
    if (ops.length > 0) this.#oldestDeferredAt ??= performance.now()
    return counts
  }

  /**
   * Passes the deferred operations and then `ops` to the backend, as one commit. The cached state moves only
   * once the backend has accepted it, so a rejected write loses nothing. Returns `undefined` for a no-op.
   */
  #stage(ops: readonly PackedOp[], operation: string, durability: Durability): PlanCounts | undefined {
    const plan = planOps(this.#visible, ops)
    const { bounds, runs, meta } = plan
    if (runs.length > 0) this.#undelivered.checkEntries(this.name, operation)
    assert(logBounds.isValidBounds(bounds), 'the bounds of the log are ordered')
    const hasChanges = runs.length > 0 || meta.size > 0 || !logBounds.boundsEqual(bounds, this.#staged)
    try {
      if (hasChanges) this.#backend.stage(plan, operation, durability)
    } catch (error) {
      // An earlier trim frees its space once it is durable. So flush what precedes this write, and retry.
      const followsDeferred = ops.length > 0 && this.#deferredOps > 0
      if (!isDiskFull(error) || (!followsDeferred && this.#isDurable)) throw error
      if (followsDeferred) this.#stage([], operation, 'blocking')
      this.#backend.flushSync(operation)
      return this.#stage(ops, operation, durability)
    }
    this.#staged = bounds
    this.#visible = { bounds, meta: noMeta }
    this.#deferredOps = 0
    this.#oldestDeferredAt = undefined
    return hasChanges ? plan.counts : undefined
  }

  get(index: number): Uint8Array | undefined {
    this.#assertUsable('get an entry')
    checkIndex('index', index)
    return this.#entries.get(index)
  }

  read(from: number, to: number, limit: ReadLimit = {}): Uint8Array[] {
    return this.#read(from, to, limit, copyEntry)
  }

  /**
   * Returns `log.read(from, to, limit).map(copy)`. It skips the copies of `read`, unless the application has wrapped
   * the log or replaced that method.
   * @internal
   */
  static readWith<T>(log: LogStore, from: number, to: number, limit: ReadLimit, copy: EntryCopier<T>): T[] {
    return #backend in log && log.read === ownMethods.read
      ? log.#read(from, to, limit, copy)
      : log.read(from, to, limit).map(copy)
  }

  #read<T>(from: number, to: number, limit: ReadLimit, copy: EntryCopier<T>): T[] {
    this.#assertUsable('read entries')
    checkIndex('from', from)
    checkIndex('to', to)
    checkOptions(limit, ['maxBytes'])
    const { maxBytes = Number.POSITIVE_INFINITY } = limit
    checkMaxBytes(maxBytes)
    return this.#entries.read(from, to, maxBytes, copy)
  }

  entries(from?: number, to?: number): IterableIterator<LogEntry> {
    this.#assertUsable('iterate over entries')
    if (from !== undefined) checkIndex('from', from)
    if (to !== undefined) checkIndex('to', to)
    return from === undefined ? this.#iterateStored(to) : this.#iterateRange(from, to)
  }

  // Both iterators look up each entry separately, because the caller may write to the log between two of them.

  *#iterateStored(to = Number.POSITIVE_INFINITY): IterableIterator<LogEntry> {
    for (let from = 0; ;) {
      this.#assertUsable('iterate over entries')
      const index = this.#entries.firstPresent(from)
      if (index === undefined || index >= to) return
      from = index + 1
      yield this.#entries.at(index)
    }
  }

  *#iterateRange(from: number, to: number | undefined): IterableIterator<LogEntry> {
    for (let index = from; ; index++) {
      this.#assertUsable('iterate over entries')
      if (to === undefined ? index === this.nextIndex : index >= to) return
      yield this.#entries.at(index)
    }
  }

  getMeta(key: string): Uint8Array | undefined {
    this.#assertUsable('read metadata')
    checkMetaKey(key)
    const { meta } = this.#visible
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
    const { bounds } = this.#visible
    return {
      firstIndex: logBounds.firstIndex(bounds),
      nextIndex: logBounds.nextIndex(bounds),
      compactedIndex: logBounds.compactedIndex(bounds),
      entries: this.#entries.count(),
      deferredOps: this.#deferredOps,
      oldestDeferredMs: this.#oldestDeferredAt === undefined ? 0 : performance.now() - this.#oldestDeferredAt,
      longestWaitMs: 0,
      isPoisoned: this.#backend.isPoisoned,
      ...this.#backend.stats(),
    }
  }

  audit(): readonly AuditFinding[] {
    this.#assertUsable('audit')
    return auditLog(this.#backend, this.#staged)
  }

  close(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('close')
    this.#backend.releaseHolds?.()
    const { isPoisoned } = this.#backend
    try {
      this.#write([], 'blocking', { operation: 'close', parts: [] }, 'log.close')
    } catch (error) {
      // A poisoned log closes without an error. The attempt only reports the writes that it lost.
      if (!isPoisoned) throw error
    } finally {
      this.#end('close')
    }
  }

  abort(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('abort')
    this.#end('abort')
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  get #isDurable(): boolean {
    return this.#backend.undurableFrom === Number.POSITIVE_INFINITY
  }

  #end(mode: 'close' | 'abort'): void {
    this.#isClosed = true
    try {
      // Another log's flush may have made writes durable, whose own `flush` has not reported them yet.
      this.#reportIfDurable()
      this.#backend.end(mode)
    } catch (error) {
      this.#reporter.poisoned(
        { operation: 'close', durability: 'blocking', startedAt: performance.now() },
        error,
      )
      throw error
    } finally {
      this.#reporter.ended(this.#backend.isPoisoned, this.#readFreeBytes)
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

  #reportIfDurable(): void {
    if (this.#backend.isPoisoned) return
    this.#reporter.flushed(this.#isDurable ? this.#reporter.stagedCount : this.#durableWrites)
  }

  /** Reports in a microtask, because the observer may write, and the backend is in the middle of a flush. */
  #noteDurable(writes: number): void {
    this.#durableWrites = writes
    if (this.#isReportScheduled || writes === this.#awaitedWrites) return
    this.#isReportScheduled = true
    void Promise.resolve().then(() => {
      this.#isReportScheduled = false
      this.#reportIfDurable()
    })
  }

  #assertOpen(operation: string): void {
    if (this.#isClosed) throw new ClosedError('store', this.name, { operation })
  }

  #assertUsable(operation: string): void {
    this.#assertOpen(operation)
    this.#backend.assertUsable(operation)
  }
}

const { read, stage, writeSync } = StoredLog.prototype
const ownMethods = { read, stage, writeSync }

const kindsThatKeepEnd: readonly unknown[] = ['setMeta', 'deleteMeta', 'trim']

/** Returns whether `ops`, which may be invalid, could have been meant to change the index of the next entry. */
function mayMoveEnd(ops: readonly LogOp[]): boolean {
  return !Array.isArray(ops) || !throughFirstHole(ops).every((op) => kindsThatKeepEnd.includes(op?.kind))
}

/** The log and its caller never share a buffer. */
function copyOptionalBytes(bytes: Uint8Array | undefined): Uint8Array | undefined {
  return bytes && new Uint8Array(bytes)
}

/** Copies the operation's value, because the caller may reuse its buffer while the operation is deferred. */
function copyOp(op: DeferrableOp): DeferrableOp {
  return op.kind === 'setMeta' ? { ...op, value: new Uint8Array(op.value) } : op
}

/**
 * Loads the bounds and checks them against the entries at both ends of the log, without scanning the rest.
 * @throws {CorruptionError} If they disagree.
 */
function recoverBounds(backend: LogBackend): LogBounds {
  const bounds = backend.loadBounds()
  const { denseFrom, end } = bounds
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
  return bounds
}
