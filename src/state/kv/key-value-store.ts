/** The API shared by both backends. A queue serializes writes, and reads are synchronous. */
import { createHash } from 'node:crypto'
import type { Codec } from '../../base/codec/index.ts'
import { freeBytesReader } from '../../base/files/index.ts'
import {
  type ByteSource,
  type CloseEvent,
  CorruptionError,
  checkBoolean,
  checkFields,
  checkIndex,
  checkOptions,
  HoldfastError,
  IdentityMismatchError,
  invalidArgument,
  messageOf,
  notify,
  ReadFailedError,
  reportOpenFailure,
  SnapshotError,
  SourceReader,
  type StateStats,
  toRecoverableError,
  WriteFailedError,
} from '../../base/index.ts'
import type { MachineDisk, MachineOwner, StateMachine } from '../index.ts'
import type { BackendRecovery, StateBackend, StateBuilder } from './backend.ts'
import { type BatchCommand, checkCommandList, copyBatch, copyPosition } from './commands/check-batch.ts'
import { type Command, checkNoTtl, copyCommand, createCommandCodec } from './commands/command.ts'
import type { ApplyResult } from './commands/plan-batch.ts'
import {
  type AppliedState,
  initialAppliedState,
  positionFields,
  type StatePosition,
} from './commands/values.ts'
import { completeDiscard, discardState } from './discard-state.ts'
import { invalidImageError, readState } from './snapshot/decode-state.ts'
import { encodeBlocks, encodeState } from './snapshot/encode-state.ts'
import { Lifecycle } from './store/lifecycle.ts'
import {
  resolveStateMachineOptions,
  type StateMachineOptions,
  type StateMachineSettings,
} from './store/options.ts'
import { ReadClock } from './store/read-clock.ts'
import { checkLimit, readMany, readValue, scanState } from './store/reads.ts'
import { StateWriter } from './store/state-writer.ts'
import { findExpired, StoredExpiries } from './store/stored-expiries.ts'
import type { VisibleState } from './store/visible-state.ts'
import { type WatchEvent, Watchers, type WatchOptions } from './store/watchers.ts'
import { WriteQueue } from './store/write-queue.ts'
import type {
  DigestOptions,
  ExpiryView,
  GetMultiResult,
  ReadValue,
  ScanOptions,
  ScanResult,
  StateDigest,
  StateMachineState,
  StateSize,
  StateSnapshot,
} from './types.ts'

/** Delay before background collection starts or retries. In a busy store, batches usually finish it first. */
const collectAfterMs = 1000
/** Pause between two steps of background collection, in which other work runs. */
const collectPauseMs = 1

/**
 * A deterministic key-value state machine. Pass it unopened to an `Applier`, which will open and
 * close it. Without a consensus log, call {@link start} and {@link execute} instead.
 *
 * All methods except `start`, `close` and `abort` throw `NotServingError` before the store is
 * open, `PoisonedError` after it has failed, and `ClosedError` after it is closed. Reading keys and
 * applying commands also require the store to be started.
 */
