/**
 * A read-only, point-in-time view of an environment, for tools. It copies the data file to the system's
 * temporary directory, which must have enough space. A view therefore needs neither the owner lock nor write
 * access, and never blocks the owner. The copy bypasses the page cache, so it shows what the device holds.
 *
 * LMDB's own reader table (`lock.mdb`) is unsuitable: it needs write access, and it identifies readers by
 * PID, which is ambiguous across containers.
 */

import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  assertStoreKind,
  DirectReads,
  findOwner,
  lmdbKinds,
  Path,
  readFullySync,
  readLockFile,
  tryLockIfSupported,
  writeFullySync,
} from '../../base/files/index.ts'
import {
  ClosedError,
  CorruptionError,
  checkDirectory,
  LogLockedError,
  LogNotFoundError,
  withOpenErrors,
} from '../../base/index.ts'
import { Catalog } from './catalog.ts'
import { checkDataFile, findSharedDamage, readMetaPages } from './data-file.ts'
import { LmdbDatabase } from './database.ts'
import { toCorruptionError, withCorruptionErrors } from './lmdb-errors.ts'
import { boundsKey, entryKeyRange, readBounds } from './log-records.ts'
import { listDatabaseNames, type NativeRoot, openNamed, openRoot } from './native.ts'
import { dataFilePath, hasDataFile } from './prepare-files.ts'
import { type EnvironmentStats, readEnvironmentStats } from './stats.ts'

/** Number of attempts to obtain a consistent copy while the owner is writing. */
const maxCopyAttempts = 20
const copyChunkBytes = 1024 * 1024
/** On Windows, LMDB opens its files in a way that forbids their deletion. */
const canDeleteOpenCopy = process.platform !== 'win32'

/** A read-only copy of an environment in the temporary directory. It never blocks the owner. */
export class LmdbView {
  readonly directory: string
  readonly isPoisoned = false
  readonly catalog: Catalog
  /** Whether the owner has recorded that the last transaction of the copy is durable. */
  readonly isProvenDurable: boolean
  /** Damage for which an owner would refuse the environment. The view still shows what can be read. */
  readonly openErrors: readonly CorruptionError[]
  readonly #root: NativeRoot
  readonly #copyDirectory: string
  #isClosed = false

  /**
   * Copies the data file in `directory` and opens the copy.
   *
   * @throws {LogNotFoundError} If the directory has no Holdfast data file.
   * @throws {IdentityMismatchError} If it holds another kind of store.
   * @throws {LogLockedError} If the owner's writes invalidated every copy attempt.
   * @throws {CorruptionError} If the data file is truncated or overwritten.
   * @throws {FormatVersionError} If another version wrote the data file.
   * @throws {WriteFailedError} If there is no space for the copy.
   */
  static open(directory: string): LmdbView {
    checkDirectory(directory)
    return withOpenErrors(directory, () => new LmdbView(resolve(directory)))
  }

