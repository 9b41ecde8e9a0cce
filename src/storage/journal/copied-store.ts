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
 * Allocates disk blocks for the files that the journal will overwrite, because a sparse or reflink copy does
 * not own its blocks. The disk may fill up meanwhile, so the most important files come first: the tail, then
 * the reserve, then the unused segments.
 *
 * Call it only after the torn records in the next segment's file have been erased.
 */
export function claimPreallocatedFiles(directory: Path, found: FoundJournal): void {
  const { sequence: tail, end, reserveBytes = 0 } = found
  const tailPath = directory.join(segmentName(tail))
  // Without the space, the store must still open. Writes to the tail may then fail.
  claimBlocks(tailPath, end)
  // Delete a reserve file that cannot get its blocks. A missing file only causes a commit to be rejected,
  // whereas a failed write to a file without blocks would poison the journal.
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
  // If too few reserve files are left, votes depend on the tail being recycled into the reserve later. The
  // start of the tail will then be overwritten too, so it also needs its blocks.
  if (parseNumberedNames('reserve', directory.names()).length < filesForVotes)
    claimBlocks(tailPath, 0, Math.min(end, reserveBytes))
}
