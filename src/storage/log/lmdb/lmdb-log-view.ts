/** Read-only, point-in-time access to LMDB logs, for tools. It never blocks the log's owner. */
import type { LmdbView } from '../../lmdb/index.ts'
import { StoredLog } from '../stored-log.ts'
import { LmdbBackend, nameIn } from './lmdb-backend.ts'

/**
 * Opens the log `name` in a view of its environment.
 *
 * @throws {LogNotFoundError} If the log does not exist.
 * @throws {CorruptionError} If the log is corrupt.
 * @throws {FormatVersionError} If a newer version wrote the log.
 */
export function openLmdbLogView(view: LmdbView, name: string): StoredLog {
  return new StoredLog(
    LmdbBackend.open(view, name, { name: nameIn(view, name), create: false, release: () => undefined }),
  )
}
