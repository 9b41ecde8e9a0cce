/** A durable log on LMDB. */

import { resolve } from 'node:path'
import { freeBytesReader } from '../../../base/files/index.ts'
import {
  backgroundReporter,
  checkDirectory,
  checkStoreOptions,
  InvalidArgumentError,
  notify,
  reportOpenFailure,
  resolveFailpoints,
} from '../../../base/index.ts'
import {
  LmdbEnvironment,
  type LmdbEnvironmentOptions,
  type LmdbView,
  toCorruptionError,
} from '../../lmdb/index.ts'
import { reportNamedLogFailure } from '../log-reporter.ts'
import type { LogStore } from '../log-store.ts'
import { StoredLog, type StoredLogOptions } from '../stored-log.ts'
import { LmdbBackend, nameIn } from './lmdb-backend.ts'

/** Options of {@link openLmdbLogIn}. `failpoints` and `observer` default to those of the environment. */
export interface LmdbLogInOptions extends StoredLogOptions {
  /** Whether to create a missing log. Default: false, so that a mistyped name does not open an empty log. */
  readonly create?: boolean | undefined
}

/** Options of {@link openLmdbLog}. */
export interface LmdbLogOptions extends StoredLogOptions, LmdbEnvironmentOptions {
  /** Name of the log in errors and metrics. It does not affect the stored data. Default: the absolute directory. */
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
 * @throws {FormatVersionError} If another version wrote the log. Open it with that version.
 * @throws {WriteFailedError} If the directory is not writable.
 * @throws {FeatureDisabledError} If the host does not support owner locks. See `allowUnlocked`.
 */
export function openLmdbLog(directory: string, options: LmdbLogOptions = {}): LogStore {
  checkStoreOptions(options, ['name', 'create', 'allowUnlocked', 'failpoints', 'observer'])
  checkDirectory(directory)
  const { name = resolve(directory), create, allowUnlocked } = options
  const startedAt = performance.now()
  let environment: LmdbEnvironment | undefined
  try {
    const report = backgroundReporter(options.observer, { log: name, store: 'log' })
    const opened = LmdbEnvironment.open(directory, { create, allowUnlocked }, { kind: 'logs', report })
    environment = opened
    return openIn(opened, 'log', { ...options, name }, () => opened.close(), startedAt)
  } catch (error) {
    environment?.close()
    const readFreeBytes = freeBytesReader(directory)
    throw reportOpenFailure(options.observer, { log: name, store: 'log', readFreeBytes }, error)
  }
}

/**
 * Opens the log `name` in an environment that several logs may share. Closing the environment closes
 * the log too. In errors and metrics, the log is called `DIRECTORY#name`.
 *
 * @throws {LogNotFoundError} If the log does not exist and `create` is not set.
 * @throws {LogLockedError} If the log is already open.
 * @throws {InvalidArgumentError} If the name is invalid, or 1,024 logs and databases are already open.
 * @throws {CorruptionError | FormatVersionError | WriteFailedError} See {@link openLmdbLog}.
 */
export function openLmdbLogIn(
  environment: LmdbEnvironment,
  name: string,
  options: LmdbLogInOptions = {},
): LogStore {
  checkStoreOptions(options, ['create', 'failpoints', 'observer'])
  checkEnvironment(environment)
  const { observer = environment.observer, failpoints = environment.failpoints } = options
  const log = nameIn(environment, name)
  try {
    const settings = { ...options, observer, failpoints, name: log }
    return openIn(environment, name, settings, () => undefined, performance.now())
  } catch (error) {
    const { directory } = environment
    const context = { log, directory, readFreeBytes: freeBytesReader(directory) }
    throw reportNamedLogFailure(observer, 'open', context, error)
  }
}

/**
 * Returns the names of the logs in an environment, sorted, whether they are open or not.
 *
 * @throws {CorruptionError} If the list of databases is corrupt.
 */
export function listLmdbLogs(environment: LmdbEnvironment): string[] {
  checkEnvironment(environment)
  return findLogs(environment)
}

/**
 * Deletes the closed log `name` with all its entries and metadata, in one transaction that is durable on return.
 * Later transactions free its pages a few at a time. Snapshots are stored elsewhere, so delete them yourself.
 * The metrics in `options.observer`, and those of the environment, drop the log's series.
 *
 * **The vote is deleted too.** Remove a log only once this node has left its group for good.
 *
 * @throws {LogNotFoundError} If the log does not exist.
 * @throws {LogLockedError} If the log is open.
 * @throws {InvalidArgumentError} If `name` is a database of the application, or 1,024 others are open.
 * @throws {CorruptionError} If the log is outdated or lost, because its pages may then belong to other logs.
 * @throws {WriteFailedError} If the write fails. Unless it is in doubt, the log is unchanged.
 */
export function removeLmdbLog(
  environment: LmdbEnvironment,
  name: string,
  options: StoredLogOptions = {},
): void {
  checkStoreOptions(options, ['failpoints', 'observer'])
  checkEnvironment(environment)
  const { observer = environment.observer, failpoints = environment.failpoints } = options
  const log = nameIn(environment, name)
  let backend: LmdbBackend | undefined
  try {
    backend = openBackend(environment, name, { name: log, failpoints })
    environment.removeLog(backend.removal(), name)
  } catch (error) {
    throw reportNamedLogFailure(observer, 'remove', { log, directory: environment.directory }, error)
  } finally {
    backend?.end()
  }
  for (const each of new Set([observer, environment.observer])) notify(() => each?.onRemove?.({ log }))
}

/** Separates the logs from the application's own databases. A log that is lost or damaged is still found. */
export function findLogs(environment: LmdbEnvironment | LmdbView): string[] {
  try {
    const { catalog } = environment
    // A database without an intact record may be a log, so it is listed, and opening it reports the damage.
    const unrecorded = environment.databaseNames().filter((name) => catalog.get(name) === undefined)
    return [...new Set([...unrecorded, ...catalog.names(({ kind }) => kind === 'log')])].sort()
  } catch (error) {
    throw toCorruptionError(environment.directory, error)
  }
}

function checkEnvironment(environment: unknown): void {
  if (environment instanceof LmdbEnvironment) return
  throw new InvalidArgumentError(
    'environment',
    'Invalid environment: expected an instance returned by LmdbEnvironment.open',
  )
}

type NamedOptions = LmdbLogInOptions & { readonly name: string }

function openIn(
  environment: LmdbEnvironment,
  databaseName: string,
  options: NamedOptions,
  onClose: () => void,
  startedAt: number,
): LogStore {
  const failpoints = resolveFailpoints(options.failpoints)
  const backend = openBackend(environment, databaseName, options, onClose)
  const readFreeBytes = freeBytesReader(environment.directory)
  const log = new StoredLog(backend, { ...options, failpoints }, startedAt, readFreeBytes)
  environment.openLogs.set(databaseName, log)
  return log
}

/** Opens the backend, which owns the database until it ends. */
function openBackend(
  environment: LmdbEnvironment,
  databaseName: string,
  { name, create = false, ...options }: NamedOptions,
  onClose?: () => void,
): LmdbBackend {
  const failpoints = resolveFailpoints(options.failpoints)
  const unclaim = environment.claim(databaseName)
  const release = (): void => {
    unclaim()
    onClose?.()
  }
  try {
    return LmdbBackend.open(environment, databaseName, { name, create, failpoints, release })
  } catch (error) {
    unclaim()
    throw error
  }
}
