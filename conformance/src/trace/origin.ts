/** Reads the call that has made a change of the disk. */
import { posix } from 'node:path'
import type { ChangeOrigin, DiskChange } from 'holdfast/internal/disk'

/** Returns the text for reports, such as `write store/log, 16 bytes at 0`. */
export function formatOrigin({ syscall, path, newPath, range, isInFlight }: ChangeOrigin): string {
  const parts = [newPath === undefined ? `${syscall} ${path}` : `${syscall} ${path} to ${newPath}`]
  if (range !== undefined) parts.push(`${range.length} bytes at ${range.offset}`)
  if (isInFlight) parts.push('in flight')
  return parts.join(', ')
}

/**
 * Returns the path of the directory that a change of a name was made in. It is the path at the time of the
 * change, because the directory may have been renamed or removed since.
 */
export function directoryOf({ origin, target }: Extract<DiskChange, { kind: 'name' }>): string {
  return posix.dirname(target === undefined ? origin.path : (origin.newPath ?? origin.path))
}
