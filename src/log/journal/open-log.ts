/** The default store: a log in files of its own. */

import { checkDirectory, failpointsOr, hitSite, refusingCleanly, toldOpenFailure } from '../../base/index.ts'
import { Path } from '../../files/index.ts'
import {
  checkSegmentBytes,
  claimJournal,
  fileBytesFor,
  findJournal,
  Journal,
  type StoreOptions,
} from '../../journal/index.ts'
import type { LogStore } from '../log-store.ts'
import { StoredLog, type StoredLogOptions } from '../stored-log.ts'
import { JournalBackend } from './journal-backend.ts'
import { contentOf, emptyBaseline } from './log-content.ts'
import { ValueFiles } from './value-files.ts'

export interface OpenLogOptions extends StoredLogOptions, StoreOptions {
  /** What errors and metrics call the log. It has nothing to do with what is stored. Default `log`. */
  readonly name?: string | undefined
}

/**
 * Opens the log in `directory`, and becomes its owner until it is closed. Everything that a commit returned from is there, and all that
 * it shows is on disk.
 * @throws {LogNotFoundError} no log is there, and `create` is not set: is the volume mounted?
 * @throws {LogLockedError} the log has an owner, in this process or another
 * @throws {CorruptionError} a file is damaged, cut, missing or another log's: rebuild this node
 * @throws {FormatVersionError} a later version of Holdfast wrote it
 * @throws {WriteFailedError} the directory cannot be written to
 * @throws {FeatureDisabledError} this host has no owner lock: see `allowUnlocked`
 * @throws {InvalidArgumentError} `directory` is a file, or an option is out of range
 */
export function openLog(directory: string, options: OpenLogOptions = {}): LogStore {
  const { name = 'log', segmentBytes } = options
  const failpoints = failpointsOr(options.failpoints)
  checkDirectory(directory)
  checkSegmentBytes(segmentBytes)
  try {
    return new StoredLog(openJournalBackend(directory, { ...options, name, failpoints }), {
      ...options,
      failpoints,
    })
  } catch (error) {
    throw toldOpenFailure(options.observer, { log: name, store: 'log' }, error)
  }
}

type BackendOptions = OpenLogOptions & { readonly name: string }

/** Locks and recovers the log's files. */
export function openJournalBackend(directory: string, options: BackendOptions): JournalBackend {
  return refusingCleanly(options.name, () => recover(new Path(directory, options.fileSystem), options))
}

function recover(path: Path, options: BackendOptions): JournalBackend {
  const { name, create = false, allowUnlocked, segmentBytes, failpoints } = options
  const lock = claimJournal(path, {
    log: name,
    kind: 'log',
    create,
    allowUnlocked,
    fileBytes: () => segmentBytes ?? fileBytesFor(path, 0),
    baseline: () => emptyBaseline,
  })
  try {
    const values = new ValueFiles(path, name)
    const found = findJournal(path, { log: name, kind: 'log' })
    const source = {
      read: (...part: Parameters<Journal['read']>) => journal.read(...part),
      endOf: (one: number) => journal.endOf(one),
    }
    const content = contentOf(name, source, found)
    const journal: Journal = new Journal(found, {
      directory: path,
      log: name,
      kind: 'log',
      lock,
      needed: content.entries.sequences,
      fileBytes: (usedBytes) => segmentBytes ?? fileBytesFor(path, usedBytes),
      baseline: () => content.baseline(),
      onSite: (site) => hitSite(failpoints, `log.${site}`),
    })
    try {
      // Not before now: until the journal has rewritten its tail, a crash could bring an older value back.
      values.removeOrphans(content.meta.values())
    } catch (error) {
      journal.abandon()
      throw error
    }
    const { discardedTail } = found
    return new JournalBackend({ name, directory: path, journal, content, values, failpoints, discardedTail })
  } catch (error) {
    lock.release()
    throw error
  }
}
