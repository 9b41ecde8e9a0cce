/**
 * The generation directories, and the CURRENT file, which names the active one. Its single line holds the name
 * (`gen-00000007`), a space, and the CRC-32 of the name in hexadecimal.
 */

import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from '../../../base/codec/index.ts'
import {
  flushDirectorySync,
  flushFileSync,
  lockFileName,
  Path,
  readFileSync as readFilePart,
  readLockFile,
  removeTree,
} from '../../../base/files/index.ts'
import { CorruptionError } from '../../../base/index.ts'
import { storeIdOf } from '../../../storage/lmdb/index.ts'

export const currentFileName = 'CURRENT'
const newFileName = 'CURRENT.new'
/** Exists while the first generation is created, to distinguish that from a lost CURRENT file. */
export const creatingFileName = 'creating'
const generationPattern = /^gen-(\d{8})$/
const environmentNames = ['data.mdb', 'lock.mdb', 'holdfast.staging', lockFileName]

export function generationName(number: number): string {
  return `gen-${String(number).padStart(8, '0')}`
}

/** Returns the numbers of all generations in `directory`, active or not. */
export function listGenerations(directory: string): number[] {
  return readdirSync(directory).flatMap((name) => {
    const found = generationPattern.exec(name)?.[1]
    return found === undefined ? [] : [Number(found)]
  })
}

/** Deletes the files of a closed generation, and its directory unless somebody else has put files there. */
export function removeGeneration(generation: Path): void {
  for (const { name, kind } of generation.entries()) {
    if (!environmentNames.includes(name)) continue
    if (kind === 'directory') removeTree(generation.join(name))
    else generation.join(name).unlink()
  }
  if (!generation.exists()) return
  if (generation.names().length === 0) generation.rmdir()
  else flushDirectorySync(generation)
}

/** Returns whether {@link removeGeneration} has left the directory in place for somebody else's files. */
export function isRemovedGeneration(generation: Path): boolean {
  const names = generation.names()
  return names.length > 0 && !names.some((name) => environmentNames.includes(name))
}

/** Deletes CURRENT and every generation. The caller flushes the directory. */
export function removeAllGenerations(directory: Path): void {
  for (const { name, kind } of directory.entries()) {
    if ([currentFileName, newFileName, creatingFileName].includes(name)) directory.join(name).unlink()
    else if (generationPattern.test(name) && kind === 'directory') removeGeneration(directory.join(name))
  }
}

/**
 * Returns the number of the active generation, or `undefined` if CURRENT does not exist.
 *
 * @throws {CorruptionError} If the file is malformed or its checksum does not match.
 */
export function readCurrent(name: string, directory: string): number | undefined {
  let text: string
  try {
    text = readFileSync(join(directory, currentFileName), 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
  const number = parseLine(text)
  if (number !== undefined) return number
  throw new CorruptionError(
    { log: name, actualBytes: text.length },
    'the CURRENT file is malformed or has a checksum mismatch',
  )
}

/**
 * Returns whether `directory` holds an LMDB state, as shown by an intact CURRENT file or by the lock file of
 * a generation. File names alone are not proof, because LevelDB also has a file called CURRENT, and the
 * directory of a log may be named like a generation.
 */
export function holdsLmdbState(directory: Path): boolean {
  return directory.entries().some(({ name, kind }) => {
    const path = directory.join(name)
    if (generationPattern.test(name)) return readLockFile(path).store === storeIdOf('state machine')
    if (name !== currentFileName || kind !== 'file') return false
    return parseLine(String(readFilePart(path, 0, formatLine(0).length))) !== undefined
  })
}

/** Writes CURRENT.new. The file and the generation's directory entry are both durable on return. */
export function prepareCurrent(directory: string, number: number): void {
  const path = join(directory, newFileName)
  writeFileSync(path, formatLine(number))
  flushFileSync(new Path(path))
  flushDirectorySync(new Path(directory))
}

/** Replaces CURRENT atomically. This is the commit point, and {@link syncCurrent} makes it durable. */
export function renameCurrent(directory: string): void {
  renameSync(join(directory, newFileName), join(directory, currentFileName))
}

export function syncCurrent(directory: string): void {
  flushDirectorySync(new Path(directory))
}

export function discardPreparedCurrent(directory: string): void {
  rmSync(join(directory, newFileName), { force: true })
}

function parseLine(text: string): number | undefined {
  const [, digits] = generationPattern.exec(text.slice(0, 12)) ?? []
  return digits !== undefined && text === formatLine(Number(digits)) ? Number(digits) : undefined
}

function formatLine(number: number): string {
  const name = generationName(number)
  return `${name} ${crc32(Buffer.from(name), 0).toString(16).padStart(8, '0')}\n`
}
