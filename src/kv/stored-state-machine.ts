/**
 * The `KeyValueStore` implementation shared by all backends. Each batch is validated, planned and written
 * before waiters and observers are notified. A mutex serializes writes. Reads are synchronous, so they never
 * observe a partially applied batch.
 */
import { strict as assert } from 'node:assert'
import {
  CorruptionError,
  checkIndex,
  FormatVersionError,
  hitFailpoint,
  notify,
  reasonOf,
  reportOpenFailure,
  type StateSite,
  type StateStats,
  type StoreObserver,
  silentObserver,
  stateSites,
  WriteFailedError,
} from '../base/index.ts'
import type { StateBackend } from './backend.ts'
import type { ApplyEntry } from './core/check-batch.ts'
import type { AppliedMembership, AppliedState } from './core/values.ts'
import { DivergenceError, UndecodableEntryError } from './errors.ts'
import type {
  ApplyOptions,
  ApplyReport,
  CreateSnapshotRequest,
  DigestOptions,
  ExpiryView,
  GetMultiResult,
  KeyValueStore,
  ReadValue,
  RecoveryInfo,
  ScanOptions,
  ScanResult,
  StateDigest,
  StateMachineState,
  StateSize,
  StateView,
} from './key-value-store.ts'
import type { SnapshotInstall, SnapshotManifest, SnapshotSource } from './snapshots/manifest.ts'
import { StateSnapshots } from './snapshots/state-snapshots.ts'
import { AppliedWaiters } from './stored/applied-waiters.ts'
import { buildApplyReport, prepareBatch } from './stored/apply-batch.ts'
import { deepDigest } from './stored/deep-digest.ts'
import { Lifecycle } from './stored/lifecycle.ts'
import { Mutex } from './stored/mutex.ts'
import {
  resolveStateMachineOptions,
  type StateMachineOptions,
  type StateMachineSettings,
} from './stored/options.ts'
import { PinnedView } from './stored/pinned-view.ts'
import { checkLimit, readMany, readValue, scanState } from './stored/reads.ts'
import { findExpired, StoredExpiries, visibleSize } from './stored/stored-expiries.ts'

export class StoredStateMachine implements KeyValueStore {
  readonly name: string
  readonly expiries: ExpiryView
  readonly #backend: StateBackend
  readonly #settings: StateMachineSettings
  readonly #observer: StoreObserver
  readonly #lifecycle: Lifecycle
  readonly #mutex = new Mutex()
  readonly #waiters = new AppliedWaiters()
  readonly #views = new Set<StateView>()
  readonly #snapshots: StateSnapshots
  #opening: Promise<RecoveryInfo> | undefined
  #closing: Promise<void> | undefined

