/** A durable log on LMDB. */
import { failpointsOr, InvalidArgumentError, LogNotFoundError, toldOpenFailure } from '../../base/index.ts'
import { LmdbEnvironment, type LmdbEnvironmentOptions } from '../../lmdb/index.ts'
import type { LogStore } from '../log-store.ts'
import { StoredLog, type StoredLogOptions } from '../stored-log.ts'
import { LmdbBackend } from './lmdb-backend.ts'

export interface LmdbLogInOptions extends StoredLogOptions {
  /** Create the log when it is not there. Default false: a mistyped name must not look like an empty log. */
  readonly create?: boolean | undefined
}

export interface LmdbLogOptions extends StoredLogOptions, LmdbEnvironmentOptions {
  /** What errors and metrics call the log. It has nothing to do with what is stored. Default `log`. */
  readonly name?: string | undefined
}

/**
 * Opens the log in `directory`, and becomes the owner of the directory until the log is closed.
 * What an earlier owner committed is there; what it only deferred may be lost, from the newest on.
 * @throws {LogLockedError} the directory has an owner, in this process or another
 * @throws {LogNotFoundError} no log is there and `create` is not set, or the data file is another program's
 * @throws {InvalidArgumentError} `directory` is a file, or an option is out of range
 * @throws {CorruptionError} what is there was damaged or cut short: rebuild this node
 * @throws {FormatVersionError} it was written by a newer version: open it with that
 * @throws {WriteFailedError} the directory cannot be written to
 * @throws {FeatureDisabledError} this host has no owner lock: see `allowUnlocked`
 */
export function openLmdbLog(directory: string, options: LmdbLogOptions = {}): LogStore {
  let environment: LmdbEnvironment | undefined
  try {
    const opened = LmdbEnvironment.open(directory, options)
    environment = opened
    return openIn(opened, 'log', options, () => opened.close())
  } catch (error) {
    environment?.close()
    throw toldOpenFailure(options.observer, { log: options.name ?? 'log', store: 'log' }, error)
  }
}

/**
 * Opens the log called `name` in an environment that the caller owns, shares among logs, and closes after them.
 * @throws {LogNotFoundError} the environment has no log of that name, and `create` is not set
 * @throws {LogLockedError} the log is open already
 * @throws {CorruptionError} @throws {FormatVersionError} @throws {WriteFailedError} as {@link openLmdbLog}
 */
export function openLmdbLogIn(
  environment: LmdbEnvironment,
  name: string,
  options: LmdbLogInOptions = {},
): LogStore {
  if (!(environment instanceof LmdbEnvironment)) {
    throw new InvalidArgumentError(
      'environment',
      'Cannot open a log: give an environment that LmdbEnvironment.open returned',
    )
  }
  try {
    return openIn(environment, name, options, () => undefined)
  } catch (error) {
    throw toldOpenFailure(options.observer, { log: name, store: 'log' }, error)
  }
}

function openIn(
  environment: LmdbEnvironment,
  stored: string,
  { name = stored, create = false, ...options }: Pick<LmdbLogOptions, 'name'> & LmdbLogInOptions,
  afterwards: () => void,
): LogStore {
  const database = environment.openDatabase(stored, { create })
  if (database === undefined) throw notFound(environment, stored)
  const unclaim = environment.claim(stored)
  const failpoints = failpointsOr(options.failpoints)
  const release = (): void => {
    unclaim()
    afterwards()
  }
  const backend = new LmdbBackend({ name, environment, database, failpoints, release })
  try {
    if (backend.isBlank) {
      // The database was created and its first commit never came.
      if (!create) throw notFound(environment, stored)
      backend.initialize()
    }
    return new StoredLog(backend, { ...options, failpoints })
  } catch (error) {
    backend.end()
    throw error
  }
}

function notFound(environment: LmdbEnvironment, name: string): LogNotFoundError {
  return new LogNotFoundError(
    name,
    `No log "${name}" is in ${environment.directory}; check the name, or open it with create: true`,
  )
}
