/**
 * An LMDB environment: a directory with one data file and a single owner. Every commit is flushed to disk.
 *
 * Crash safety assumes that flushed writes persist, and that a 128-byte meta page write either is atomic or
 * leaves the other meta page in effect.
 */

import { strict as assert } from 'node:assert'
import { type BigIntStats, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  assertStoreKind,
  bestEffort,
  freeBytesReader,
  isDsyncDurable,
  type OpenFile,
  OwnerLock,
  Path,
  readLockFile,
  thisProcess,
  tryLockIfSupported,
  wrongKindError,
} from '../../base/files/index.ts'
import {
  type BackgroundReporter,
  backgroundReporter,
  ClosedError,
  CorruptionError,
  checkDirectory,
  checkFunction,
  checkLogName,
  checkStoreOptions,
  checkSynchronous,
  classifyWriteFailure,
  DiskChangedError,
  hitLikeSystemCall,
  InvalidArgumentError,
  LogLockedError,
  notify,
  PoisonedError,
  reasonOf,
  reportFailure,
  reportOpenFailure,
  type StoreObserver,
  TimeSlice,
  WriteFailedError,
  WriteGuard,
  withOpenErrors,
} from '../../base/index.ts'
import { Catalog } from './catalog.ts'
import { type Collection, Collector, type Loan, stepEstimate } from './collector.ts'
import { LmdbDatabase } from './database.ts'
import { toCorruptionError } from './lmdb-errors.ts'
import { type EnvironmentKind, storeIdOf } from './marker.ts'
import {
  hasDatabase,
  listDatabaseNames,
  maxDatabases,
  type NativeDatabase,
  type NativeRoot,
  type NativeTransaction,
  openNamed,
  openRoot,
} from './native.ts'
import {
  bytesPerRange,
  NoSpaceError,
  Preallocator,
  type Priority,
  type SpaceEstimate,
  WriteTally,
} from './preallocator.ts'
import { dataFilePath, prepareDataFile, prepareDirectory } from './prepare-files.ts'
import { type EnvironmentStats, readEnvironmentStats } from './stats.ts'

/** Options of {@link LmdbEnvironment.open}. */
export interface LmdbEnvironmentOptions {
  /** Whether to create a missing directory and data file. Set it only on the first start. Default: false. */
  readonly create?: boolean | undefined
  /**
   * Whether to open without an owner lock on hosts that do not support one. The caller must then guarantee
   * exclusive access. Default: false.
   */
  readonly allowUnlocked?: boolean | undefined
  /** The default registry for the failpoints of its logs. Default: the process-wide registry. */
  readonly failpoints?: FailpointRegistry | undefined
  /** The receiver of the environment's events, and the default for its logs. Default: none. */
  readonly observer?: StoreObserver | undefined
}

/** A store that has an environment to itself, and reports for it. */
export interface EnvironmentOwner {
  readonly kind: EnvironmentKind
  readonly report: BackgroundReporter
}

/** Describes a write transaction, for error reports and space accounting. */
export interface Transaction {
  /** Name of the log or store, used in errors. */
  readonly log: string
  readonly operation: string
  readonly sites?: TransactionSites
  /**
   * Estimates the file space. It is called again after garbage has been deleted to make room. Default: the
   * transaction needs none, so that a full disk does not reject it.
   */
  readonly estimate?: () => SpaceEstimate
}

/** The failpoints that are hit before, inside and after a transaction. */
export interface TransactionSites {
  readonly failpoints: FailpointRegistry | undefined
  readonly before: string
  readonly inside: string
  readonly after: string
}

/** Changes that a store keeps in memory until the next group commit. */
export interface StagedChanges {
  /** Writes the changes, inside the transaction. */
  write(): void
  /** Called once they are durable. If it throws, the environment is poisoned. */
  committed(): void
}

/** Bounds the estimated file space of a group commit, and with it the memory. Enough for 1,000 small saves. */
const maxStagedBytes = 64 * 1024 * 1024
/** How far a background transaction extends the file between two turns of the event loop. */
const stepBytes = 1024 * 1024

/** A put, or a deletion if `value` is `undefined`. */
export interface LmdbWrite {
  readonly database: LmdbDatabase
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
}