  /** @throws {InvalidArgumentError} If an option is out of range. */
  constructor(backend: StateBackend, options: StateMachineOptions = {}) {
    this.name = backend.name
    this.#backend = backend
    this.#settings = resolveStateMachineOptions(options)
    this.#observer = options.observer ?? silentObserver
    this.#lifecycle = new Lifecycle(this.name)
    this.#settings.failpoints?.declare(stateSites)
    this.expiries = new StoredExpiries(() => this.#requireServing('read the expiry index'))
    this.#snapshots = new StateSnapshots({
      backend,
      settings: this.#settings,
      observer: this.#observer,
      mutex: this.#mutex,
      fail: (error) => this.#fail(error),
      whenDurable: (capture) => this.#whenDurable('create a snapshot', capture),
      onReplaced: () => this.#waiters.settle(backend.metadata.applied),
    })
  }

  get clusterId(): string {
    return this.#settings.format.clusterId
  }

  get state(): StateMachineState {
    return this.#lifecycle.state
  }

  open(): Promise<RecoveryInfo> {
    if (this.state === 'closed') return Promise.reject(this.#lifecycle.unavailableError('open'))
    this.#opening ??= this.#open().catch((error: unknown) => {
      throw reportOpenFailure(this.#observer, { log: this.name, store: 'state' }, error)
    })
    return this.#opening
  }

  async start(): Promise<void> {
    if (this.state === 'created') await this.open()
    this.#lifecycle.assertOpen('start')
    this.#lifecycle.transitionTo('running')
  }

  async stop(): Promise<void> {
    this.#lifecycle.assertOpen('stop')
    this.#lifecycle.transitionTo('stopped')
    await this.flush()
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  simulateCrash(): void {
    if (this.state === 'closed') return
    const wasOpen = this.state !== 'created'
    const hasFailed = this.state === 'failed'
    this.#markClosed()
    this.#snapshots.close()
    this.#backend.simulateCrash()
    if (wasOpen) notify(() => this.#observer.onStateClose?.({ log: this.name, hasFailed }))
  }

  applied(): AppliedState {
    this.#lifecycle.assertOpen('read the applied index')
    return this.#backend.metadata.applied
  }

  durableApplied(): AppliedState {
    this.#lifecycle.assertOpen('read the durable index')
    return this.#backend.durable
  }

  membership(): AppliedMembership | undefined {
    this.#lifecycle.assertOpen('read the membership')
    const { membership } = this.#backend.metadata
    return membership && { at: membership.at, bytes: new Uint8Array(membership.bytes) }
  }

  applyBatch(entries: readonly ApplyEntry[], options: ApplyOptions = {}): Promise<ApplyReport> {
    return this.#mutex.run(async () => {
      this.#lifecycle.assertServing('apply')
      const startedAt = performance.now()
      try {
        const report = await this.#apply(entries, options)
        this.#reportApplied(report, performance.now() - startedAt)
        return report
      } catch (error) {
        this.#reportApplyFailure(error, performance.now() - startedAt)
        throw error
      }
    })
  }

  async waitApplied(index: number, signal?: AbortSignal): Promise<AppliedState> {
    checkIndex('index', index)
    this.#lifecycle.assertOpen('wait')
    signal?.throwIfAborted()
    const { applied } = this.#backend.metadata
    return applied.index >= index ? applied : this.#waiters.wait(index, signal)
  }

  get(key: Uint8Array): ReadValue | undefined {
    return this.#guardRead(() => readValue(this.#requireServing('get'), key))
  }

  getMulti(keys: readonly Uint8Array[]): GetMultiResult {
    return this.#guardRead(() => readMany(this.#requireServing('get'), keys))
  }

  scan(options: ScanOptions): ScanResult {
    return this.#guardRead(() => scanState(this.#requireServing('scan'), options))
  }

  view(): StateView {
    const view = new PinnedView(
      this.#requireServing('create a view').pin(),
      this.#settings.maxViewAgeMs,
      () => this.#views.delete(view),
    )
    this.#views.add(view)
    return view
  }

  size(): StateSize {
    return this.#guardRead(() => visibleSize(this.#requireServing('read the size')))
  }

  createSnapshot(request: CreateSnapshotRequest = {}): Promise<SnapshotManifest> {
    return this.#whenOpen('create a snapshot', () => this.#snapshots.create(request))
  }

  currentSnapshot(): Promise<SnapshotManifest | undefined> {
    return this.#whenOpen('find the current snapshot', async () => (await this.#snapshots.list())[0])
  }

  listSnapshots(): Promise<SnapshotManifest[]> {
    return this.#whenOpen('list snapshots', () => this.#snapshots.list())
  }

  openSnapshot(id: string): Promise<SnapshotSource> {
    return this.#whenOpen('open a snapshot', () => this.#snapshots.open(id))
  }

  beginInstall(manifest: SnapshotManifest): Promise<SnapshotInstall> {
    return this.#whenOpen('install a snapshot', () => this.#snapshots.beginInstall(manifest))
  }

  flush(): Promise<AppliedState> {
    return this.#whenDurable('flush', () => this.#backend.durable)
  }

  checkpoint(): Promise<AppliedState> {
    return this.#write('checkpoint', () => this.#backend.checkpoint())
  }

  async reset(): Promise<void> {
    await this.#write('reset', () => this.#snapshots.reset())
  }

  collectExpired(limit: number): Promise<number> {
    return this.#mutex.run(async () => {
      this.#lifecycle.assertOpen('collect')
      checkLimit(limit)
      this.#hitFailpoint('state.collect', 'collect')
      const expired = findExpired(this.#backend, limit)
      if (expired.length === 0) return 0
      await this.#guardWrite(() => this.#backend.collect(expired))
      notify(() => this.#observer.onCollect?.({ log: this.name, keys: expired.length }))
      return expired.length
    })
  }

  async digest(options: DigestOptions = {}): Promise<StateDigest> {
    this.#lifecycle.assertOpen('compute a digest')
    const { applied } = this.#backend.metadata
    if (options.deep !== true) return { at: applied, rollingChecksum: applied.rollingChecksum }
    const pin = await this.#whenDurable('compute a digest', () => this.#backend.pin())
    try {
      const at = pin.metadata.applied
      return { at, rollingChecksum: at.rollingChecksum, sha256: await deepDigest(pin, this.#backend.format) }
    } finally {
      pin.release()
    }
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  async #open(): Promise<RecoveryInfo> {
    const startedAt = performance.now()
    this.#hitFailpoint('state.open', 'open')
    const recovery = await this.#backend.recover(this.#settings.format)
    try {
      const unusableSnapshots = await this.#snapshots.recover()
      if (this.state === 'closed') throw this.#lifecycle.unavailableError('open')
      this.#lifecycle.transitionTo('stopped')
      const { applied } = this.#backend.metadata
      const durationMs = performance.now() - startedAt
      const event = {
        log: this.name,
        durationMs,
        appliedIndex: applied.index,
        discardedTail: recovery.discardedTail,
        stats: () => this.#stats(),
      }
      notify(() => this.#observer.onStateOpen?.(event))
      return { ...recovery, applied, durationMs, unusableSnapshots }
    } catch (error) {
      this.#snapshots.close()
      await this.#backend.close()
      throw error
    }
  }

  async #close(): Promise<void> {
    const wasOpen = this.state !== 'created' && this.state !== 'closed'
    const hasFailed = this.state === 'failed'
    await this.#opening?.catch(() => undefined)
    this.#markClosed()
    this.#snapshots.close()
    await this.#mutex.idle()
    await this.#snapshots.idle()
    await this.#backend.close()
    if (wasOpen) notify(() => this.#observer.onStateClose?.({ log: this.name, hasFailed }))
  }

  /** Rejects pending waiters and all future calls, and releases open views. */
  #markClosed(): void {
    this.#lifecycle.transitionTo('closed')
    this.#waiters.rejectAll(this.#lifecycle.unavailableError('wait'))
    for (const view of this.#views) view.release()
  }

  async #apply(entries: readonly ApplyEntry[], { wantPrev = false }: ApplyOptions): Promise<ApplyReport> {
    const prepared = this.#guardPlanning(() =>
      prepareBatch(this.#backend, entries, { settings: this.#settings, wantPrev }),
    )
    const { plan, collected } = prepared
    if (plan !== undefined) {
      const { after, encoded, rows } = plan
      this.#hitFailpoint('state.apply.before', 'apply')
      await this.#guardWrite(() => this.#backend.write({ after, encoded, rows, collected }))
      assert(this.#backend.metadata === after, 'the backend must adopt the written metadata object')
      this.#afterWrite()
      this.#waiters.settle(this.#backend.metadata.applied)
      if (collected.length > 0) {
        notify(() => this.#observer.onCollect?.({ log: this.name, keys: collected.length }))
      }
    }
    return buildApplyReport(prepared, this.#backend.metadata.applied)
  }

  #afterWrite(): void {
    try {
      this.#hitFailpoint('state.apply.after', 'apply')
    } catch (cause) {
      const failure = new WriteFailedError({
        log: this.name,
        operation: 'apply',
        reason: 'injected',
        inDoubt: true,
        cause,
      })
      this.#fail(failure)
      throw failure
    }
  }

  /** Runs batch validation and planning, and fails the store if the error makes it unsafe to continue. */
  #guardPlanning<T>(body: () => T): T {
    try {
      return body()
    } catch (error) {
      const isFatal =
        error instanceof UndecodableEntryError ||
        error instanceof DivergenceError ||
        error instanceof CorruptionError ||
        error instanceof FormatVersionError
      if (isFatal) this.#fail(error)
      throw error
    }
  }

  /** Runs a backend write. An error fails the store unless it guarantees that nothing was written. */
  async #guardWrite(body: () => void | Promise<void>): Promise<void> {
    try {
      await body()
    } catch (error) {
      const isRecoverable = error instanceof WriteFailedError && !error.inDoubt
      if (!isRecoverable) this.#fail(error)
      throw error
    }
  }

  #write(operation: string, body: () => void | Promise<void>): Promise<AppliedState> {
    return this.#mutex.run(async () => {
      this.#lifecycle.assertOpen(operation)
      await this.#guardWrite(body)
      return this.#backend.durable
    })
  }

  #whenDurable<T>(operation: string, body: () => T): Promise<T> {
    return this.#mutex.run(async () => {
      this.#lifecycle.assertOpen(operation)
      await this.#guardWrite(() => this.#backend.sync())
      return body()
    })
  }

  async #whenOpen<T>(operation: string, body: () => Promise<T>): Promise<T> {
    this.#lifecycle.assertOpen(operation)
    return body()
  }

  #requireServing(operation: string): StateBackend {
    this.#lifecycle.assertServing(operation)
    return this.#backend
  }

  #guardRead<T>(body: () => T): T {
    try {
      return body()
    } catch (error) {
      if (error instanceof CorruptionError || error instanceof FormatVersionError)
        this.#reportCorruption(error)
      throw error
    }
  }

  #fail(error: unknown): void {
    this.#lifecycle.fail(error)
    this.#waiters.rejectAll(this.#lifecycle.unavailableError('wait'))
  }

  #hitFailpoint(site: StateSite, operation: string): void {
    hitFailpoint(this.#settings.failpoints, site, { log: this.name, operation })
  }

  #stats(): StateStats {
    const { metadata, durable } = this.#backend
    const { keys, expiringKeys } = visibleSize(this.#backend)
    return {
      appliedIndex: metadata.applied.index,
      durableIndex: durable.index,
      keys,
      expiringKeys,
      expiredKeys: this.#backend.counts().keys - keys,
      sizeBytes: this.#backend.sizeBytes(),
      hasFailed: this.state === 'failed',
    }
  }

  #reportApplied({ results, applied }: ApplyReport, durationMs: number): void {
    if (this.#observer.onApply === undefined) return
    const counts = new Map<string, number>()
    for (const { code } of results) counts.set(code, (counts.get(code) ?? 0) + 1)
    const event = { log: this.name, durationMs, appliedIndex: applied.index, results: counts }
    notify(() => this.#observer.onApply?.(event))
  }

  #reportApplyFailure(error: unknown, durationMs: number): void {
    if (error instanceof CorruptionError) this.#reportCorruption(error)
    const reason = reasonOf(error)
    notify(() => this.#observer.onApplyFailure?.({ log: this.name, durationMs, reason, error }))
  }

  #reportCorruption(error: Error): void {
    notify(() => this.#observer.onReadFailure?.({ log: this.name, error }))
  }
}
