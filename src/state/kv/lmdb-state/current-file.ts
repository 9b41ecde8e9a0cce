/** The generation directories, and the CURRENT file, which names the active one. */

import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  currentFileName,
  flushDirectorySync,
  flushFileSync,
  formatCurrent,
  generationPattern,
  lockFileName,
  Path,
  parseCurrent,
  privateFileMode,
  removeTree,
} from '../../../base/files/index.ts'
import { CorruptionError } from '../../../base/index.ts'

const newFileName = 'CURRENT.new'
/** Exists while the first generation is created, to distinguish that from a lost CURRENT file. */
export const creatingFileName = 'creating'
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
  const number = parseCurrent(text)
  if (number !== undefined) return number
  throw new CorruptionError(
    { log: name, actualBytes: text.length },
    'the CURRENT file is malformed or has a checksum mismatch',
  )
}

/** Writes CURRENT.new. The file and the generation's directory entry are both durable on return. */
export function prepareCurrent(directory: string, number: number): void {
  const path = join(directory, newFileName)
  writeFileSync(path, formatCurrent(generationName(number)), { mode: privateFileMode })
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
