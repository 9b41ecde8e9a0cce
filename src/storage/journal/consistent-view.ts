import { findOwner, type Path, PinLostError, PinnedFiles } from '../../base/files/index.ts'
import { CorruptionError, hasCode, LogLockedError } from '../../base/index.ts'

const maxAttempts = 1000
export const repeatsToConfirm = 3

/**
 * Runs `read`, which finds the journal and pins the files that it needs, until it gets a consistent view.
 *
 * A race with the owner looks like corruption, but at a new position each time. Real corruption repeats.
 * On Windows a race can also look like a lack of permission, because a deleted file that is still pinned gives
 * `EPERM`. A real lack of permission repeats too.
 *
 * On success the caller releases the pins.
 * @throws {LogLockedError} If the owner won every race.
 */
export function readConsistentView<T>(directory: Path, read: (pins: PinnedFiles) => T): T {
  const failures = new Map<string, number>()
  for (let attempt = 0; attempt < maxAttempts; attempt++) {
    const pins = new PinnedFiles(directory)
    try {
      return read(pins)
    } catch (error) {
      pins.release()
      const mayBeRace =
        error instanceof CorruptionError || error instanceof PinLostError || hasCode(error, 'ENOENT', 'EPERM')
      if (!mayBeRace) throw error
      const repeats = (failures.get(String(error)) ?? 0) + 1
      if (repeats === repeatsToConfirm) throw error
      failures.set(String(error), repeats)
    }
  }
  throw new LogLockedError(directory.absolute, findOwner(directory))
}
