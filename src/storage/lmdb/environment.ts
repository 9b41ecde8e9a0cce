/**
 * An LMDB environment: a directory with one data file and a single owner. Every commit is flushed to disk.
 *
 * Crash safety assumes that flushed writes persist, and that a 128-byte meta page write either is atomic or
 * leaves the other meta page in effect.
 */

import { strict as assert } from 'node:assert'
import { type Stats, statSync } from 'node:fs'
import { resolve } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  bestEffort,
  freeBytesReader,
  OwnerLock,
  Path,
  readLockFile,
  thisProcess,
  tryLockIfSupported,
} from '../../base/files/index.ts'
import {
  ClosedError,
  checkDirectory,
  checkStoreOptions,
  classifyWriteFailure,
  DiskChangedError,
  hitSite,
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
import { LmdbDatabase } from './database.ts'
import { toCorruptionError } from './lmdb-errors.ts'
import {
  listDatabaseNames,
  maxDatabases,
  type NativeRoot,
  type NativeTransaction,
  openNamed,
  openRoot,
} from './native.ts'
import { bytesToInsert, bytesToWrite, Preallocator, type SpaceEstimate } from './preallocator.ts'
import { checkDatabaseName, dataFilePath, prepareDataFile, prepareDirectory } from './prepare-files.ts'
import { Stamps } from './stamps.ts'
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
  /** The receiver of the failures of `open`, `openDatabase` and `transact`. Each log has its own. Default: none. */
  readonly observer?: StoreObserver | undefined
}

/** Describes a write transaction, for error reports and space accounting. */
export interface Transaction extends SpaceEstimate {
  /** Name of the log or store, used in errors. */
  readonly log: string
  readonly operation: string
  readonly sites?: TransactionSites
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
  readonly stamps: Stamps
  readonly #root: NativeRoot
  readonly #lock: OwnerLock
  readonly #observer: StoreObserver | undefined
  readonly #dataFile: string
  /** Device and inode of the opened data file, used to detect its replacement. */
  readonly #identity: Stats
  readonly #preallocator: Preallocator
  readonly #databases = new Map<string, LmdbDatabase>()
  /** Guard against reentrant calls, which could observe or join a transaction that may still abort. */
  readonly #guard: WriteGuard
  readonly #claimed = new Set<string>()
  readonly #staged = new Set<StagedChanges>()
  /** The file space that is allocated for them. No other transaction precedes theirs, so none can take it. */
  #stagedBytes = 0
  /** The room that this group last found in the file. If it is wrong, a full disk fails the group in doubt. */
  #roomBytes = 0
  /** The writes of the current transaction, for one that cannot estimate its space in advance. */
  #written = { keys: 0, bytes: 0 }
  /** ID of this owner's last commit, used to detect other writers. */
  #lastTransactionId: number
  /** The first in-doubt failure. Once set, calls are rejected until the environment is reopened. */
  #poison: { readonly cause: unknown } | undefined
  #isClosed = false
  /** Number of pins and background transactions. Closing LMDB while any is active crashes the process. */
  #pins = 0
  /** Keeps pages from being reused while another process copies the data file. */
  #copyGuard: NativeTransaction | undefined
  #resolveClosed: () => void = () => undefined
  /** Resolves when the data file is closed and the owner lock is released. */
  readonly closed: Promise<void> = new Promise((resolve) => {
    this.#resolveClosed = resolve
  })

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
   * @throws {CorruptionError} If the data file is missing, truncated or overwritten.
   * @throws {FormatVersionError} If a newer version wrote the data file.
   * @throws {WriteFailedError} If the directory is not writable.
   * @throws {FeatureDisabledError} If the host lacks owner locks (see `allowUnlocked`) or an lmdb binary.
   */
  static open(directory: string, options: LmdbEnvironmentOptions = {}): LmdbEnvironment {
    checkStoreOptions(options, ['create', 'allowUnlocked', 'observer'])
    const { observer } = options
    checkDirectory(directory)
    // Resolve the path now, because the working directory may change.
    const path = resolve(directory)
    const context = { log: path, store: 'environment' } as const
    try {
      const environment = LmdbEnvironment.#open(path, options)
      const stats = () => ({ ...environment.stats(), isPoisoned: environment.isPoisoned })
      notify(() => observer?.onOpen?.({ ...context, stats }))
      return environment
    } catch (error) {
      throw reportOpenFailure(observer, { ...context, readFreeBytes: freeBytesReader(path) }, error)
    }
  }

