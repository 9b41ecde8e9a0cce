/** Read-only, point-in-time access to LMDB logs, for tools. It never blocks the log's owner. */
import { checkStoreOptions, LogNotFoundError } from '../../base/index.ts'
import { type LmdbDatabase, LmdbView } from '../../lmdb/index.ts'
import type { LogStore } from '../log-store.ts'
import { cursorKey, entryKeyRange, indexOfKey } from '../records.ts'
import { StoredLog } from '../stored-log.ts'
import { LmdbBackend } from './lmdb-backend.ts'

/** Options of {@link openLmdbLogView}. */
export interface LmdbLogViewOptions {
  /** Name of the log within its environment. Default: `log`. */
  readonly name?: string | undefined
}

/** A read-only log that can also list its metadata keys. */
export interface LmdbLogView extends LogStore {
  /** Returns all metadata keys, sorted. */
  metaKeys(): string[]
}

/**
 * Opens a point-in-time view of the log in `directory`. The data file is copied to the system's temporary
 * directory, so the view needs only read access and works from any container while the owner is running.
 * Writes throw `WriteFailedError` with reason `read_only`.
 *
 * @throws {LogNotFoundError} If the log does not exist.
 * @throws {LogLockedError} If the owner's writes invalidated every copy attempt. Retry under lower load.
 * @throws {CorruptionError} If the data file is corrupt or truncated.
 * @throws {FormatVersionError} If a newer version wrote the log.
 */
export function openLmdbLogView(directory: string, options: LmdbLogViewOptions = {}): LmdbLogView {
  checkStoreOptions(options, ['name'])
  const { name = 'log' } = options
  const environment = LmdbView.open(directory)
  try {
    const database = environment.openDatabase(name)
    if (database === undefined) {
      throw new LogNotFoundError(name, `Log "${name}" not found in ${directory}. Check the name`)
    }
    const release = (): void => environment.close()
    return new StoredLog(new LmdbBackend({ name, environment, database, failpoints: undefined, release }))
  } catch (error) {
    environment.close()
    throw error
  }
}

/** Separates the logs in an environment from the embedder's own databases. */
export function listLmdbDatabases(directory: string): { logs: string[]; others: string[] } {
  const environment = LmdbView.open(directory)
  try {
    const names = environment.databaseNames()
    const logs = names.filter((name) => isLog(environment.openDatabase(name)))
    return { logs, others: names.filter((name) => !logs.includes(name)) }
  } finally {
    environment.close()
  }
}

/**
 * Recognizes a log by its cursor key or an entry key, so that a log with a corrupt cursor is still listed.
 */
function isLog(database: LmdbDatabase | undefined): boolean {
  const [first] = database?.keys(entryKeyRange, 1) ?? []
  return database?.peek(cursorKey) !== undefined || (first !== undefined && indexOfKey(first) !== undefined)
}
