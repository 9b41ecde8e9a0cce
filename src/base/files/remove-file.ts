/** Deletes large files without stalling concurrent commits. */
import { nextTurn } from '../index.ts'
import type { FileSystem, OpenFile } from './file-system.ts'
import type { Path } from './path.ts'

/** On a file system mounted with `discard`, freeing 400 MB at once blocks other writers for up to 0.2 s. */
const stepBytes = 8 * 1024 * 1024

/** Freeing this much takes about as long as handing it to the thread pool. */
const maxBlockingBytes = 1024 * 1024
/** Enough for a checkpoint and a segment. */
const maxStepwisePerTurn = 2
/** The removals of the current turn. `guardDirectory` gives each store a file system of its own. */
const removals = new WeakMap<FileSystem, number>()

/**
 * Unlinks the file now, and frees its space in the background. Steps hold the file until the event loop has turned,
 * which it may never do. So only a store's first removals in each turn take steps.
 */
export function removeFile(path: Path): void {
  const { fileSystem } = path
  const count = removals.get(fileSystem) ?? 0
  if (count === 0) void nextTurn().then(() => removals.delete(fileSystem))
  removals.set(fileSystem, count + 1)
  void unlinkFile(path, count < maxStepwisePerTurn)()
}

/**
 * Unlinks the file now. The returned function frees its space in the background, in steps unless it is
 * pinned. Its promise never rejects.
 */
export function unlinkFile(path: Path, mayTakeSteps = true): () => Promise<void> {
  const file = openIfPossible(path)
  try {
    path.unlink()
  } catch (error) {
    file?.closeSync()
    throw error
  }
  return async () => {
    // The steps only spread the cost. If one fails, closing the file frees the rest.
    if (file !== undefined) await freeSpace(file, mayTakeSteps).catch(() => undefined)
  }
}

/** Deletes a directory and its content, if it exists. Does not follow symbolic links inside it. */
export function removeTree(directory: Path): void {
  if (!directory.exists()) return
  for (const { name, kind } of directory.entries()) {
    if (kind === 'directory') removeTree(directory.join(name))
    else directory.join(name).unlink()
  }
  directory.rmdir()
}

function openIfPossible(path: Path): OpenFile | undefined {
  // Windows may keep the name of an open file, so that its directory could not be removed even after `close`.
  if (process.platform === 'win32') return undefined
  try {
    return path.open('write')
  } catch {
    return undefined
  }
}

async function freeSpace(file: OpenFile, mayTakeSteps: boolean): Promise<void> {
  let isSmall = false
  try {
    const { links, size } = file.statSync()
    isSmall = size <= maxBlockingBytes
    if (!mayTakeSteps || links > 0 || size <= stepBytes || !file.tryLock('exclusive')) return
    for (let rest = size - stepBytes; rest > 0; rest -= stepBytes) {
      await file.truncate(rest)
      await file.flush()
    }
  } finally {
    if (isSmall) file.closeSync()
    else await file.close()
  }
}