/** A point-in-time view of a set of databases. */
export interface LmdbPin {
  /** The databases, in the order in which their names were passed to `pin`. */
  readonly databases: readonly LmdbDatabase[]
  /** Ends the read transaction. Idempotent. */
  release(): void
}

/** A locked LMDB data file with named databases. Every commit is durable when it completes. */
export class LmdbEnvironment {
  /** Absolute path of the environment. */
  readonly directory: string
  /** @internal */
  readonly catalog: Catalog
  /** @internal */
  readonly collector: Collector
  /** @internal */
  readonly observer: StoreObserver | undefined
  /** @internal */
  readonly failpoints: FailpointRegistry | undefined
  /** @internal */
  readonly openLogs = new Map<string, { close(): void }>()
  readonly #root: NativeRoot
  readonly #lock: OwnerLock
  readonly #report: BackgroundReporter
  readonly #dataFile: string
  /** Stays open, so that a transaction that is visible needs no descriptor for its flush. */
  readonly #fileToFlush: OpenFile | undefined
  /** Device and inode of the opened data file, used to detect its replacement. */
  readonly #identity: BigIntStats
  readonly #preallocator: Preallocator
  readonly #databases = new Map<string, LmdbDatabase>()
  /** Guard against reentrant calls, which could observe or join a transaction that may still abort. */
  readonly #guard: WriteGuard
  readonly #claimed = new Set<string>()
  readonly #staged = new Set<StagedChanges>()
  /**
   * The file space that is allocated for the staged writes. Their transaction is the next one, so no other
   * transaction can take this space.
   */
  #stagedBytes = 0
  /**
   * The free room in the file, as last measured for the staged writes. If the figure is too high, a full disk
   * fails those writes in doubt.
   */
  #roomBytes = 0
  /** Counts the writes of the current transaction, in case it could not estimate its space in advance. */
  #written = new WriteTally()
  /** ID of this owner's last commit, used to detect other writers. */
  #lastTransactionId: number
  /** The first in-doubt failure. Once set, calls are rejected until the environment is reopened. */
  #poison: { readonly cause: unknown } | undefined
  #isClosed = false
  /** Number of pins and background transactions. Closing LMDB while any is active crashes the process. */
  #pins = 0
  /** Number of pins alone. */
  #readers = 0
  /** Keeps pages from being reused while another process copies the data file. */
  #copyGuard: NativeTransaction | undefined
  readonly #closed = Promise.withResolvers<void>()
  /** Resolves when the data file is closed and the owner lock is released. */
  readonly closed: Promise<void> = this.#closed.promise

