/** Opens the default, journal-backed log store. */

import { freeBytesReader, guardDirectory, Path } from '../../../base/files/index.ts'
import {
  backgroundReporter,
  checkDirectory,
  checkStoreOptions,
  reportOpenFailure,
  resolveFailpoints,
  withOpenErrors,
} from '../../../base/index.ts'
import {
  checkSegmentBytes,
  claimJournal,
  findJournal,
  Journal,
  type StoreOptions,
} from '../../journal/index.ts'
import { journalLogSites } from '../commits/commit-writer.ts'
import { ValueFiles } from '../commits/value-files.ts'
import type { LogStore } from '../log-store.ts'
import { StoredLog, type StoredLogOptions } from '../stored-log.ts'
import { JournalBackend } from './journal-backend.ts'
import { emptyLogSummary, recoverLogContent } from './log-content.ts'

/** Options of {@link openLog}. */
export interface OpenLogOptions extends StoredLogOptions, StoreOptions {
  /** The log's name in errors and metrics. It is not stored. Default: the absolute directory. */
  readonly name?: string | undefined
  /**
   * Whether to open the log although a segment before the last is missing, in order to trim past it. Only its
   * entries are lost, and reading them throws `CorruptionError`. Default: false.
   */
  readonly allowMissingSegments?: boolean | undefined
}

export const openLogOptionNames: readonly (keyof OpenLogOptions)[] = [
  'name',
  'create',
  'segmentBytes',
  'allowUnlocked',
  'allowMissingSegments',
  'fileSystem',
  'failpoints',
  'observer',
]

/**
 * Opens and recovers the log in `directory`, and locks it until it is closed. The recovered log contains
 * every acknowledged commit, and all of its content is durable.
 *
 * @throws {LogNotFoundError} If there is no log and `create` is not set. Check that the volume is mounted.
 * @throws {IdentityMismatchError} If the directory holds another kind of store.
 * @throws {LogLockedError} If the log is already open, in this process or another.
 * @throws {CorruptionError} If a file is corrupt, truncated, missing or from another log. Rebuild the node.
 * @throws {FormatVersionError} If the log has another format version.
 * @throws {WriteFailedError} If the directory is not writable.
 * @throws {FeatureDisabledError} If the host does not support locks. See `allowUnlocked`.
 * @throws {InvalidArgumentError} If `directory` is a file, or an option is unknown or invalid.
 */
export function openLog(directory: string, options: OpenLogOptions = {}): LogStore {
  checkStoreOptions(options, openLogOptionNames)
  const failpoints = resolveFailpoints(options.failpoints)
  checkDirectory(directory)
  const { name = new Path(directory, options.fileSystem).absolute, segmentBytes } = options
  checkSegmentBytes(segmentBytes)
  const readFreeBytes = freeBytesReader(directory, options.fileSystem)
  const startedAt = performance.now()
  try {
    const backend = openJournalBackend(directory, { ...options, name, failpoints })
    return new StoredLog(backend, { ...options, failpoints }, startedAt, readFreeBytes)
  } catch (error) {
    throw reportOpenFailure(options.observer, { log: name, store: 'log', readFreeBytes }, error)
  }
}

type BackendOptions = OpenLogOptions & { readonly name: string }

/** Locks and recovers the log's files. */
export function openJournalBackend(directory: string, options: BackendOptions): JournalBackend {
  return withOpenErrors(options.name, () => recover(new Path(directory, options.fileSystem), options))
}

function recover(directory: Path, options: BackendOptions): JournalBackend {
  const { name, create = false, allowUnlocked, segmentBytes, failpoints } = options
  const report = backgroundReporter(options.observer, { log: name, store: 'log' })
  const lock = claimJournal(directory, {
    log: name,
    kind: 'log',
    create,
    allowUnlocked,
    segmentBytes,
    segmentSummary: () => emptyLogSummary,
    report,
  })
  try {
    const path = guardDirectory(directory)
    const values = new ValueFiles(path, name, report)
    const found = findJournal(path, { log: name, kind: 'log' })
    const content = recoverLogContent(name, (...range) => journal.read(...range), found)
    const journal: Journal = new Journal(found, {
      directory: path,
      log: name,
      kind: 'log',
      lock,
      needed: content.entries.sequences,
      allowMissingSegments: options.allowMissingSegments,
      segmentBytes,
      segmentSummary: () => content.encodeSummary(),
      tailIndex: content.tailIndex,
      onIdle: () => content.resetReadCursor(),
      files: values,
      failpoints,
      sites: journalLogSites,
      report,
    })
    try {
      // This must follow the rewrite of the tail. Until then, a crash could revert to an older value file.
      values.removeOrphans(content.meta.values())
    } catch (error) {
      journal.abort()
      throw error
    }
    const { discardedTail } = found
    const id = found.journalId.toString('hex')
    return new JournalBackend({
      name,
      id,
      directory: path,
      journal,
      content,
      values,
      failpoints,
      discardedTail,
    })
  } catch (error) {
    lock.release()
    throw error
  }
}