  private constructor(directory: string) {
    assertStoreKind(new Path(directory), ...lmdbKinds)
    if (!hasDataFile(directory))
      throw new LogNotFoundError(directory, `No log found in ${directory}. Check the path`)
    this.directory = directory
    const lock = readLockFile(new Path(directory))
    const copyDirectory = mkdtempSync(join(tmpdir(), 'holdfast-'))
    const { root, damage } = openCopy(directory, copyDirectory)
    this.#root = root
    this.openErrors = damage === undefined ? [] : [damage]
    this.#copyDirectory = copyDirectory
    try {
      // Delete the copy while it is open, so that it is not left behind even if the process is killed.
      if (canDeleteOpenCopy) removeCopy(copyDirectory)
      this.catalog = new Catalog(directory, this.#root, lock, 'logs')
      const [provenTransaction = 0] = readLockFile(new Path(directory)).durableEnd ?? []
      this.isProvenDurable = this.#root.env.info().lastTxnId <= provenTransaction
    } catch (error) {
      this.close()
      throw toCorruptionError(directory, error)
    }
  }

  /** Returns the names of all databases, sorted. */
  databaseNames(): string[] {
    return listDatabaseNames(this.#root)
  }

  /**
   * Opens a named database, or returns `undefined` if it does not exist.
   * @throws {CorruptionError} If it is listed, but cannot be found by its name.
   */
  findDatabase(name: string): LmdbDatabase | undefined {
    const opened = openNamed(this.#root, name)
    if (opened === undefined && this.databaseNames().includes(name))
      throw new CorruptionError({ log: `${this.directory}#${name}` }, 'the list of databases is damaged')
    return opened && new LmdbDatabase(opened)
  }

  /**
   * Verifies the databases of removed logs that have not been emptied yet. They cannot be opened as logs, but
   * the owner's garbage collector still reads them.
   * @throws {CorruptionError} If one of them is damaged.
   */
  checkRemovedLogs(): void {
    const names = withCorruptionErrors(this.directory, () =>
      this.catalog.names(({ kind }) => kind === 'removed log'),
    )
    for (const name of names) {
      const log = `${this.directory}#${name}`
      withCorruptionErrors(log, () => {
        const database = this.findDatabase(name)
        if (database === undefined) throw new CorruptionError({ log }, 'its database is missing')
        readBounds(database, log, this.catalog.get(name)?.commitSequence)
        database.peekEach({ from: boundsKey, to: entryKeyRange.to }, () => true)
      })
    }
  }

  /** Throws `ClosedError` if the view is closed. */
  assertUsable(log: string, operation: string): void {
    if (this.#isClosed) throw new ClosedError('store', log, { operation })
  }

  unstage(): void {}

  flushSync(): void {}

  /** Returns the resource usage of the copied environment. */
  stats(): EnvironmentStats {
    return readEnvironmentStats(this.directory, this.#root, 0)
  }

  /** Closes the view and frees its copy. Idempotent. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    // A read-only environment has no writes to wait for, so it is closed when the call returns.
    void this.#root.close()
    if (!canDeleteOpenCopy) removeCopy(this.#copyDirectory)
  }

  [Symbol.dispose](): void {
    this.close()
  }
}

function removeCopy(copyDirectory: string): void {
  // To descend, `rmSync` needs a constant that Node keeps in its Buffer pool, where it can be detached.
  const files = readdirSync(copyDirectory).map((name) => join(copyDirectory, name))
  for (const path of [...files, copyDirectory]) rmSync(path, { recursive: true, maxRetries: 3 })
}

/** Opens a copy in the empty `copyDirectory`, or else removes that directory. */
function openCopy(
  directory: string,
  copyDirectory: string,
): { readonly root: NativeRoot; readonly damage: CorruptionError | undefined } {
  const [original, copy] = [dataFilePath(directory), dataFilePath(copyDirectory)]
  try {
    for (let attempt = 0; attempt < maxCopyAttempts; attempt++) {
      if (!copyDataFile(original, copy)) continue
      const trees = checkDataFile(new Path(copy), original)
      const damage = findSharedDamage(new Path(copy), trees, original)
      return { root: openRoot(copyDirectory, { readOnly: true }), damage }
    }
    throw new LogLockedError(directory, findOwner(new Path(directory)))
  } catch (error) {
    removeCopy(copyDirectory)
    throw error
  }
}

/**
 * Copies the data file. Returns false if the copy may be inconsistent, because the owner may have reused
 * pages in the meantime.
 *
 * LMDB reuses a page two commits after freeing it, so the copy is safe if at most one commit happened. It is
 * also safe if the owner honored the pin, which is a shared lock on the data file: an owner that sees this
 * lock suspends page reuse from its next transaction on.
 */
function copyDataFile(from: string, to: string): boolean {
  const source = new DirectReads().of(new Path(from))
  return source.withFile('read', (file) => {
    const isPinned = tryLockIfSupported(file, 'shared') === true
    const before = readLockFile(source.parent)
    const { metaPages, transaction, pageCount, pageSize } = readMetaPages(source)
    const size = Math.min(file.statSync().size, pageCount * pageSize)
    const chunk = Buffer.allocUnsafeSlow(copyChunkBytes)
    new Path(to).withFile('create', (copy) => {
      for (let at = 0; at < size; at += chunk.length) writeFullySync(copy, readFullySync(file, chunk, at), at)
      writeFullySync(copy, metaPages, 0)
    })
    const after = readLockFile(source.parent)
    const isSameOwner = before.owner !== undefined && isDeepStrictEqual(before.owner, after.owner)
    const isHonoured = isSameOwner && before.ignoredPins === after.ignoredPins
    return (isPinned && isHonoured) || readMetaPages(source).transaction <= transaction + 1
  })
}
