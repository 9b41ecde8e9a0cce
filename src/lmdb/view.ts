/**
 * An environment as it is at one moment, read-only: for tools. It is a copy of the data file in the system's directory for temporary files,
 * which needs that much room. So a tool takes no lock, writes nothing beside the log, and cannot keep an owner from anything.
 * LMDB's own way to read beside an owner is a table of readers in `lock.mdb`: it knows them by their pid, which in another container is
 * another process, and it must be written to.
 */

import { constants, copyFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import {
  checkDirectory,
  LogClosedError,
  LogLockedError,
  LogNotFoundError,
  refusingCleanly,
  WriteFailedError,
} from '../base/index.ts'
import { findOwner, Path, readLockFile, tryLockIfSupported } from '../files/index.ts'
import { readDataFile } from './data-file.ts'
import { LmdbDatabase } from './database.ts'
import type { Transaction } from './environment.ts'
import { checkMarker } from './marker.ts'
import { databaseNames, type NativeRoot, openNamed, openRoot } from './native.ts'
import { checkDatabaseName, dataFileIn, hasDataFile } from './opening.ts'
import { type EnvironmentStats, statsOf } from './stats.ts'

/** An owner that is not busy lets one of so many copies through. */
const copiesMax = 20

export class LmdbView {
  readonly directory: string
  readonly isPoisoned = false
  readonly #root: NativeRoot
  #isClosed = false

  /**
   * @throws {LogNotFoundError} no data file of ours is there
   * @throws {LogLockedError} its owner writes faster than it can be copied
   * @throws {CorruptionError} it is cut short or overwritten
   * @throws {FormatVersionError} it was made by a newer version
   * @throws {WriteFailedError} there is no room for a copy
   */
  static open(directory: string): LmdbView {
    checkDirectory(directory)
    return refusingCleanly(directory, () => new LmdbView(resolve(directory)))
  }

  private constructor(directory: string) {
    if (!hasDataFile(directory))
      throw new LogNotFoundError(directory, `No log is in ${directory}; check the path`)
    this.directory = directory
    this.#root = openCopy(directory)
    try {
      checkMarker(directory, this.#root)
    } catch (error) {
      this.close()
      throw error
    }
  }

  /** The names of all databases, sorted. */
  databaseNames(): string[] {
    return databaseNames(this.#root)
  }

  /** The named database; `undefined`: it is not there. */
  openDatabase(name: string): LmdbDatabase | undefined {
    checkDatabaseName(name)
    const opened = openNamed(this.#root, name)
    return opened && new LmdbDatabase(opened)
  }

  assertUsable(log: string, operation: string): void {
    if (this.#isClosed) throw new LogClosedError(log, operation)
  }

  /** Refuses: @throws {WriteFailedError} with reason `read_only` */
  transact({ log, operation }: Transaction): never {
    const cause = new Error('it is open read-only')
    throw new WriteFailedError({ log, operation, cause, reason: 'read_only', inDoubt: false })
  }

  stats(): EnvironmentStats {
    return statsOf(this.directory, this.#root, 0)
  }

  /** Twice is fine. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    void this.#root.close()
  }
}

/** The copy has no name any more when this returns, and goes when it is closed. */
function openCopy(directory: string): NativeRoot {
  const aside = mkdtempSync(join(tmpdir(), 'holdfast-'))
  try {
    for (let copy = 0; copy < copiesMax; copy++)
      if (copyDataFile(dataFileIn(directory), dataFileIn(aside))) return openRoot(aside, true)
    throw new LogLockedError(directory, findOwner(new Path(directory)))
  } finally {
    rmSync(aside, { recursive: true })
  }
}

/**
 * Returns false if pages may have been reused during the copy. LMDB reuses a page two commits after freeing
 * it, but an owner that sees the pin suspends reuse from its next transaction on.
 */
function copyDataFile(from: string, to: string): boolean {
  const source = new Path(from)
  return source.withFile('read', (file) => {
    const isPinned = tryLockIfSupported(file, 'shared') === true
    const before = readLockFile(source.parent)
    const { metaPages, transaction } = readDataFile(from)
    copyFileSync(from, to, constants.COPYFILE_FICLONE)
    writeFileSync(to, metaPages, { flag: 'r+' })
    const isHonoured = before.owner !== undefined && isDeepStrictEqual(before, readLockFile(source.parent))
    return (isPinned && isHonoured) || readDataFile(from).transaction <= transaction + 1
  })
}
