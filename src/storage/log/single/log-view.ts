import { type FileSystemOptions, Path, type PinnedFiles } from '../../../base/files/index.ts'
import { checkDirectory, checkStoreOptions, toReadError } from '../../../base/index.ts'
import {
  assertJournalExists,
  describeWrongIndex,
  findJournal,
  type ReadSegment,
  readConsistentView,
  SegmentReader,
  segmentCorruption,
  segmentName,
} from '../../journal/index.ts'
import { isFile } from '../commits/change.ts'
import { ReadingBackend } from '../commits/reading-backend.ts'
import { pinValues, sizesOf } from '../commits/view-files.ts'
import type { LogView } from '../log-store.ts'
import { StoredLog } from '../stored-log.ts'
import { recoverLogContent } from './log-content.ts'

/** Options of {@link openLogView}. */
export interface LogViewOptions extends FileSystemOptions {
  /** The log's name in errors. Default: the absolute directory. */
  readonly name?: string | undefined
}

/**
 * Opens a point-in-time view of the log in `directory`. It needs only read access and never blocks the owner.
 *
 * Close the view promptly, because the disk space of trimmed segments is not freed while it has them open.
 * The view holds one file descriptor per segment, but uses at most half of the process's spare descriptors.
 * Any further segments are not held open. If the owner removes one of those, reading it throws
 * `ReadFailedError`, and you must open a new view.
 * @throws {LogNotFoundError} If the directory has no log.
 * @throws {ReadFailedError} If a file cannot be read. A store is private, so run as the user of its owner.
 * @throws {IdentityMismatchError} If the directory holds another kind of store.
 * @throws {CorruptionError} If the last segment is corrupt, or a file is missing.
 * @throws {FormatVersionError} If the log has another format version.
 */
export function openLogView(directory: string, options: LogViewOptions = {}): LogView {
  checkStoreOptions(options, ['name', 'fileSystem'])
  checkDirectory(directory)
  const path = new Path(directory, options.fileSystem)
  const { name = path.absolute } = options
  try {
    return openCheckableLogView(path, name).view
  } catch (error) {
    throw toReadError(name, error)
  }
}

export interface CheckableLogView {
  readonly view: StoredLog
  /** Makes the view locate its entries by scanning, and describes the indexes that disagree with that scan. */
  checkIndexes(): string[]
}

/** Like {@link openLogView}, for `verify`. */
export function openCheckableLogView(directory: Path, name: string = directory.absolute): CheckableLogView {
  return readConsistentView(directory, (pins) => pinLog(pins, name))
}

function pinLog(pins: PinnedFiles, log: string): CheckableLogView {
  const { directory } = pins
  assertJournalExists(directory, { log, kind: 'log' })
  const found = findJournal(directory, { log, kind: 'log' })
  const { journalId, sequence: tail, segment, discardedTail } = found
  const reader = new SegmentReader(directory, journalId)
  const readSegment: ReadSegment = (sequence, from, to) =>
    sequence === tail ? segment : reader.read(sequence, from, to)
  let unprovenFrom = Number.POSITIVE_INFINITY
  const content = recoverLogContent(log, readSegment, found, (index) => {
    unprovenFrom = Math.min(unprovenFrom, index)
  })
  const needed = [...content.entries.sequences].filter((sequence) => sequence !== tail)
  // Pin the value files before the segments, because the number of pins is limited. Any commit can replace a
  // value file, whereas a purge starts with the oldest segments.
  const values = pinValues(pins, log, [...content.meta.values()].filter(isFile), (error) => {
    throw error
  })
  for (const sequence of needed)
    if (!pins.pin(segmentName(sequence))) throw segmentCorruption(log, sequence, 'is missing')
  const sizes = sizesOf(found, needed)
  const backend = new ReadingBackend({
    name: log,
    id: journalId.toString('hex'),
    directory,
    content,
    values,
    discardedTail,
    unprovenFrom,
    sizes: () => sizes,
    release() {
      reader.release()
      pins.release()
    },
  })
  const checkIndexes = (): string[] => {
    try {
      return content.findWrongIndexes().map(describeWrongIndex)
    } catch (error) {
      throw toReadError(log, error)
    }
  }
  return { view: new StoredLog(backend), checkIndexes }
}