  /**
   * Opens the environment in `directory` and takes its owner lock. All readable data is durable on return,
   * even if the previous owner crashed or failed during a commit.
   *
   * Close it before its thread exits: terminating a worker during a transaction prevents the process from
   * exiting.
   *
   * @throws {LogLockedError} If the environment already has an owner.
   * @throws {LogNotFoundError} If it does not exist and `create` is false, or another program created it.
   * @throws {InvalidArgumentError} If `directory` is a file.
   * @throws {IdentityMismatchError} If the directory holds another kind of store.
   * @throws {CorruptionError} If the data file is missing, truncated or overwritten.
   * @throws {FormatVersionError} If another version wrote the data file.
   * @throws {WriteFailedError} If the directory is not writable.
   * @throws {FeatureDisabledError} If the host lacks owner locks (see `allowUnlocked`) or an lmdb binary.
   */
  static open(directory: string, options?: LmdbEnvironmentOptions): LmdbEnvironment
  /** @internal */
  static open(directory: string, options: LmdbEnvironmentOptions, owner: EnvironmentOwner): LmdbEnvironment
  static open(
    directory: string,
    options: LmdbEnvironmentOptions = {},
    owner?: EnvironmentOwner,
  ): LmdbEnvironment {
    checkStoreOptions(options, ['create', 'allowUnlocked', 'failpoints', 'observer'])
    const { observer } = options
    checkDirectory(directory)
    // Resolve the path now, because the working directory may change.
    const path = resolve(directory)
    const context = { log: path, store: 'environment' } as const
    try {
      const environment = LmdbEnvironment.#open(
        path,
        options,
        owner ?? { kind: 'logs', report: backgroundReporter(observer, context) },
      )
      const stats = () => ({ ...environment.stats(), isPoisoned: environment.isPoisoned })
      notify(() => observer?.onOpen?.({ ...context, stats }))
      return environment
    } catch (error) {
      throw reportOpenFailure(observer, { ...context, readFreeBytes: freeBytesReader(path) }, error)
    }
  }

  static #open(path: string, options: LmdbEnvironmentOptions, owner: EnvironmentOwner): LmdbEnvironment {
    const { create = false, allowUnlocked = false } = options
    return withOpenErrors(path, () => {
      assertStoreKind(new Path(path), storeIdOf(owner.kind))
      prepareDirectory(path, create)
      const lock = OwnerLock.acquire(new Path(path), { allowUnlocked })
      try {
        // Another store may have been created before the lock was taken.
        if (lock.store !== storeIdOf(owner.kind)) assertStoreKind(new Path(path), storeIdOf(owner.kind))
        prepareDataFile(path, create, lock)
        return new LmdbEnvironment(path, owner, lock, options)
      } catch (error) {
        lock.release()
        throw toCorruptionError(path, error)
      }
    })
  }

  private constructor(
    directory: string,
    { kind, report }: EnvironmentOwner,
    lock: OwnerLock,
    { observer, failpoints }: LmdbEnvironmentOptions,
  ) {
    this.observer = observer
    this.failpoints = failpoints
    this.#report = report
    this.directory = directory
    this.#lock = lock
    this.#guard = new WriteGuard({ location: `in ${directory}`, activity: 'transactions' })
    this.#dataFile = dataFilePath(directory)
    this.#identity = statSync(this.#dataFile, { bigint: true })
    this.#root = openRoot(directory, { hasLargeValues: kind === 'state machine' })
    this.#lastTransactionId = this.#root.env.info().lastTxnId
    this.#preallocator = new Preallocator(this.#dataFile, this.#root)
    try {
      this.#fileToFlush = isDsyncDurable ? undefined : new Path(this.#dataFile).open('write')
      this.catalog = new Catalog(directory, this.#root, readLockFile(new Path(directory)), kind)
      const found = this.catalog.environmentKind
      if (found !== kind) throw wrongKindError(new Path(directory), [storeIdOf(found)])
      this.collector = new Collector(directory, this.catalog, (name) => this.#borrow(name))
      this.#preallocator.databaseCount = this.catalog.count()
      // The last commit may exist only in the page cache, or a failed commit may be on disk but invisible. In
      // both cases a power failure would change the visible state. A new commit rules out both.
      this.writeSync({ log: directory, operation: 'open' }, () => undefined)
      if (lock.store === undefined) lock.recordStoreId(storeIdOf(kind))
    } catch (error) {
      this.#releaseResources()
      throw error
    }
  }

  get isPoisoned(): boolean {
    return this.#poison !== undefined
  }

  /**
   * Throws if the environment is closed, poisoned or in a transaction. The arguments appear in the error.
   * @internal
   */
  assertUsable(log: string, operation: string): void {
    if (this.#isClosed) throw new ClosedError('store', log, { operation })
    if (this.#poison) throw new PoisonedError(log, operation, this.#poison.cause)
    this.#guard.assertOutside(operation)
  }

  /**
   * Opens a named database. Returns `undefined` if it does not exist and `create` is false. A newly created
   * database is durable on return.
   *
   * @throws {InvalidArgumentError} If an option is unknown or invalid, the name is invalid or that of a log,
   *   or 1,024 databases are already open.
   * @throws {CorruptionError} If the database is lost.
   * @throws {WriteFailedError} If creation fails. If `inDoubt` is set, the environment is poisoned.
   */
  openDatabase(name: string, options: { readonly create: boolean }): LmdbDatabase | undefined {
    checkLogName(name)
    checkStoreOptions(options, ['create'])
    this.assertUsable(name, 'open')
    if (this.catalog.get(name)?.kind === 'log')
      throw new InvalidArgumentError('name', `"${name}" is a log. Give the database another name`)
    const found = this.findDatabase(name)
    if (found !== undefined || !options.create) return found
    return this.createDatabase(name, () =>
      this.catalog.set(name, { kind: 'application', hasGarbage: false, commitSequence: 0 }),
    )
  }

  /** @internal Opens an existing database, even that of a log. */
  findDatabase(name: string): LmdbDatabase | undefined {
    checkLogName(name)
    this.assertUsable(name, 'open')
    const cached = this.#databases.get(name)
    if (cached) return cached
    if (this.#databases.size === maxDatabases)
      throw new InvalidArgumentError(
        'name',
        `Cannot open "${name}": ${maxDatabases} logs and databases are already open. Close a log first`,
      )
    const kind = this.catalog.get(name)?.kind
    const opened = kind === 'removed log' ? undefined : openNamed(this.#root, name)
    if (opened !== undefined) return this.#keepOpen(name, this.#wrap(opened))
    if (kind !== undefined && kind !== 'removed log')
      throw new CorruptionError({ log: `${this.directory}#${name}` }, 'its database is missing')
    return undefined
  }

  /**
   * Creates and opens a database that {@link findDatabase} has not found. `initialize` runs in the same transaction,
   * and must add it to the catalog.
   * @internal
   */
  createDatabase(name: string, initialize: (database: LmdbDatabase) => void): LmdbDatabase {
    const estimate = () => ({ bytes: bytesPerRange, contiguousBytes: 0 })
    const transaction = { log: `${this.directory}#${name}`, operation: 'create', estimate }
    let database: LmdbDatabase | undefined
    this.#reportingFailure(transaction, () => {
      while (this.catalog.get(name)?.kind === 'removed log')
        this.#run(transaction, () => {
          this.#makeRoom(() => stepEstimate)
          this.#commit(this.collector.planStepIn(name))
        })
      this.writeSync(transaction, () => {
        database = this.#wrap(openNamed(this.#root, name, true) ?? assert.fail('LMDB creates the database'))
        initialize(database)
      })
    })
    this.#preallocator.databaseCount += 1
    return this.#keepOpen(name, database ?? assert.fail('the transaction has run'))
  }

  #keepOpen(name: string, database: LmdbDatabase): LmdbDatabase {
    this.#databases.set(name, database)
    return database
  }

  #wrap(opened: NativeDatabase): LmdbDatabase {
    const beforeWrite = (bytes: number): void => {
      if (!this.#guard.isInside)
        throw new InvalidArgumentError(
          'operation',
          `Cannot write to the database "${opened.name}" outside a transaction. Make the call inside environment.transact()`,
        )
      this.#written.add(bytes)
    }
    return new LmdbDatabase(opened, { beforeWrite })
  }

  #borrow(name: string): Loan | undefined {
    const database = this.#databases.get(name)
    if (database !== undefined) return { database, isTemporary: false }
    const opened = openNamed(this.#root, name)
    return opened && { database: this.#wrap(opened), isTemporary: true }
  }

  /**
   * Returns the names of all databases, sorted.
   * @throws {CorruptionError} If one cannot be found by its name, so that it would seem to be missing.
   * @internal
   */
  databaseNames(): string[] {
    this.assertUsable(this.directory, 'list the logs')
    const names = listDatabaseNames(this.#root)
    if (names.every((name) => hasDatabase(this.#root, name))) return names
    throw new CorruptionError({ log: this.directory }, 'the list of databases is damaged')
  }

  /**
   * Claims exclusive use of `name`, and returns a function that releases the claim. That also closes the
   * database, unless it was open before.
   *
   * @throws {LogLockedError} If the name is already claimed.
   * @internal
   */
  claim(name: string): () => void {
    this.assertUsable(name, 'open')
    if (this.#claimed.has(name)) throw new LogLockedError(`log "${name}" in ${this.directory}`, thisProcess())
    this.#claimed.add(name)
    const wasOpen = this.#databases.has(name)
    return () => {
      this.#claimed.delete(name)
      this.openLogs.delete(name)
      if (!wasOpen) this.#closeDatabase(name)
    }
  }

  /**
   * Removes the log `name` in a transaction that is durable on return, and leaves its records to the collector.
   *
   * @throws {WriteFailedError} As {@link transact} does.
   * @internal
   */
  removeLog(transaction: Transaction, name: string): void {
    const estimate = (): SpaceEstimate => ({
      bytes: bytesPerRange,
      contiguousBytes: 0,
      priority: 'essential',
    })
    try {
      this.writeSync({ ...transaction, estimate }, () => {
        const { commitSequence } = this.catalog.get(name) ?? assert.fail('an open log is in the catalog')
        this.catalog.set(name, { kind: 'removed log', hasGarbage: true, commitSequence })
        this.collector.enqueue(name)
      })
      this.#preallocator.databaseCount -= 1
    } finally {
      this.#closeDatabase(name)
    }
  }

  #closeDatabase(name: string): void {
    if (!this.#isClosed) this.#databases.get(name)?.close()
    this.#databases.delete(name)
  }

  /**
   * Runs `work` in a write transaction, which is durable on return. If `work` throws, the transaction is
   * aborted and the error propagates. The staged writes of this environment's logs are committed first.
   *
   * @throws {InvalidArgumentError} If `work` is not a function, or returns a promise. The transaction is
   *   aborted.
   * @throws {WriteFailedError} If the write fails. If `inDoubt` is set, the outcome is unknown and the
   *   environment is poisoned. Otherwise nothing was written.
   */
  transact(work: () => void): void {
    checkFunction('work', work)
    const transaction = { log: this.directory, operation: 'transact' }
    this.#reportingFailure(transaction, () => this.#run(transaction, () => this.#transact(work)))
  }

  /** The space of `work` is known only once it has run. LMDB keeps its pages in memory until the commit. */
  #transact(work: () => void): void {
    let refused: SpaceEstimate | undefined
    this.#prepare()
    const share = this.#planShare(0)
    try {
      this.#commit(share, () => {
        this.#written = new WriteTally()
        checkSynchronous('work', work())
        const { addedBytes } = this.#written
        const priority = addedBytes > 0 ? 'normal' : 'essential'
        const estimate = { ...this.#preallocator.estimate(this.#written), priority } as const
        this.collector.charge(0, addedBytes)
        if (this.#hasRoom({ ...estimate, bytes: estimate.bytes + (share?.bytes ?? 0) })) return
        refused = estimate
        throw new NoSpaceError(estimate)
      })
    } catch (error) {
      // `work` must not run twice, so the room is made for the caller's next attempt.
      const estimate = refused
      if (estimate !== undefined) this.#makeRoom(() => estimate)
      throw error
    }
  }

  /** Tells the observer if `write` fails, for a write that no log reports. */
  #reportingFailure(transaction: Transaction, write: () => void): void {
    try {
      write()
    } catch (error) {
      if (!(error instanceof WriteFailedError)) throw error
      const { operation } = transaction
      throw reportFailure(this.observer, { log: this.directory, store: 'environment', operation, error })
    }
  }

  /**
   * Like {@link transact}, on behalf of a store.
   * @internal
   */
  writeSync(transaction: Transaction, work: () => void): void {
    const { estimate, sites } = transaction
    this.#run(transaction, () => {
      hit(sites, 'before')
      let share: Collection | undefined
      if (estimate === undefined) this.#prepare()
      else share = this.#planShare(this.#makeRoom(estimate))
      this.#commit(share, () => {
        work()
        hit(sites, 'inside')
      })
      this.#afterCommit(() => hit(sites, 'after'))
    })
  }

  /** Commits the staged changes, calls `write`, and classifies its errors. */
  #run(transaction: Transaction, write: () => void): void {
    const { log, operation } = transaction
    this.assertUsable(log, operation)
    this.flushSync(transaction)
    this.#guard.enter(operation)
    try {
      write()
    } catch (cause) {
      throw this.#toWriteError(transaction, cause)
    } finally {
      this.#guard.leave()
    }
  }

  /**
   * Prepares a transaction, and returns the file space that it needs. On a full disk, first deletes garbage in
   * transactions of their own, until there is room.
   *
   * @throws {NoSpaceError} If there is still no room.
   */
  #makeRoom(estimate: () => SpaceEstimate): number {
    for (let hasWaited = false; ;) {
      this.#prepare()
      const needed = estimate()
      if (this.#hasRoom(needed)) return needed.bytes
      if (this.#hasReaders) throw new NoSpaceError(needed)
      const step =
        this.collector.hasWork && this.#hasRoom(stepEstimate) ? this.collector.planStep() : undefined
      // Even if no garbage can be deleted, committing an empty transaction may help: it makes the pages that
      // the last transaction freed reusable.
      if (step === undefined && (hasWaited || !this.#preallocator.hasRecentlyFreedPages()))
        throw new NoSpaceError(needed)
      hasWaited = step === undefined
      this.#commit(step)
    }
  }

  #hasRoom(estimate: SpaceEstimate): boolean {
    return this.#preallocator.hasRoom(estimate, !this.#hasReaders)
  }

  /** A reader keeps LMDB from reusing the pages that were freed after it began. */
  get #hasReaders(): boolean {
    return this.#readers > 0 || this.#copyGuard !== undefined
  }

  /**
   * Plans the garbage collection to include in a transaction that needs `bytes` for its own writes. Returns
   * `undefined` if none is due, or if the disk is full, where the deletions could take the space that a vote
   * needs. On a full disk, {@link #makeRoom} deletes the garbage in separate transactions instead.
   */
  #planShare(bytes: number): Collection | undefined {
    if (!this.collector.startTransaction() || !this.#preallocator.allocate(bytes)) return undefined
    const share = this.collector.planShare()
    let isAllocated = false
    try {
      isAllocated = share !== undefined && this.#preallocator.allocate(bytes + share.bytes)
      return isAllocated ? share : undefined
    } finally {
      if (!isAllocated) share?.release()
    }
  }

  /**
   * Adds `changes` to the next group commit, and allocates the space of `transaction` for them. Returns false if
   * the disk or the group is full. Use {@link writeSync} then, which can still be rejected without effect.
   *
   * @throws {WriteFailedError} As {@link transact} does.
   * @internal
   */
  stage(transaction: Transaction, changes: StagedChanges): boolean {
    const { log, operation, estimate, sites } = transaction
    this.assertUsable(log, operation)
    const stagedBytes = this.#stagedBytes + (estimate?.().bytes ?? 0)
    this.#guard.enter(operation)
    try {
      if (stagedBytes > maxStagedBytes) return false
      if (this.#staged.size === 0 || stagedBytes > this.#roomBytes)
        this.#roomBytes = this.#preallocator.extend(stagedBytes)
      if (stagedBytes > this.#roomBytes) return false
      hit(sites, 'before')
      hit(sites, 'inside')
    } catch (cause) {
      throw this.#toWriteError(transaction, cause)
    } finally {
      this.#guard.leave()
    }
    this.#staged.add(changes)
    this.#stagedBytes = stagedBytes
    return true
  }

  /**
   * Drops staged changes, as a crash would.
   * @internal
   */
  unstage(changes: StagedChanges): void {
    this.#staged.delete(changes)
    if (this.#staged.size === 0) this.#stagedBytes = 0
  }

  /**
   * Commits all staged changes in one transaction.
   *
   * @throws {WriteFailedError} Always in doubt, because the changes are already visible.
   * @internal
   */
  flushSync({ log, operation }: Transaction): void {
    if (this.#staged.size === 0) return
    this.#guard.enter(operation)
    try {
      if (this.#poison) throw this.#poison.cause
      if (this.#isClosed) throw new Error('the environment was closed before its logs')
      this.#prepare()
      this.#commit(this.#planShare(this.#stagedBytes), () => {
        for (const changes of this.#staged) changes.write()
      })
      for (const changes of this.#staged) {
        changes.committed()
        this.unstage(changes)
      }
    } catch (cause) {
      this.#poison ??= { cause }
      const reason = classifyWriteFailure(cause)?.reason ?? reasonOf(cause)
      throw new WriteFailedError({ log, operation, cause, reason, inDoubt: true })
    } finally {
      this.#guard.leave()
    }
  }

  /** Runs one durable transaction. Call {@link #prepare} first. */
  #commit(collection: Collection | undefined, work?: () => void): void {
    try {
      this.#root.transactionSync(() => {
        collection?.write()
        work?.()
        this.catalog.advance()
      })
    } finally {
      collection?.release()
    }
    // LMDB writes its meta page through an `O_DSYNC` descriptor, and flushes nothing after it.
    this.#afterCommit(() => {
      this.#fileToFlush?.flushSync()
      this.#recordCommit()
    })
  }

  /** A transaction that is visible cannot be rejected any more, so every failure of `action` is in doubt. */
  #afterCommit(action: () => void): void {
    try {
      action()
    } catch (cause) {
      this.#poison ??= { cause }
      throw cause
    }
  }

  /**
   * Notes the last transaction in the lock file. Without that proof, a damaged ID in a meta page would look
   * like a commit that never finished.
   */
  #recordCommit(): void {
    this.#lastTransactionId = this.#root.env.info().lastTxnId
    bestEffort(
      () => this.#lock.noteDurableEnd([this.#lastTransactionId, 0]),
      (error) => this.#report('record_durable_end', error),
    )
  }

  /**
   * Call it for any exception that leaves a store's memory with only a part of a commit.
   * @internal
   */
  poison(transaction: Transaction, cause: unknown): unknown {
    this.#poison ??= { cause }
    return this.#toWriteError(transaction, cause)
  }

  /** Poisons the environment if the outcome is in doubt. */
  #toWriteError({ log, operation }: Transaction, cause: unknown): unknown {
    const failure = classifyWriteFailure(cause)
    if (failure === undefined && !this.isPoisoned) return cause
    const inDoubt = this.isPoisoned || failure?.inDoubt === true || isLmdbError(cause)
    if (inDoubt) this.#poison ??= { cause }
    return new WriteFailedError({ log, operation, cause, reason: failure?.reason ?? 'other', inDoubt })
  }

  /**
   * Commits `writes` in one transaction on a background thread. They are durable and visible when the promise
   * resolves. Until then, the caller must not modify their buffers or start another transaction.
   *
   * @param holdAt Hits the failpoint of a step, and returns a promise if that holds the transaction.
   * @throws {WriteFailedError} If the write fails. A failure after submission to LMDB poisons the
   *   environment.
   * @internal
   */
  async write(
    { log, operation, priority }: Pick<Transaction, 'log' | 'operation'> & { readonly priority: Priority },
    writes: readonly LmdbWrite[],
    holdAt?: (step: 'write' | 'flush') => Promise<void> | undefined,
  ): Promise<void> {
    this.assertUsable(log, operation)
    let committed: Promise<unknown> | undefined
    this.#pins += 1
    try {
      const tally = new WriteTally()
      for (const { key, value } of writes) tally.add(value === undefined ? 0 : key.length + value.length)
      const estimate = { ...this.#preallocator.estimate(tally), priority }
      const slice = new TimeSlice()
      // Extend the file in steps, so that writing the zeros does not block the event loop for long.
      for (
        let step = stepBytes;
        step < estimate.bytes && this.#preallocator.allocate(step);
        step += stepBytes
      )
        if (slice.isOver) await slice.next()
      this.#makeRoom(() => estimate)
      const writeHold = holdAt?.('write')
      if (writeHold !== undefined) await writeHold.then(() => this.assertUsable(log, operation))
      committed = this.#root.batch(() => {
        for (const { database, key, value } of writes) database.queueWrite(key, value)
      })
      await committed
      await this.#fileToFlush?.flush()
      this.#recordCommit()
      const flushHold = holdAt?.('flush')
      if (flushHold !== undefined) await flushHold.then(() => this.assertUsable(log, operation))
    } catch (error) {
      const cause = await unwrapCommitError(error)
      if (committed !== undefined) this.#poison ??= { cause }
      throw this.#toWriteError({ log, operation }, cause)
    } finally {
      this.#unpin()
    }
  }

  /**
   * Returns a point-in-time view of the named databases, which must already be open. Release it promptly,
   * because LMDB cannot reuse the pages that it references.
   * @internal
   */
  pin(names: readonly string[]): LmdbPin {
    this.assertUsable(this.directory, 'pin')
    const transaction = this.#root.useReadTransaction()
    let isReleased = false
    this.#pins += 1
    this.#readers += 1
    const databases = names.map((name) => {
      const opened = openNamed(this.#root, name)
      assert(
        opened !== undefined && this.#databases.has(name),
        `database "${name}" must be opened before it is pinned`,
      )
      return new LmdbDatabase(opened, { asOf: transaction })
    })
    const release = (): void => {
      if (isReleased) return
      isReleased = true
      transaction.done()
      this.#readers -= 1
      this.#unpin()
    }
    return { databases, release }
  }

  /** @throws {ClosedError} If the environment is closed. */
  stats(): EnvironmentStats {
    if (this.#isClosed) throw new ClosedError('store', this.directory, { operation: 'read statistics' })
    return readEnvironmentStats(this.directory, this.#root, this.#pins)
  }

  /**
   * Closes the logs that are still open, which flushes them, and then the environment. It releases the owner
   * lock even if a flush throws. Idempotent.
   *
   * Further calls are rejected immediately, but the file and the lock are kept until the last pin is
   * released, because LMDB would otherwise crash. See {@link closed}.
   *
   * @throws {InvalidArgumentError} If called inside a transaction, where it would deadlock.
   * @throws {WriteFailedError} If the writes of a log cannot be made durable.
   */
  close(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('close')
    const errors: unknown[] = []
    for (const log of this.openLogs.values())
      try {
        log.close()
      } catch (error) {
        errors.push(error)
      }
    // The observer of a log may have closed the environment meanwhile.
    if (!this.#isClosed) this.#end()
    if (errors.length > 0) throw errors[0]
  }

  #end(): void {
    this.#isClosed = true
    try {
      if (!this.isPoisoned) this.#lock.recordDurableEndSync([this.#lastTransactionId, 0])
    } catch (error) {
      // Every commit is durable without this record, and no error may keep the lock.
      this.#report('record_durable_end', error)
    }
    if (this.#pins === 0) this.#releaseResources()
    const { directory: log, isPoisoned: hasFailed } = this
    const readFreeBytes = freeBytesReader(log)
    notify(() => this.observer?.onClose?.({ log, store: 'environment', hasFailed, readFreeBytes }))
  }

  /** Releases the resource at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close()
  }

  #unpin(): void {
    this.#pins -= 1
    if (this.#isClosed && this.#pins === 0) this.#releaseResources()
  }

  #releaseResources(): void {
    let rootClosed: Promise<void> | undefined
    for (const database of this.#databases.values()) database.detach()
    try {
      this.#copyGuard?.done()
      rootClosed = this.#root.close()
      this.#preallocator.close()
      this.#fileToFlush?.closeSync()
    } finally {
      this.#lock.release()
      // `closed` waits until LMDB has closed the files, because Windows refuses to delete them before that.
      this.#closed.resolve(rootClosed)
    }
  }

  #prepare(): void {
    const found = statSync(this.#dataFile, { bigint: true, throwIfNoEntry: false })
    if (found?.ino !== this.#identity.ino || found.dev !== this.#identity.dev)
      throw new DiskChangedError(`${this.#dataFile} was removed or replaced after it was opened`)
    // The owner lock is advisory. Detect a writer that bypassed it, to avoid overwriting its commits.
    if (this.#root.env.info().lastTxnId !== this.#lastTransactionId)
      throw new DiskChangedError(`another process has written to ${this.#dataFile}`)
    this.#guardCopies()
  }

  /** Holds a read transaction on behalf of any `LmdbView` that has pinned the data file. */
  #guardCopies(): void {
    let isPinned: boolean | undefined
    // If this fails, the pin is recorded as ignored, and a reader makes its copy again.
    bestEffort(() => {
      isPinned = new Path(this.#dataFile).withFile(
        'write',
        (file) => tryLockIfSupported(file, 'exclusive') === false,
      )
    })
    // Without page reuse the file grows, so on a full disk votes take precedence over the copy.
    if (isPinned && this.#preallocator.allocate(0)) {
      this.#copyGuard ??= this.#root.useReadTransaction()
      return
    }
    if (isPinned !== false) this.#lock.recordIgnoredPin()
    this.#copyGuard?.done()
    this.#copyGuard = undefined
  }
}

/** Recognizes lmdb-js errors by their numeric code. Any of them may follow a partial page write. */
function isLmdbError(error: unknown): boolean {
  return typeof (error as { code?: unknown }).code === 'number'
}

function hit(sites: TransactionSites | undefined, step: 'before' | 'inside' | 'after'): void {
  if (sites !== undefined) hitLikeSystemCall(sites.failpoints, sites[step])
}

/**
 * Returns the system error behind a failed batch. lmdb-js reports it through a second promise, which ends the
 * process unless it is handled, and which stays pending if the error was reported before the batch failed.
 */
async function unwrapCommitError(error: unknown): Promise<unknown> {
  const { commitError } = Object(error) as { readonly commitError?: Promise<never> }
  if (commitError === undefined) return error
  return await Promise.race([commitError.catch((cause: unknown) => cause), setImmediate(error)])
}
