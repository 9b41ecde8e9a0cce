import { CorruptionError } from '../base/index.ts'
import type { LogBackend } from './backend.ts'
import type { Cursor } from './cursor.ts'

/**
 * Loads the cursor and checks it against the entries at both ends of the log, without scanning the rest.
 * @throws {CorruptionError} If they disagree.
 */
export function recoverCursor(backend: LogBackend): Cursor {
  const cursor = backend.loadCursor()
  const { denseFrom, end } = cursor
  const last = backend.lastStoredIndex()
  if (last !== undefined && last >= end) {
    throw new CorruptionError(
      { log: backend.name, index: last },
      `found entry ${last}, but expected only indexes below ${end}`,
    )
  }
  for (const index of denseFrom < end ? [denseFrom, end - 1] : []) {
    if (backend.storedIndexes(index, index + 1, 1).length === 0) {
      throw new CorruptionError(
        { log: backend.name, index },
        `entry ${index} is missing between ${denseFrom} and ${end}`,
      )
    }
  }
  return cursor
}
