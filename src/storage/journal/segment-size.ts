/** The default sizes of segment files. */

import type { Path } from '../../base/files/index.ts'
import { InvalidArgumentError } from '../../base/index.ts'
import type { JournalKind } from './segment-header.ts'

/**
 * These limits keep every segment below 2 GiB, the most that Node reads in one call. A segment holds at least
 * one summary, which fits into a reserve file, and one commit.
 */
export const maxSegmentBytes: number = 2 ** 30
export const maxCommitBytes: number = 2 ** 30
const maxReserveBytes = 2 ** 28

const maxFileBytes = 4 * 1024 * 1024
/** The tail is held in memory and read by every open, so only a journal with large commits gets larger files. */
const maxFileBytesForCommits = 32 * 1024 * 1024
const minFileBytes = 64 * 1024
/** Target limit on the number of segments, which bounds the time to open a store. */
const maxSegments = 1024

/**
 * Returns the size that segments reach in a store of `usedBytes`: 4 MiB, scaled down on a small disk, and
 * scaled up for a large store to limit the number of segments.
 */
export function fullSegmentBytes(directory: Path, usedBytes = 0): number {
  const { totalBytes } = directory.space()
  const baseBytes = Math.min(
    maxFileBytes,
    Math.max(minFileBytes, 2 ** Math.floor(Math.log2(totalBytes / 16))),
  )
  const scaledBytes = 2 ** Math.ceil(Math.log2(usedBytes / maxSegments + 1))
  return Math.max(baseBytes, Math.min(scaledBytes, maxSegmentBytes))
}

/**
 * Returns the size of segment `sequence`, which doubles from 64 KiB to the full size. It follows the segment
 * number instead of the live bytes, because a busy log that is trimmed often needs large segments too.
 */
export function defaultSegmentBytes(directory: Path, sequence: number, usedBytes = 0): number {
  return Math.min(minFileBytes * 2 ** (sequence - 1), fullSegmentBytes(directory, usedBytes))
}

/**
 * Returns a segment size that holds several commits of `commitBytes`, limited by the free disk space. Returns
 * 0 if the commits are small enough for the default size.
 *
 * A commit never spans segments. If it is larger than the preallocated next file, it has to wait while a
 * larger file is filled with zeros.
 */
export function segmentBytesForCommits(directory: Path, commitBytes: number): number {
  const bytes = Math.min(8 * commitBytes, maxFileBytesForCommits)
  if (bytes < 2 * maxFileBytes) return 0
  return 2 ** Math.floor(Math.log2(Math.min(bytes, directory.space().freeBytes / 64)))
}

/** @throws {InvalidArgumentError} If recovery could not read a segment with such a commit or reserve. */
export function checkCommitSize(
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
  bytes: number,
  reserveBytes: number,
): void {
  if (bytes > maxCommitBytes)
    throw new InvalidArgumentError(
      'ops',
      `Cannot write ${bytes} bytes to "${log}" in one commit: expected at most ${maxCommitBytes}. Split the commit`,
    )
  if (reserveBytes > maxReserveBytes)
    throw new InvalidArgumentError(
      'ops',
      `Cannot write to "${log}": its metadata and list of segments would exceed ${maxReserveBytes / 2} bytes. ` +
        (kind === 'shared journal'
          ? 'Remove logs or metadata keys, or use a second journal'
          : 'Delete metadata keys, or trim the log'),
    )
}
