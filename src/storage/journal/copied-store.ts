/** The work that opening does because the store may have been copied. See `files/copied-files.ts`. */
import {
  claimBlocks,
  flushDirectorySync,
  numberedName,
  type OwnerLock,
  type Path,
  parseNumberedNames,
} from '../../base/files/index.ts'
import { type FoundJournal, listSegments } from './find-journal.ts'
import { filesForVotes } from './reserve.ts'
import { segmentName } from './segment-header.ts'

/** Makes the whole store durable: its segments, reserve, value files and checkpoints. */
export function flushStore(lock: OwnerLock): void {
  lock.flushFiles((name) => /^(segment|reserve|value|checkpoint)-\d{10}$/.test(name))
}

/**
 * Gives real blocks to the files that will be overwritten, in the order of their importance on a full disk.
 * The torn records in the next segment's file must have been erased.
 */
export function claimPreallocatedFiles(directory: Path, found: FoundJournal): void {
  const { sequence: tail, end, reserveBytes = 0 } = found
  const tailPath = directory.join(segmentName(tail))
  // Without the space, the store must still open. Writes to the tail may then fail.
  claimBlocks(tailPath, end)
  // A missing file rejects a commit cleanly, whereas a failed write to one without blocks poisons the journal.
  for (const number of parseNumberedNames('reserve', directory.names())) {
    const path = directory.join(numberedName('reserve', number))
    if (!claimBlocks(path)) path.unlink()
  }
  const unused = listSegments(directory).flatMap((number) =>
    number > tail ? [directory.join(segmentName(number))] : [],
  )
  const failed = unused.findIndex((path) => !claimBlocks(path))
  // Delete from the end, because recovery takes a gap in the numbers for a lost segment.
  for (const path of failed < 0 ? [] : unused.slice(failed).reverse()) {
    path.unlink()
    flushDirectorySync(directory)
  }
  // A depleted reserve depends on getting the tail back.
  if (parseNumberedNames('reserve', directory.names()).length < filesForVotes)
    claimBlocks(tailPath, 0, Math.min(end, reserveBytes))
}
