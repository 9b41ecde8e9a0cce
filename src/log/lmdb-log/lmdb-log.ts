/** A durable log on LMDB. */
import {
  checkStoreOptions,
  InvalidArgumentError,
  LogNotFoundError,
  reportOpenFailure,
  resolveFailpoints,
} from '../../base/index.ts'
import { freeBytesReader } from '../../files/index.ts'
import { LmdbEnvironment, type LmdbEnvironmentOptions } from '../../lmdb/index.ts'
import type { LogStore } from '../log-store.ts'
import { StoredLog, type StoredLogOptions } from '../stored-log.ts'
import { LmdbBackend } from './lmdb-backend.ts'

/** Options of {@link openLmdbLogIn}. */
export interface LmdbLogInOptions extends StoredLogOptions {
  /** Whether to create a missing log. Default: false, so that a mistyped name does not open an empty log. */
  readonly create?: boolean | undefined
}

/** Options of {@link openLmdbLog}. */
export interface LmdbLogOptions extends StoredLogOptions, LmdbEnvironmentOptions {
  /** Name of the log in errors and metrics. It does not affect the stored data. Default: `log`. */
  readonly name?: string | undefined
}

/**
 * Opens the log in `directory` and holds the directory's owner lock until the log is closed. All committed
 * writes are recovered. A suffix of the deferred writes may have been lost.
 *
 * @throws {LogLockedError} If the directory already has an owner, in this process or another.
 * @throws {LogNotFoundError} If the log does not exist and `create` is not set, or another program created
 *   the data file.
 * @throws {InvalidArgumentError} If `directory` is a file or an option is out of range.
 * @throws {CorruptionError} If the data file is corrupt or truncated. Rebuild this node.
 * @throws {FormatVersionError} If a newer version wrote the log. Open it with that version.
 * @throws {WriteFailedError} If the directory is not writable.
 * @throws {FeatureDisabledError} If the host does not support owner locks. See `allowUnlocked`.
 */
export function openLmdbLog(directory: string, options: LmdbLogOptions = {}): LogStore {
  checkStoreOptions(options, ['name', 'create', 'allowUnlocked', 'failpoints', 'observer'])
  const { create, allowUnlocked } = options
  const startedAt = performance.now()
  let environment: LmdbEnvironment | undefined
  try {
    const opened = LmdbEnvironment.open(directory, { create, allowUnlocked })
    environment = opened
    return openIn(opened, 'log', options, () => opened.close(), startedAt)
  } catch (error) {
    environment?.close()
    const readFreeBytes = freeBytesReader(directory)
    throw reportOpenFailure(
      options.observer,
      { log: options.name ?? 'log', store: 'log', readFreeBytes },
      error,
    )
  }
}

/**
 * Opens the log `name` in an environment that several logs may share. The caller owns the environment and
 * must close it after closing the logs.
 *
 * @throws {LogNotFoundError} If the log does not exist and `create` is not set.
 * @throws {LogLockedError} If the log is already open.
 * @throws {CorruptionError | FormatVersionError | WriteFailedError} See {@link openLmdbLog}.
 */
export function openLmdbLogIn(
  environment: LmdbEnvironment,
  name: string,
  options: LmdbLogInOptions = {},
): LogStore {
  checkStoreOptions(options, ['create', 'failpoints', 'observer'])
  if (!(environment instanceof LmdbEnvironment)) {
    throw new InvalidArgumentError(
      'environment',
      'Invalid environment: expected an instance returned by LmdbEnvironment.open',
    )
  }
  try {
    return openIn(environment, name, options, () => undefined, performance.now())
  } catch (error) {
    const readFreeBytes = freeBytesReader(environment.directory)
    throw reportOpenFailure(options.observer, { log: name, store: 'log', readFreeBytes }, error)
  }
}

function openIn(
  environment: LmdbEnvironment,
  databaseName: string,
  { name = databaseName, create = false, ...options }: Pick<LmdbLogOptions, 'name'> & LmdbLogInOptions,
  onClose: () => void,
  startedAt: number,
): LogStore {
  const failpoints = resolveFailpoints(options.failpoints)
  const database = environment.openDatabase(databaseName, { create })
  if (database === undefined) throw notFound(environment, databaseName)
  const unclaim = environment.claim(databaseName)
  const release = (): void => {
    unclaim()
    onClose()
  }
  const backend = new LmdbBackend({ name, environment, database, failpoints, release })
  try {
    if (backend.isUninitialized) {
      // The database is new, or a crash interrupted its initialization.
      if (!create) throw notFound(environment, databaseName)
      backend.initialize()
    }
    return new StoredLog(
      backend,
      { ...options, failpoints },
      startedAt,
      freeBytesReader(environment.directory),
    )
  } catch (error) {
    backend.end()
    throw error
  }
}

function notFound(environment: LmdbEnvironment, name: string): LogNotFoundError {
  return new LogNotFoundError(
    name,
    `Log "${name}" not found in ${environment.directory}. Check the name, or pass \`create: true\` on the first start`,
  )
}
