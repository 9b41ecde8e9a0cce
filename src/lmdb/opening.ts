/** Everything that must hold before LMDB is let near the files of an environment. */

import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CorruptionError, InvalidArgumentError, LogNotFoundError, show } from '../base/index.ts'
import { flushDirectorySync, hasStoreMark, makeDirectoryDurable, Path, publishFile } from '../files/index.ts'
import { readDataFile } from './data-file.ts'
import { openRoot } from './native.ts'

/** More than LMDB needs for 126 readers. */
const readersBytes = 16_384

export function dataFileIn(directory: string): string {
  return join(directory, 'data.mdb')
}

export function checkDatabaseName(name: unknown): asserts name is string {
  if (typeof name === 'string' && /^[\w.:/-]{1,200}$/.test(name)) return
  throw new InvalidArgumentError(
    'name',
    `Cannot use ${show(name)} as a log's name: give 1 to 200 letters, digits or any of _ . : / -`,
  )
}

/** Makes the directory, if it may. @throws {LogNotFoundError} no data file is in it, and none is to be made */
export function prepareDirectory(directory: string, create: boolean): void {
  if (create) makeDirectoryDurable(new Path(directory))
  // Before there is an owner lock: its file would be left in a directory that is none of ours.
  else if (!hasDataFile(directory)) throw notFound(directory)
}

/** Under the owner lock. Makes a data file where none is and one is wanted, and looks at it. */
export function prepareDataFile(directory: string, create: boolean): void {
  const staging = join(directory, 'holdfast.staging')
  rmSync(staging, { recursive: true, force: true })
  if (!hasDataFile(directory)) {
    if (!create) throw notFound(directory)
    createDataFile(directory, staging)
  }
  // A crash may have come between the new name and its sync.
  flushDirectorySync(new Path(directory))
  readDataFile(dataFileIn(directory))
  replaceReaders(directory)
}

/**
 * @throws {CorruptionError} it is missing, and something of it is left: a link, what LMDB keeps beside it, or the mark in the lock file
 * @throws {LogNotFoundError} a store in files is there
 */
export function hasDataFile(directory: string): boolean {
  if (existsSync(dataFileIn(directory))) return true
  if (!statSync(directory, { throwIfNoEntry: false })?.isDirectory()) return false
  const names = readdirSync(directory)
  if (names.some((name) => name.startsWith('segment-')))
    throw new LogNotFoundError(
      directory,
      `No LMDB file is in ${directory}: a log in files is; use \`openLog\``,
    )
  const left = names.find((name) => name.endsWith('.mdb'))
  if (left === undefined && !hasStoreMark(new Path(directory))) return false
  const what = `its data file is missing, and ${left ?? 'the mark of a store'} is there (is a volume not mounted?)`
  throw new CorruptionError({ log: directory }, what)
}

/** Builds an empty data file aside: after a crash it is there whole, or not at all. */
function createDataFile(directory: string, staging: string): void {
  mkdirSync(staging)
  replaceReaders(staging)
  void openRoot(staging).close()
  try {
    publishFile(new Path(dataFileIn(staging)), new Path(dataFileIn(directory)))
  } catch (error) {
    // Its name may not be durable, and no later sync can be trusted to make it so. Nothing is in it yet.
    rmSync(dataFileIn(directory), { force: true })
    throw error
  }
  rmSync(staging, { recursive: true })
}

/**
 * LMDB's table of readers. All readers are in the owner's process, so that it begins with none, whoever left the old table.
 * It is written here, as LMDB ends the process where the disk has no room for it.
 */
function replaceReaders(directory: string): void {
  const path = readersIn(directory)
  const empty = new Uint8Array(readersBytes)
  // On a full disk, the space of a deleted file may not be available again.
  if (existsSync(path) && new Path(directory).space().freeBytes < 64 * readersBytes)
    writeFileSync(path, empty, { flag: 'r+' })
  else {
    rmSync(path, { force: true })
    writeFileSync(path, empty)
  }
}

function readersIn(directory: string): string {
  return join(directory, 'lock.mdb')
}

function notFound(directory: string): LogNotFoundError {
  return new LogNotFoundError(
    directory,
    `No log is in ${directory}; check the path, or open it with create: true`,
  )
}