export class KeyValueStore implements StateMachine<Command, ApplyResult> {
  /** Name used in errors and metrics. */
  readonly name: string
  readonly expiries: ExpiryView
  readonly codec: Codec<Command>
  /**
   * Called by the owner, such as an `Applier`.
   * `open` throws `IdentityMismatchError` for a state that another log created.
   * It also reopens a store that its owner has closed or failed to open. `discard` throws
   * `LogLockedError` while the store is open.
   */
  readonly disk: MachineDisk = {
    open: async (owner) => {
      checkFields('owner', owner, ['storeId', 'onCorrupt'])
      if (typeof owner.storeId !== 'string' || owner.storeId === '')
        throw invalidArgument('owner.storeId', "the log's id", owner.storeId)
      if (this.#owner !== undefined && (this.state === 'closed' || this.state === 'created'))
        await this.#renew(this.#closeCalls)
      this.#owner = owner
      await this.start()
      // Opening the state compares it with its owner. But if the caller had already started the store, that
      // happened before there was an owner.
      this.#checkOwner()
      return this.applied()
    },
    flush: () => this.#whenDurable('flush', () => undefined),
    close: () => this.close(),
    discard: async () => {
      const closeCalls = this.#closeCalls
      await Promise.allSettled([this.#opening, this.#closing])
      const { name, directory } = this.#backend
      discardState({ name, directory, allowUnlocked: this.#settings.allowUnlocked })
      // After a discard, the next open needs a new backend. `open` creates one only if the store has had an
      // owner, so for any other store, create it here.
      if (this.#owner === undefined) await this.#renew(closeCalls)
    },
  }
  readonly #createBackend: () => StateBackend
  readonly #settings: StateMachineSettings
  /** Aborted when the current backend starts to close. */
  #releaseHolds = new AbortController()
  readonly #queue = new WriteQueue(() => this.#writer.commit())
  readonly #watchers = new Watchers((error) => this.#reportReadError(error))
  /** Images and the sources of restores, which closing releases. */
  readonly #pins = new Set<{ release(): void }>()
  #backend: StateBackend
  #lifecycle: Lifecycle
  #writer: StateWriter
  #clock = new ReadClock()
  /** The owner that opened this store, if any. */
  #owner: MachineOwner | undefined
  #opening: Promise<void> | undefined
  #closing: Promise<void> | undefined
  /** Counts the calls of `close` and `abort`, so that a reopen notices one that came while it waited. */
  #closeCalls = 0
  /** Set from the time that a step of background collection is scheduled until it starts. */
  #cancelCollection: (() => void) | undefined

  /** @internal */
  constructor(createBackend: () => StateBackend, options: StateMachineOptions = {}) {
    const backend = createBackend()
    this.name = backend.name
    this.#createBackend = createBackend
    this.#backend = backend
    this.#settings = resolveStateMachineOptions(options)
    this.#lifecycle = new Lifecycle(this.name)
    this.#writer = new StateWriter(backend, this.#settings, this.#lifecycle, this.#watchers)
    this.codec = createCommandCodec(this.#settings.isTtlEnabled)
    this.expiries = new StoredExpiries(
      (query) => this.#read('read the expiry index', query),
      () => this.size(),
    )
  }

  get state(): StateMachineState {
    return this.#lifecycle.state
  }

  /**
   * Starts or resumes serving. The first call recovers the state from disk. Idempotent.
   *
   * @throws {LogNotFoundError} If there is no state, and `create` is not set.
   * @throws {IdentityMismatchError} If the directory holds another kind of store, or a state of the other backend.
   */
  async start(): Promise<void> {
    if (this.state === 'created') {
      this.#opening ??= this.#open().catch((error: unknown) => {
        throw reportOpenFailure(this.#settings.observer, this.#eventContext, error)
      })
      await this.#opening
    }
    this.#lifecycle.assertOpen('start')
    this.#lifecycle.transitionTo('running')
    this.#scheduleCollection(collectAfterMs)
  }

  /** Stops serving and flushes. Idempotent. */
  async stop(): Promise<void> {
    this.#lifecycle.assertOpen('stop')
    this.#lifecycle.transitionTo('stopped')
    await this.flush()
  }

  /**
   * Ends all snapshots and restores, then flushes and closes the store. It closes the store even if the flush
   * fails. Idempotent.
   *
   * @throws {WriteFailedError | PoisonedError} If applied batches could not be made durable, now or in the
   *   background. A store whose {@link state} is `failed` has already thrown its error, and closes without one.
   * @throws {ClosedError} If {@link abort} prevented the flush.
   */
  close(): Promise<void> {
    this.#closeCalls += 1
    // As in a log, a call on a store that is already closed does not repeat the error.
    this.#closing ??= this.#close().finally(() => {
      this.#closing = Promise.resolve()
    })
    return this.#closing
  }

  /**
   * Closes the store immediately without writing anything, as SIGKILL would. Calls in progress reject, except a
   * close that is already flushing. Such a close, or an open, keeps the directory locked until it settles. So
   * does a write that is still in flight after a failure, so reopen with backoff on `LogLockedError`.
   */
  abort(): void {
    this.#closeCalls += 1
    if (this.state === 'closed') return
    this.#closing ??= Promise.resolve()
    this.#lifecycle.isAborted = true
    this.#markClosed()
    this.#backend.abort()
  }

  /** Returns the position of the last applied command, which may not be durable yet. */
  applied(): AppliedState {
    this.#lifecycle.assertOpen('read the applied index')
    return this.#backend.applied
  }

  /** Returns the rolling checksum of the effects of all commands, which nodes compare to detect divergence. */
  checksum(): number {
    return this.applied().rollingChecksum
  }

  /** Returns the last applied position that would survive a power failure. */
  durableApplied(): AppliedState {
    this.#lifecycle.assertOpen('read the durable index')
    return this.#backend.durable
  }

  /**
   * Applies any number of committed commands atomically, and advances to `through`. Concurrent calls run in
   * call order. The changes become durable in the background or at the next {@link flush}.
   *
   * @param commands Revisions must be consecutive, apart from jumps of `minRevisionJump` or more. Indexes may
   *   have gaps, and may repeat within the batch. They are copied, so the caller may reuse its buffers at once.
   * @throws {InvalidArgumentError} If an argument has the wrong type, the batch has more than 1,000 MiB, or it
   *   does not continue from {@link applied}. Nothing is applied.
   * @throws {CorruptionError} If a stored row is corrupt. Nothing is applied and the store fails.
   * @throws {WriteFailedError} If `inDoubt` is set, the store fails. Otherwise nothing is applied.
   */
  applyBatch(commands: readonly BatchCommand[], through: StatePosition): Promise<readonly ApplyResult[]> {
    let batch: ReturnType<typeof copyBatch>
    try {
      batch = copyBatch(commands, through)
    } catch (error) {
      this.#reportFailure('apply', error)
      return Promise.reject(error)
    }
    return this.#queue.run(() => {
      this.#lifecycle.assertServing('apply')
      return this.#apply(...batch, () => this.#clock.noteCallersTime())
    })
  }

  /**
   * Like {@link applyBatch}, but assigns the positions itself, for a store without a consensus log. The batch
   * is durable when the promise resolves, and readable a little earlier. Concurrent calls share one flush.
   *
   * @param commands They are copied, so the caller may reuse its buffers at once.
   * @param options `time` is in milliseconds. Default: the system's clock. After a call with a `time`, or one of
   *   `applyBatch`, reads no longer follow the system's clock until the store is reopened: a key then expires
   *   only when a batch advances the time, which an empty list also does.
   * @throws {WriteFailedError} If `inDoubt` is set, the store fails, and the batch may or may not survive. That is
   *   so for every failed flush. Otherwise nothing is applied.
   * @throws {ClosedError} After `close`, nothing is applied. After `abort`, the batch may or may not survive.
   * @throws {IdentityMismatchError} If the state belongs to a consensus log.
   */
  async execute(
    commands: readonly Command[],
    options: { readonly time?: number | undefined } = {},
  ): Promise<readonly ApplyResult[]> {
    this.#lifecycle.assertServing('execute')
    checkCommandList(commands, (command) => command)
    checkOptions(options, ['time'])
    const copies = Array.from(commands, copyCommand)
    const { time: callersTime } = options
    if (callersTime !== undefined) checkIndex('time', callersTime)
    return await this.#queue.runDurably(async () => {
      this.#lifecycle.assertServing('execute')
      if (this.#isOwned)
        throw new IdentityMismatchError(
          `state machine "${this.name}"`,
          'it belongs to a consensus log. Propose the commands instead',
        )
      if (!this.#settings.isTtlEnabled) copies.forEach(checkNoTtl)
      // Reads go on meanwhile. If the batch took its time first, it could renew a key that a read has found expired.
      await this.#writer.waitForRoom()
      if (this.#lifecycle.isAborted) throw this.#lifecycle.unavailableError('execute')
      if (callersTime !== undefined) this.#clock.noteCallersTime()
      const time = callersTime ?? this.#clock.timeOfBatch()
      const index = this.#backend.applied.index + 1
      let { term, revision } = this.#backend.applied
      const batch = copies.map((command) => ({ index, term, time, revision: ++revision, command }))
      return this.#apply(batch, { index, term, time, revision })
    })
  }

  /** Returns the earliest expiry time that no batch has reached yet, or `undefined` if there is none. */
  nextDeadline(): number | undefined {
    return this.#read('read the expiry index', () => this.#writer.nextDeadline())
  }

  /**
   * Returns the value of `key`, or `undefined` if it is missing or expired. Without an engine, this and all other
   * reads use the later of the applied time and the system's clock, which never goes back while the store is open.
   *
   * @throws {CorruptionError} If the stored row is corrupt, or a row that could hide it.
   */
  get(key: Uint8Array): ReadValue | undefined {
    return this.#read('get', (state, time) => readValue(state, time, key))
  }

  /** Reads several keys at the same position. */
  getMulti(keys: readonly Uint8Array[]): GetMultiResult {
    return this.#read('get', (state, time) => readMany(state, time, keys))
  }

  /** Returns one page of keys in byte order. */
  scan(options: ScanOptions): ScanResult {
    return this.#read('scan', (_, time) => scanState(this.#writer.visible, time, options))
  }

  /** Returns the size of the live data. It reads each key that has expired since the last call. */
  size(): StateSize {
    return this.#read('read the size', ({ applied }, time) => {
      const { keys, expiringKeys, bytes } = this.#writer.visible.totalsAt(time)
      return { keys, expiringKeys, bytes, quotaBytes: applied.quotaBytes }
    })
  }

  /**
   * Yields a `reset` with the contents under `prefix`, and then each change in order, until the store closes.
   * Another `reset` replaces the changes after a restore, when the consumer falls too far behind, or when
   * more than 1,000 keys expire in one batch. A touch produces no event.
   *
   * @internal
   */
  watch(prefix: Uint8Array, options: WatchOptions = {}): AsyncGenerator<WatchEvent, void, undefined> {
    this.#lifecycle.assertServing('watch')
    const state = (): VisibleState | undefined => {
      if (this.state === 'closed') return undefined
      this.#lifecycle.assertOpen('watch')
      return this.#writer.visible
    }
    return this.#watchers.watch(state, prefix, options)
  }

  /** Flushes and captures the state. Batches can be applied while the image is read. */
  snapshot(): Promise<StateSnapshot> {
    return this.#whenDurable('create a snapshot', () => {
      try {
        this.#writer.hitNeverInDoubt('state.snapshot.begin', 'create a snapshot')
      } catch (error) {
        this.#reportFailure('snapshot', error)
        throw error
      }
      return this.#pinImage(encodeState)
    })
  }

  /**
   * Atomically and durably replaces the state with a snapshot of either backend. Reads see the old state
   * until then, and it remains active if the call fails. A call that fails also closes `data`.
   *
   * @throws {SnapshotError} `corrupt` or `incomplete`. `mismatch` if the snapshot was not taken at `at`, or if
   *   the state belongs to a consensus log and has applied a later index.
   * @throws {FormatVersionError} If the snapshot has another format version.
   * @throws {WriteFailedError} If `inDoubt` is set, the store fails, and either state may survive.
   * @throws Any error of `data` that is not Holdfast's own, such as that of a broken connection.
   */
  async restore(data: ByteSource, at: StatePosition): Promise<void> {
    const source = new SourceReader(data)
    this.#pins.add(source)
    try {
      this.#lifecycle.assertOpen('restore')
      const position = copyPosition('at', at)
      await this.#exclusive('restore', undefined, async () => {
        try {
          if (this.#isOwned) checkNotBackward(position, this.#backend.applied)
          this.#writer.hitNeverInDoubt('state.install.build', 'install')
          const chunks = whileValid(source, () => this.#lifecycle.assertOpen('restore'))
          await this.#writer.replace(await buildState(this.#backend, chunks, position), 'install')
        } catch (error) {
          const { failure } = source
          if (failure && !(failure.error instanceof HoldfastError)) throw failure.error
          this.#reportFailure('state_restore', error)
          throw error
        }
      })
    } catch (error) {
      source.release()
      throw error
    } finally {
      this.#pins.delete(source)
    }
  }

  /** Makes all applied batches durable and returns the durable position. */
  flush(): Promise<AppliedState> {
    return this.#whenDurable('flush', () => this.#backend.durable)
  }

  /** Flushes, and writes a full checkpoint if the backend uses them. New batches wait until it completes. */
  checkpoint(): Promise<AppliedState> {
    return this.#exclusive('checkpoint', undefined, async () => {
      await this.#writer.guard('checkpoint', () => this.#backend.checkpoint())
      return this.#backend.durable
    })
  }

  /**
   * Atomically and durably returns the store to its initial empty state.
   *
   * @throws {IdentityMismatchError} If the state belongs to a consensus log.
   */
  reset(): Promise<void> {
    return this.#exclusive('reset', 'state_reset', async () => {
      if (this.#isOwned)
        throw new IdentityMismatchError(
          `state machine "${this.name}"`,
          'it belongs to a consensus log. Propose deletions instead',
        )
      await this.#writer.replace(await buildEmptyState(this.#backend), 'reset')
    })
  }

  /** Garbage-collects up to `limit` expired keys and returns them in expiry order. Reads are not affected. */
  collectExpired(limit: number): Promise<Buffer[]> {
    return this.#exclusive('collect', 'state_collect', () => {
      checkLimit(limit)
      return this.#writer.collect(limit)
    })
  }

  /** Returns checksums for comparing replicas. They depend on neither the backend nor batch boundaries. */
  async digest(options: DigestOptions = {}): Promise<StateDigest> {
    checkOptions(options, ['deep'])
    const { deep = false } = options
    checkBoolean('deep', deep)
    const applied = this.applied()
    if (!deep) return { at: applied, rollingChecksum: applied.rollingChecksum }
    const { at, data, release } = await this.#whenDurable('compute a digest', () =>
      this.#pinImage(encodeBlocks),
    )
    try {
      const hash = createHash('sha256')
      for await (const chunk of data) hash.update(chunk)
      return { at, rollingChecksum: at.rollingChecksum, sha256: hash.digest('hex') }
    } finally {
      release()
    }
  }

  /** Calls {@link close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** Whether a log may be purged through the applied position, even if no owner has opened the store now. */
  get #isOwned(): boolean {
    return this.#backend.storeId !== ''
  }

  async #apply(
    commands: readonly BatchCommand[],
    through: StatePosition,
    onChecked?: () => void,
  ): Promise<readonly ApplyResult[]> {
    const results = await this.#writer.apply(commands, through, onChecked)
    this.#scheduleCollection(collectAfterMs)
    return results
  }

  /**
   * Schedules background collection of expired rows. Collecting only during batches is not enough, because
   * one batch can expire every key and be the last. Each replica collects on its own timer, which is safe
   * because no result depends on whether an expired row is still stored.
   */
  #scheduleCollection(delayMs: number): void {
    if (this.state !== 'running' || this.#settings.collectPerApply === 0) return
    if (this.#backend.counts().expiringKeys === 0) return
    this.#cancelCollection ??= this.#backend.directory.fileSystem.clock.setTimer(delayMs, () => {
      void this.#queue.run(() => this.#collectStep())
    })
  }

  async #collectStep(): Promise<void> {
    this.#cancelCollection = undefined
    if (this.state !== 'running' || this.#writer.hasFailed) return
    try {
      if (findExpired(this.#backend, 1).length === 0) return
      await this.#writer.collect(this.#settings.collectPerApply)
      this.#scheduleCollection(collectPauseMs)
    } catch (error) {
      this.#reportFailure('state_collect', error)
      if (error instanceof WriteFailedError) this.#scheduleCollection(collectAfterMs)
    }
  }

  /**
   * Starts over with a new backend, so that nothing in memory survives a failure.
   *
   * @param closeCalls The count when the caller began. After any later close or abort, the store stays closed.
   */
  async #renew(closeCalls: number): Promise<void> {
    const opening = this.#opening
    // Calls that were queued before an abort must not run on the new backend.
    await Promise.allSettled([opening, this.#closing, this.#queue.idle()])
    if (this.#closeCalls !== closeCalls) return
    // An overlapping call may be opening the store, or have opened it. Its backend then holds the lock.
    if (this.#opening !== opening || (this.state !== 'closed' && this.state !== 'created')) return
    this.#backend = this.#createBackend()
    this.#lifecycle = new Lifecycle(this.name)
    this.#writer = new StateWriter(this.#backend, this.#settings, this.#lifecycle, this.#watchers)
    this.#clock = new ReadClock()
    this.#opening = undefined
    this.#closing = undefined
  }

  async #open(): Promise<void> {
    const { observer, create = this.#owner !== undefined } = this.#settings
    const startedAt = performance.now()
    this.#writer.hitNeverInDoubt('state.open', 'open')
    const { discardedTail } = await this.#recover(create)
    try {
      if (this.state === 'closed') throw this.#lifecycle.unavailableError('open')
      this.#checkOwner()
    } catch (error) {
      await this.#backend.close()
      throw error
    }
    this.#lifecycle.transitionTo('stopped')
    const durationMs = performance.now() - startedAt
    const stats = (): StateStats => this.#reporting(() => this.#stats())
    notify(() => observer.onOpen?.({ log: this.name, store: 'state', durationMs, discardedTail, stats }))
  }

  async #recover(create: boolean): Promise<BackendRecovery> {
    try {
      this.#releaseHolds = new AbortController()
      const { name, directory } = this.#backend
      const wasDiscarded = completeDiscard({ name, directory, allowUnlocked: this.#settings.allowUnlocked })
      return await this.#backend.recover({
        create: create || wasDiscarded,
        storeId: this.#owner?.storeId ?? '',
        onFailure: (operation, error) => this.#reportFailure(operation, error),
        closing: this.#releaseHolds.signal,
      })
    } catch (cause) {
      if (!(cause instanceof CorruptionError)) throw cause
      // Name the directory, because a node's log has the same name, and files with the same names.
      const detail = `in the state directory ${this.#backend.directory.absolute}, ${cause.detail}`
      throw new CorruptionError(cause, detail, { cause })
    }
  }

  #checkOwner(): void {
    const { storeId, directory } = this.#backend
    if (this.#owner === undefined || this.#owner.storeId === storeId) return
    const detail =
      storeId === ''
        ? 'was created without a consensus log. Use a new directory, and do not start the machine yourself'
        : `belongs to another node (store ${storeId}, expected ${this.#owner.storeId}). Use this node's own state directory`
    throw new IdentityMismatchError(`state machine "${this.name}"`, `${directory.absolute} ${detail}`)
  }

  async #close(): Promise<void> {
    await this.#opening?.catch(() => undefined)
    const hasThrown = this.state === 'failed'
    this.#markClosed()
    await this.#queue.idle()
    try {
      await this.#backend.close()
    } catch (error) {
      if (!hasThrown) throw error
    }
    if (this.#lifecycle.isAborted) throw this.#lifecycle.unavailableError('flush')
  }

  get #eventContext(): Omit<CloseEvent, 'hasFailed'> {
    const { absolute, fileSystem } = this.#backend.directory
    return { log: this.name, store: 'state', readFreeBytes: freeBytesReader(absolute, fileSystem) }
  }

  #markClosed(): void {
    const { state } = this
    const { hasFailed } = this.#writer
    this.#lifecycle.transitionTo('closed')
    this.#releaseHolds.abort()
    this.#cancelCollection?.()
    this.#cancelCollection = undefined
    this.#watchers.invalidate()
    for (const pin of this.#pins) pin.release()
    if (state !== 'created' && state !== 'closed')
      notify(() => this.#settings.observer.onClose?.({ ...this.#eventContext, hasFailed }))
  }

  #pinImage(encode: typeof encodeState): StateSnapshot {
    const lifecycle = this.#lifecycle
    const pin = this.#reporting(() => this.#backend.pin())
    this.#pins.add(pin)
    const assertPinned = (): void => {
      lifecycle.assertOpen('read a snapshot')
      if (this.#pins.has(pin)) return
      const message = 'Cannot read the snapshot: it was released. Call release() only after the last chunk'
      throw new SnapshotError({ snapshot: undefined, kind: 'closed' }, message)
    }
    const iterate = () => this.#handOut(whileValid(encode(this.name, pin), assertPinned))
    const release = (): void => {
      this.#pins.delete(pin)
      pin.release()
    }
    return {
      at: this.#backend.applied,
      data: { [Symbol.asyncIterator]: iterate },
      isPinned: true,
      isRepeatable: true,
      release,
    }
  }

  async *#handOut(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      // The encoder reuses its buffer, whereas a stream keeps each chunk after it has requested the next.
      // Each copy has its own memory, because a Web byte stream detaches it.
      for await (const chunk of chunks) yield Buffer.from(new Uint8Array(chunk).buffer)
    } catch (error) {
      this.#reportReadError(error)
      throw error
    }
  }

  /** @param label The operation under which a failure is reported. */
  #exclusive<T>(operation: string, label: string | undefined, body: () => Promise<T>): Promise<T> {
    return this.#queue.run(async () => {
      this.#lifecycle.assertOpen(operation)
      try {
        return await body()
      } catch (error) {
        // The backend reports flushes and checkpoints, because it also runs them in the background.
        if (label !== undefined) this.#reportFailure(label, error)
        throw error
      }
    })
  }

  #whenDurable<T>(operation: string, body: () => T): Promise<T> {
    return this.#exclusive(operation, undefined, async () => {
      await this.#writer.guard('flush', () => this.#backend.flush())
      // A pin taken after the store was closed would never be released.
      this.#lifecycle.assertOpen(operation)
      return body()
    })
  }

  #read<T>(operation: string, read: (state: StateBackend, time: number) => T): T {
    this.#lifecycle.assertServing(operation)
    return this.#reporting(() => read(this.#backend, this.#clock.timeOfRead(this.#backend)))
  }

  #reporting<T>(read: () => T): T {
    try {
      return read()
    } catch (error) {
      this.#reportReadError(error)
      throw error
    }
  }

  /** Ignores the errors that are the caller's fault. */
  #reportReadError(error: unknown): void {
    if (error instanceof CorruptionError || error instanceof ReadFailedError)
      this.#reportFailure('read', error)
  }

  /** Notifies the observer, and in case of corruption the owner, which may otherwise never learn of it. */
  #reportFailure(operation: string, error: unknown): void {
    this.#writer.reportFailure(operation, error)
    if (error instanceof CorruptionError) notify(() => this.#owner?.onCorrupt?.(error))
  }

  #stats(): StateStats {
    const { applied, durable } = this.#backend
    const { keys, expiringKeys, bytes } = this.#backend.counts()
    return {
      appliedIndex: applied.index,
      durableIndex: durable.index,
      keys,
      expiringKeys,
      usedBytes: bytes,
      quotaBytes: applied.quotaBytes,
      sizeBytes: this.#backend.sizeBytes(),
      filesystemAvailBytes: this.#eventContext.readFreeBytes?.(),
      hasFailed: this.#writer.hasFailed,
    }
  }
}

