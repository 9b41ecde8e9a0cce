import { flushDirectorySync, type Path, writeFullySync } from '../../base/files/index.ts'
import { claimPreallocatedFiles } from './copied-store.ts'
import type { FoundJournal } from './find-journal.ts'
import { eraseRecords, type SegmentBytes, wrapSegment } from './record.ts'
import { segmentName, segmentSeed } from './segment-header.ts'

/**
 * Makes the recovered journal durable and erases torn records. Otherwise, a later commit could end exactly
 * where a discarded record starts, and the next recovery would accept that record.
 *
 * Recovery reads through the page cache. After a failed flush that cache holds clean pages that are not on
 * disk, so the last commit must be written again: an fsync would not be enough.
 */
export function stabilizeTail(directory: Path, found: FoundJournal): void {
  const { journalId, sequence, segment, durableBefore, end, tornEnd, nextTornEnd } = found
  const rewrite = (number: number, { bytes }: SegmentBytes, from: number, to: number): void =>
    directory
      .join(segmentName(number))
      .withFile('write-durable', (file) => writeFullySync(file, bytes.subarray(from, to), from))
  flushDirectorySync(directory)
  if (tornEnd > end) eraseRecords(segment, end, tornEnd)
  rewrite(sequence, segment, durableBefore, tornEnd)
  if (nextTornEnd > 0) {
    const next = wrapSegment(Buffer.alloc(nextTornEnd), segmentSeed({ journalId, sequence: sequence + 1 }))
    eraseRecords(next, 0, nextTornEnd)
    rewrite(sequence + 1, next, 0, nextTornEnd)
  }
  claimPreallocatedFiles(directory, found)
}