  static #open(path: string, options: LmdbEnvironmentOptions): LmdbEnvironment {
    const { create = false, allowUnlocked = false, observer } = options
    return withOpenErrors(path, () => {
      prepareDirectory(path, create)
      const lock = OwnerLock.acquire(new Path(path), { allowUnlocked })
      try {
        prepareDataFile(path, create, lock)
        return new LmdbEnvironment(path, lock, observer)
      } catch (error) {
        lock.release()
        throw toCorruptionError(path, error)
      }
    })
  }

  private constructor(directory: string, lock: OwnerLock, observer: StoreObserver | undefined) {
    this.#observer = observer
    this.directory = directory
    this.#lock = lock
    this.#guard = new WriteGuard({ location: `in ${directory}`, activity: 'transactions' })
    this.#dataFile = dataFilePath(directory)
    this.#identity = statSync(this.#dataFile)
    this.#root = openRoot(directory)
    this.#lastTransactionId = this.#root.env.info().lastTxnId
    this.#preallocator = new Preallocator(this.#dataFile, this.#root)
    try {
      this.stamps = new Stamps(directory, this.#root, readLockFile(new Path(directory)))
      // The last commit may exist only in the page cache, or a failed commit may be on disk but invisible. In
      // both cases a power failure would change the visible state. A new commit rules out both.
      this.writeSync({ log: directory, operation: 'open' }, () => undefined)
      if (lock.store === undefined) lock.recordStoreId('LMDB')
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
   * @throws {InvalidArgumentError} If the name is invalid or 1,024 databases are already open.
   * @throws {WriteFailedError} If creation fails. If `inDoubt` is set, the environment is poisoned.
   */
  openDatabase(name: string, options: { readonly create: boolean }): LmdbDatabase | undefined {
    checkDatabaseName(name)
    this.assertUsable(name, 'open')
    const cached = this.#databases.get(name)
    if (cached) return cached
    if (this.#databases.size === maxDatabases)
      throw new InvalidArgumentError(
        'name',
        `Cannot open "${name}": ${maxDatabases} logs and databases are already open. Close a log first`,
      )
    let opened = openNamed(this.#root, name)
    if (opened === undefined && options.create) {
      this.#writeAndReport(
        { log: `${this.directory}#${name}`, operation: 'create', bytes: bytesToWrite(0), contiguousBytes: 0 },
        () => {
          opened = openNamed(this.#root, name, true)
        },
      )
    }
    if (opened === undefined) return undefined
    const beforeWrite = (bytes: number): void => {
      assert(this.#guard.isInside, 'database writes must run inside LmdbEnvironment.transact')
      this.#written.keys += 1
      this.#written.bytes += bytesToInsert(bytes)
    }
    const database = new LmdbDatabase(opened, { beforeWrite })
    this.#databases.set(name, database)
    return database
  }

  /**
   * Returns the names of all databases, sorted.
   * @internal
   */
  databaseNames(): string[] {
    this.assertUsable(this.directory, 'list the logs')
    return listDatabaseNames(this.#root)
  }

  /**
   * Calls `read` with an existing database, which is open only during the call unless it was open before.
   * @internal
   */
  examine<T>(name: string, read: (database: LmdbDatabase | undefined) => T): T {
    if (this.#databases.has(name)) return read(this.#databases.get(name))
    const opened = openNamed(this.#root, name)
    try {
      return read(opened && new LmdbDatabase(opened))
    } finally {
      void opened?.close()
    }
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
      if (!wasOpen) this.#closeDatabase(name)
    }
  }

  /**
   * Deletes the open database `name` and its stamp, in a transaction that is durable on return.
   *
   * @throws {WriteFailedError} As {@link transact} does.
   * @internal
   */
  dropDatabase(transaction: Transaction, name: string): void {
    try {
      this.writeSync(transaction, () => {
        this.#databases.get(name)?.drop()
        this.stamps.delete(name)
      })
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
   * @throws {WriteFailedError} If the write fails. If `inDoubt` is set, the outcome is unknown and the
   *   environment is poisoned. Otherwise nothing was written.
   */
  transact(work: () => void): void {
    this.#writeAndReport({ log: this.directory, operation: 'transact' }, () => {
      this.#written = { keys: 0, bytes: 0 }
      work()
      // LMDB keeps the pages in memory until the commit.
      this.#preallocator.require({
        bytes: this.#preallocator.bytesToCopy(this.#written.keys) + this.#written.bytes,
      })
    })
  }

  /** Like {@link writeSync}, for a write that no log reports. */
  #writeAndReport(transaction: Transaction, work: () => void): void {
    try {
      this.writeSync(transaction, work)
    } catch (error) {
      if (!(error instanceof WriteFailedError)) throw error
      const { operation } = transaction
      throw reportFailure(this.#observer, { log: this.directory, store: 'environment', operation, error })
    }
  }

  /**
   * Like {@link transact}, on behalf of a store.
   * @internal
   */
  writeSync(transaction: Transaction, work: () => void): void {
    const { log, operation, bytes, sites } = transaction
    this.assertUsable(log, operation)
    this.flushSync(transaction)
    let isCommitted = false
    this.#guard.enter(operation)
    try {
      hit(sites, 'before')
      this.#commit(() => {
        if (bytes !== undefined) this.#preallocator.require(transaction)
        work()
        hit(sites, 'inside')
      })
      isCommitted = true
      hit(sites, 'after')
    } catch (cause) {
      throw this.#toWriteError(transaction, cause, isCommitted)
    } finally {
      this.#guard.leave()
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
    const { log, operation, bytes = 0, sites } = transaction
    this.assertUsable(log, operation)
    const stagedBytes = this.#stagedBytes + bytes
    this.#guard.enter(operation)
    try {
      if (stagedBytes > maxStagedBytes) return false
      if (this.#staged.size === 0 || stagedBytes > this.#roomBytes)
        this.#roomBytes = this.#preallocator.extend(stagedBytes)
      if (stagedBytes > this.#roomBytes) return false
      hit(sites, 'before')
      hit(sites, 'inside')
    } catch (cause) {
      throw this.#toWriteError(transaction, cause, false)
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
      this.#commit(() => {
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

  #commit(work: () => void): void {
    this.#prepare()
    this.#root.transactionSync(() => {
      work()
      this.stamps.advance()
    })
    this.#recordCommit()
  }

  /** A damaged ID in a meta page looks like a commit that never finished, unless the lock file proves that it did. */
  #recordCommit(): void {
    this.#lastTransactionId = this.#root.env.info().lastTxnId
    this.#lock.noteDurableEnd([this.#lastTransactionId, 0])
  }

  /** Poisons the environment if the outcome is in doubt. */
  #toWriteError({ log, operation }: Transaction, cause: unknown, isCommitted: boolean): unknown {
    const failure = classifyWriteFailure(cause)
    if (failure === undefined && !isCommitted) return cause
    const inDoubt = isCommitted || failure?.inDoubt === true || isLmdbError(cause)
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
    { log, operation }: Pick<Transaction, 'log' | 'operation'>,
    writes: readonly LmdbWrite[],
    holdAt?: (step: 'write' | 'flush') => Promise<void> | undefined,
  ): Promise<void> {
    this.assertUsable(log, operation)
    let committed: Promise<unknown> | undefined
    this.#pins += 1
    try {
      this.#prepare()
      const bytes = writes.reduce((sum, { value }) => sum + bytesToWrite(value?.length ?? 0), 0)
      const slice = new TimeSlice()
      // Extend the file in steps, so that writing the zeros does not block the event loop for long.
      for (let step = stepBytes; step < bytes && this.#preallocator.allocate(step); step += stepBytes)
        if (slice.isOver) await slice.next()
      this.#preallocator.require({ bytes })
      const writeHold = holdAt?.('write')
      if (writeHold !== undefined) await writeHold.then(() => this.assertUsable(log, operation))
      committed = this.#root.batch(() => {
        for (const { database, key, value } of writes) database.queueWrite(key, value)
      })
      await committed
      this.#recordCommit()
      const flushHold = holdAt?.('flush')
      if (flushHold !== undefined) await flushHold.then(() => this.assertUsable(log, operation))
    } catch (error) {
      const cause = await unwrapCommitError(error)
      const failure = classifyWriteFailure(cause)
      const inDoubt = committed !== undefined || failure?.inDoubt === true
      if (inDoubt) this.#poison ??= { cause }
      else if (failure === undefined) throw cause
      throw new WriteFailedError({ log, operation, cause, reason: failure?.reason ?? 'other', inDoubt })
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
   * Closes the environment and its logs, and releases the owner lock. Commits nothing, so close the logs
   * first: their pending writes would fail. Idempotent.
   *
   * Further calls are rejected immediately, but the file and the lock are kept until the last pin is
   * released, because LMDB would otherwise crash. See {@link closed}.
   *
   * @throws {InvalidArgumentError} If called inside a transaction, where it would deadlock.
   */
  close(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('close')
    this.#isClosed = true
    if (!this.isPoisoned) this.#lock.recordDurableEndSync([this.#lastTransactionId, 0])
    if (this.#pins === 0) this.#releaseResources()
    const { directory: log, isPoisoned: hasFailed } = this
    const readFreeBytes = freeBytesReader(log)
    notify(() => this.#observer?.onClose?.({ log, store: 'environment', hasFailed, readFreeBytes }))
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
    try {
      this.#copyGuard?.done()
      void this.#root.close()
      this.#preallocator.close()
    } finally {
      this.#lock.release()
      this.#resolveClosed()
    }
  }

  #prepare(): void {
    const found = statSync(this.#dataFile, { throwIfNoEntry: false })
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
  if (sites !== undefined) hitSite(sites.failpoints, sites[step])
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