/** Gives the crash tests and the cluster the `watch` method, which the published declarations omit. */
export function watchStore(
  store: KeyValueStore,
  prefix: Uint8Array,
  options?: WatchOptions,
): AsyncGenerator<WatchEvent, void, undefined> {
  return store.watch(prefix, options)
}

/** Passes `chunks` through until `check` throws, so that a close interrupts a transfer with the usual error. */
async function* whileValid(chunks: AsyncIterable<Uint8Array>, check: () => void): AsyncIterable<Uint8Array> {
  try {
    for await (const chunk of chunks) {
      check()
      yield chunk
    }
  } catch (error) {
    check()
    throw error
  }
}

/**
 * Builds a state from a canonical stream. The result is complete and durable, but the current state
 * stays active until the builder is published. See `KeyValueStore.restore` for errors.
 */
async function buildState(
  backend: StateBackend,
  data: AsyncIterable<Uint8Array>,
  at: StatePosition,
): Promise<StateBuilder> {
  let builder: StateBuilder | undefined
  try {
    builder = await backend.build()
    const applied = await readState(backend.name, data, builder)
    checkSamePosition(applied, at)
    await builder.finish(applied)
    return builder
  } catch (cause) {
    await builder?.discard()
    if (cause instanceof CorruptionError) throw invalidImageError('corrupt', messageOf(cause), { cause })
    throw toRecoverableError({ log: backend.name, operation: 'restore' }, cause)
  }
}

/** Builds a durable empty state, without publishing it. */
async function buildEmptyState(backend: StateBackend): Promise<StateBuilder> {
  const builder = await backend.build()
  try {
    await builder.finish(initialAppliedState)
    return builder
  } catch (error) {
    await builder.discard()
    throw error
  }
}

function checkNotBackward({ index }: StatePosition, applied: AppliedState): void {
  if (index >= applied.index) return
  const message =
    `Cannot restore the snapshot at index ${index}: the state has applied index ${applied.index}, and its log ` +
    'may be purged that far. The state is unchanged. Skip this snapshot'
  throw new SnapshotError({ snapshot: undefined, kind: 'mismatch' }, message)
}

function checkSamePosition(found: AppliedState, expected: StatePosition): void {
  const field = positionFields.find((name) => found[name] !== expected[name])
  if (field)
    throw invalidImageError('mismatch', `it has ${field} ${found[field]}, expected ${expected[field]}`)
}
