/**
 * The LMDB environment: a directory with one data file, one owner, and fully synced transactions only.
 *
 * Assumes of the disk that a write that was synced stays, and that the 128 bytes of a meta page are written whole or, when torn,
 * leave the other meta page in charge.
 */

import { strict as assert } from 'node:assert'
import { type Stats, statSync } from 'node:fs'
import { resolve } from 'node:path'
import type { FailpointRegistry } from '../../failpoints/index.ts'
import {
  checkDirectory,
  classifyWriteFailure,
  DiskChangedError,
  hitSite,
  InvalidArgumentError,
  LogClosedError,
  LogLockedError,
  PoisonedError,
  refusingCleanly,
  TimeSlice,
  WriteFailedError,
  WriteGuard,
} from '../base/index.ts'
import { bestEffort, OwnerLock, Path, thisProcess, tryLockIfSupported } from '../files/index.ts'
import { readDataFile } from './data-file.ts'
import { bytesToWrite, LmdbDatabase } from './database.ts'
import { readImage } from './file-image.ts'
import { FileRoom } from './file-room.ts'
import { checkMarker, writeMarker } from './marker.ts'
import { databasesMax, type NativeRoot, type NativeTransaction, openNamed, openRoot } from './native.ts'
import { checkDatabaseName, dataFileIn, prepareDataFile, prepareDirectory } from './opening.ts'
import { type EnvironmentStats, statsOf } from './stats.ts'

export interface LmdbEnvironmentOptions {
  /** This is the first start: create the directory and the data file if they are not there. Default false. */
  readonly create?: boolean | undefined
  /** Go on without an owner lock where this host has none: you promise by other means that there is one owner. Default false. */
  readonly allowUnlocked?: boolean | undefined
}

export interface Transaction {
  /** Who writes, for errors. */
  readonly log: string
  readonly operation: string
  /** It adds next to nothing, and so may use the room that is kept for what makes room on a full disk. Default false. */
  readonly isSmall?: boolean
  readonly sites?: TransactionSites
}

export interface TransactionSites {
  readonly failpoints: FailpointRegistry | undefined
  readonly before: string
  readonly inside: string
  readonly after: string
}

/** A key to put, or without a `value` to remove. */
export interface LmdbWrite {
  readonly database: LmdbDatabase
  readonly key: Uint8Array
  readonly value: Uint8Array | undefined
}

/** Databases as of one moment. */
export interface LmdbPin {
  /** In the order of the names. */
  readonly databases: readonly LmdbDatabase[]
  readonly isReleased: boolean
  /** Twice is fine. */
  release(): void
}

export class LmdbEnvironment {
  /** Absolute. */
  readonly directory: string
  readonly #root: NativeRoot
  readonly #lock: OwnerLock
  readonly #dataFile: string
  /** Which file was opened: another one in its place is not written to. */
  readonly #identity: Stats
  readonly #room: FileRoom
  readonly #databases = new Map<string, LmdbDatabase>()
  /** Inside a transaction others would see, or become part of, what may yet be undone. */
  readonly #guard: WriteGuard
  readonly #claimed = new Set<string>()
  /** The last one that was committed here: nobody else may commit. */
  #transaction: number
  /** Set once: every later call is refused until the environment is opened anew. */
  #poison: { readonly cause: unknown } | undefined
  #isClosed = false
  /** Pins, and a transaction of another thread: LMDB ends the process when it is closed while there are any. */
  #pins = 0
  /** Keeps pages from being reused while another process copies the data file. */
  #copyGuard: NativeTransaction | undefined
  #onGivenUp: () => void = () => undefined
  /** Resolves when the file and the lock are given up. */
  readonly closed: Promise<void> = new Promise((resolve) => {
    this.#onGivenUp = resolve
  })

  /**
   * Opens the environment in `directory` and becomes its owner. Everything that can be read is durable on return, also what its
   * last owner was killed or failed in the middle of.
   *
   * Close it before its thread ends: a worker that is terminated inside a transaction keeps the process from ending.
   * @throws {LogLockedError} it has an owner
   * @throws {LogNotFoundError} nothing is there and `create` is false, or the data file is another program's
   * @throws {InvalidArgumentError} `directory` is a file
   * @throws {CorruptionError} the data file is missing, cut short or overwritten
   * @throws {FormatVersionError} the data file was made by a newer version
   * @throws {WriteFailedError} the directory cannot be written to
   * @throws {FeatureDisabledError} this host has no owner lock (see `allowUnlocked`), or no binary of lmdb
   */
  static open(directory: string, options: LmdbEnvironmentOptions = {}): LmdbEnvironment {
    const { create = false, allowUnlocked = false } = options
    checkDirectory(directory)
    // The process may go to another working directory later.
    const path = resolve(directory)
    return refusingCleanly(path, () => {
      prepareDirectory(path, create)
      const lock = OwnerLock.acquire(new Path(path), { allowUnlocked })
      try {
        prepareDataFile(path, create)
        return new LmdbEnvironment(path, lock)
      } catch (error) {
        lock.release()
        throw error
      }
    })
  }

