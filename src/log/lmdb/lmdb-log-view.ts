/** A log as it is at one moment, for tools: read-only, and no hindrance to its owner. */
import { LogNotFoundError } from '../../base/index.ts'
import { type LmdbDatabase, LmdbView } from '../../lmdb/index.ts'
import type { LogStore } from '../log-store.ts'
import { cursorKey, entryKeyRange, indexOfKey } from '../records.ts'
import { StoredLog } from '../stored-log.ts'
import { LmdbBackend } from './lmdb-backend.ts'

export interface LmdbLogViewOptions {
  /** The log's name in its environment. Default `log`. */
  readonly name?: string | undefined
}

/** A log that cannot be written to, and can say what metadata it holds. */
export interface LogView extends LogStore {
  /** The keys of all metadata, sorted. */
  metaKeys(): string[]
}

/**
 * Opens a view of the log in `directory`, as of now. It is a copy, which needs room in the system's directory for temporary files: so any
 * user may look, from any container, beside a running owner. Writes throw `WriteFailedError` with reason `read_only`.
 * @throws {LogNotFoundError} no log of that name is there
 * @throws {LogLockedError} its owner writes faster than it can be copied: try again when it is quiet
 * @throws {CorruptionError} @throws {FormatVersionError} as {@link openLmdbLog}
 */
export function openLmdbLogView(directory: string, { name = 'log' }: LmdbLogViewOptions = {}): LogView {
  const environment = LmdbView.open(directory)
  const database = environment.openDatabase(name)
  if (database === undefined) {
    environment.close()
    throw new LogNotFoundError(name, `No log "${name}" is in ${directory}; check the name`)
  }
  const release = (): void => environment.close()
  return new StoredLog(new LmdbBackend({ name, environment, database, failpoints: undefined, release }))
}

/**
 * The names of the logs in `directory`, sorted. Other databases of its environment are left out.
 * @throws {LogNotFoundError} @throws {CorruptionError} @throws {FormatVersionError} as {@link openLmdbLogView}
 */
export function listLmdbLogs(directory: string): string[] {
  return listLmdbDatabases(directory).logs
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

/** Also when its cursor is damaged. */
function isLog(database: LmdbDatabase | undefined): boolean {
  const [first] = database?.keys(entryKeyRange, 1) ?? []
  return database?.peek(cursorKey) !== undefined || (first !== undefined && indexOfKey(first) !== undefined)
}
