/** The default sizes of segment files. */
import type { Path } from '../files/index.ts'

const maxFileBytes = 4 * 1024 * 1024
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
  return Math.max(baseBytes, 2 ** Math.ceil(Math.log2(usedBytes / maxSegments + 1)))
}

/**
 * Returns the size of segment `sequence`, which doubles from 64 KiB to the full size. It follows the segment
 * number instead of the live bytes, because a busy log that is trimmed often needs large segments too.
 */
export function defaultSegmentBytes(directory: Path, sequence: number, usedBytes = 0): number {
  return Math.min(minFileBytes * 2 ** (sequence - 1), fullSegmentBytes(directory, usedBytes))
}