  private constructor(directory: string, lock: OwnerLock) {
    this.directory = directory
    this.#lock = lock
    this.#guard = new WriteGuard({ where: `in ${directory}`, what: 'transactions' })
    this.#dataFile = dataFileIn(directory)
    this.#identity = statSync(this.#dataFile)
    this.#root = openRoot(directory)
    this.#transaction = this.#root.env.info().lastTxnId
    this.#room = new FileRoom(this.#dataFile, this.#root)
    try {
      if (this.#transaction > 0) checkMarker(directory, this.#root)
      // What was found may be in the kernel's memory alone, or a commit that failed may be on the disk and not be seen: a loss of power
      // would change what is shown here. A commit of our own settles both.
      this.transact({ log: directory, operation: 'open', isSmall: true }, () => writeMarker(this.#root))
      if (lock.store === undefined) lock.markStore('LMDB')
    } catch (error) {
      this.#giveUp()
      throw error
    }
  }

  get isPoisoned(): boolean {
    return this.#poison !== undefined
  }

  /** Throws unless calls can be served. `log` and `operation` are for the message. */
  assertUsable(log: string, operation: string): void {
    if (this.#isClosed) throw new LogClosedError(log, operation)
    if (this.#poison) throw new PoisonedError(log, operation, this.#poison.cause)
    this.#guard.assertOutside(operation)
  }

  /**
   * The named database, or `undefined` when it is not there and `create` is false. Creating it is durable on return.
   * @throws {InvalidArgumentError} it is not a name, or 1,024 databases are open
   * @throws {WriteFailedError} it could not be created; the environment is poisoned when that was `inDoubt`
   */
  openDatabase(name: string, options: { readonly create: boolean }): LmdbDatabase | undefined {
    checkDatabaseName(name)
    this.assertUsable(name, 'open')
    const known = this.#databases.get(name)
    if (known) return known
    if (this.#databases.size === databasesMax)
      throw new InvalidArgumentError('name', `Cannot open "${name}": ${databasesMax} databases are open`)
    let opened = openNamed(this.#root, name)
    if (opened === undefined && options.create) {
      this.transact({ log: name, operation: 'create' }, () => {
        opened = openNamed(this.#root, name, true)
      })
    }
    if (opened === undefined) return undefined
    const beforeWrite = (bytes: number): void => {
      assert(this.#guard.isInside, 'a database is written to inside LmdbEnvironment.transact')
      this.#room.take(bytes)
    }
    const database = new LmdbDatabase(opened, { beforeWrite })
    this.#databases.set(name, database)
    return database
  }

  /**
   * Gives `name` one user at a time. Returns what gives it up again.
   * @throws {LogLockedError} somebody uses it
   */
  claim(name: string): () => void {
    if (this.#claimed.has(name)) throw new LogLockedError(`log "${name}" in ${this.directory}`, thisProcess())
    this.#claimed.add(name)
    return () => this.#claimed.delete(name)
  }

  /**
   * Runs `work` in the one kind of transaction. When it returns, everything `work` wrote is durable; when it throws, nothing
   * of it is there, unless the error says `inDoubt`: then the environment is poisoned.
   * What `work` throws of its own aborts the transaction and passes through.
   */
  transact({ log, operation, isSmall = false, sites }: Transaction, work: () => void): void {
    this.assertUsable(log, operation)
    let isCommitted = false
    this.#guard.enter(operation)
    try {
      hit(sites, 'before')
      this.#prepare(isSmall)
      this.#root.transactionSync(() => {
        work()
        hit(sites, 'inside')
      })
      isCommitted = true
      this.#transaction = this.#root.env.info().lastTxnId
      hit(sites, 'after')
    } catch (cause) {
      const failure = classifyWriteFailure(cause)
      if (failure === undefined) throw cause
      const inDoubt = isCommitted || failure.inDoubt || isOfLmdb(cause)
      if (inDoubt) this.#poison ??= { cause }
      throw new WriteFailedError({ log, operation, cause, reason: failure.reason, inDoubt })
    } finally {
      this.#guard.leave()
    }
  }

  /**
   * A transaction that LMDB makes on a thread of its own: durable when it resolves, and not seen before. There must be no other meanwhile.
   * The bytes of `writes` must not change until then. Once it was handed over, a failure leaves the environment poisoned.
   */
  async transactLater(
    { log, operation }: Pick<Transaction, 'log' | 'operation'>,
    writes: readonly LmdbWrite[],
  ): Promise<void> {
    this.assertUsable(log, operation)
    let committed: Promise<unknown> | undefined
    this.#pins += 1
    try {
      this.#prepare(false)
      const slice = new TimeSlice()
      for (const { value } of writes) {
        this.#room.take(bytesToWrite(value))
        if (slice.isOver) await slice.next()
      }
      committed = this.#root.batch(() => {
        for (const { database, key, value } of writes) database.writeLater(key, value)
      })
      await committed
      this.#transaction = this.#root.env.info().lastTxnId
    } catch (cause) {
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
   * What the named databases hold now, for as long as it is not released: what is committed later is not seen. Until then the pages
   * that it shows cannot be used again, so it is not to be kept for long. The databases must have been opened before.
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
        `database "${name}" was opened before it is pinned`,
      )
      return new LmdbDatabase(opened, { asOf: transaction })
    })
    const release = (): void => {
      if (isReleased) return
      isReleased = true
      transaction.done()
      this.#unpin()
    }
    return {
      databases,
      get isReleased() {
        return isReleased
      },
      release,
    }
  }

  /**
   * The data file as of a pin that was taken in this turn of the event loop, in pieces that are valid until the next. Nothing waits for it,
   * and writes go on meanwhile. The pin is to be held until the end.
   */
  image(pin: LmdbPin): AsyncGenerator<Uint8Array, void, undefined> {
    this.assertUsable(this.directory, 'copy')
    const file = readDataFile(this.#dataFile)
    assert(file.transaction === this.#transaction, 'the pin is of the last commit')
    return readImage(this.#dataFile, file, () => {
      if (pin.isReleased) throw new LogClosedError(this.directory, 'copy')
    })
  }

  /** @throws {LogClosedError} it was closed */
  stats(): EnvironmentStats {
    if (this.#isClosed) throw new LogClosedError(this.directory, 'read statistics')
    return statsOf(this.directory, this.#root, this.#pins)
  }

  /**
   * Closes the environment and gives up its lock; logs in it are closed by that. Writes nothing. Twice is fine. While a pin is held
   * LMDB would end the process: then every call is refused at once, and file and lock are given up when it ends.
   * @throws {InvalidArgumentError} from inside a transaction, which it would wait for
   */
  close(): void {
    if (this.#isClosed) return
    this.#guard.assertOutside('close')
    this.#isClosed = true
    if (!this.isPoisoned) this.#lock.recordDurableEndSync([this.#transaction, 0])
    if (this.#pins === 0) this.#giveUp()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #unpin(): void {
    this.#pins -= 1
    if (this.#isClosed && this.#pins === 0) this.#giveUp()
  }

  #giveUp(): void {
    try {
      this.#copyGuard?.done()
      void this.#root.close()
      this.#room.close()
    } finally {
      this.#lock.release()
      this.#onGivenUp()
    }
  }

  #prepare(isSmall: boolean): void {
    const found = statSync(this.#dataFile, { throwIfNoEntry: false })
    if (found?.ino !== this.#identity.ino || found.dev !== this.#identity.dev)
      throw new DiskChangedError(`${this.#dataFile} is not the file that was opened`)
    // The owner lock is advisory: a second owner that came by without it would be overwritten.
    if (this.#root.env.info().lastTxnId !== this.#transaction)
      throw new DiskChangedError(`another process has written to ${this.#dataFile}`)
    this.#guardCopies()
    this.#room.begin(!isSmall)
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
    if (isPinned && this.#room.hasReserve()) {
      this.#copyGuard ??= this.#root.useReadTransaction()
      return
    }
    if (isPinned !== false) this.#lock.recordIgnoredPin()
    this.#copyGuard?.done()
    this.#copyGuard = undefined
  }
}

/** lmdb-js has numbers for codes. Whatever it refuses, a write of a page may have failed half way. */
function isOfLmdb(error: unknown): boolean {
  return typeof (error as { code?: unknown }).code === 'number'
}

function hit(sites: TransactionSites | undefined, step: 'before' | 'inside' | 'after'): void {
  if (sites !== undefined) hitSite(sites.failpoints, sites[step])
}
