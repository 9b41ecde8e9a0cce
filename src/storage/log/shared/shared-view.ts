/** Read-only, point-in-time access to a shared journal, for tools. It never blocks the owner. */
import type { Path, PinnedFiles } from '../../../base/files/index.ts'
import { CorruptionError, hasCode, LogNotFoundError } from '../../../base/index.ts'
import {
  assertJournalExists,
  describeWrongIndex,
  findJournal,
  readConsistentView,
  repeatsToConfirm,
  SegmentReader,
  segmentName,
} from '../../journal/index.ts'
import { ReadingBackend } from '../commits/reading-backend.ts'
import { pinValues, sizesOf } from '../commits/view-files.ts'
import { StoredLog } from '../stored-log.ts'
import { locateEntries } from './locate-entries.ts'
import { type IdStatus, SharedContent } from './shared-content.ts'

export interface SharedJournalView {
  /** The name of each log, by its `LogStore.id`. */
  readonly namesById: ReadonlyMap<string, string>
  /** Describes the indexes that disagree with their segments. A view locates the entries by scanning. */
  readonly wrongIndexes: readonly string[]
  statusOf(id: string): IdStatus
  /** @throws {LogNotFoundError} If the log does not exist. */
  openLog(name: string): StoredLog
  /** Ends the view and its logs. Idempotent. */
  close(): void
}

/**
 * Opens a view. Entries and values that are lost stay in their logs, and reading them throws `CorruptionError`.
 *
 * @throws {CorruptionError} If the last segment is corrupt.
 * @throws {FormatVersionError} If the journal has another format version.
 */
export function openSharedJournalView(directory: Path): SharedJournalView {
  const counts = new Map<string, number>()
  // A loss may be only a race with the owner, which may have replaced a value since the tail was read, or
  // rewritten an entry and freed its segment. So retry until the same loss has been seen several times. A
  // real loss repeats exactly, whereas a race does not affect the same value or location again.
  const retryUnlessConfirmed = (losses: string): void => {
    const repeats = (counts.get(losses) ?? 0) + 1
    counts.set(losses, repeats)
    if (repeats < repeatsToConfirm) throw new CorruptionError({ log: directory.absolute }, losses)
  }
  return readConsistentView(directory, (pins) => pinJournal(pins, retryUnlessConfirmed))
}

/** Returns whether the owner has removed the log `id` by now. Unlike a new view, it reads only the last segment. */
export function isSharedLogRemoved(directory: Path, id: string): boolean {
  const name = directory.absolute
  const found = readConsistentView(directory, () =>
    findJournal(directory, { log: name, kind: 'shared journal' }),
  )
  const content = new SharedContent(found, { name, readSegment: () => found.segment, free: () => undefined })
  return content.statusOf(id) === 'removed'
}

/**
 * Pins the segments in `sequences` that still exist, and returns their numbers as `older`.
 *
 * On Windows, opening a deleted segment fails with `EPERM` while another view still pins it. That error is
 * returned as `refusal` instead of being thrown, because it matters only if an entry is found nowhere else.
 */
function pinSegments(pins: PinnedFiles, sequences: Iterable<number>): { older: number[]; refusal: unknown } {
  const older: number[] = []
  let refusal: unknown
  for (const sequence of sequences)
    try {
      if (pins.pin(segmentName(sequence))) older.push(sequence)
    } catch (error) {
      if (!hasCode(error, 'EPERM')) throw error
      refusal = error
    }
  return { older, refusal }
}

function pinJournal(pins: PinnedFiles, onLoss: (description: string) => void): SharedJournalView {
  const { directory } = pins
  const identity = { log: directory.absolute, kind: 'shared journal' } as const
  assertJournalExists(directory, identity)
  const found = findJournal(directory, identity)
  const { older, refusal } = pinSegments(pins, found.segmentSummary.sealed.keys())
  const reader = new SegmentReader(directory, found.journalId)
  const unprovenFrom = new Map<number, number>()
  const content = new SharedContent(found, {
    name: identity.log,
    readSegment: (sequence, from, to) =>
      sequence === found.sequence ? found.segment : reader.read(sequence, from, to),
    free: () => undefined,
    onUnproven: ({ id }, index) => unprovenFrom.set(id, Math.min(index, unprovenFrom.get(id) ?? index)),
  })
  const losses: string[] = []
  const values = pinValues(pins, identity.log, content.valueFiles, ({ detail }) => losses.push(detail))
  const wrongIndexes: string[] = []
  const loss = locateEntries(content, { ...found, older }, reader, (sequence) =>
    wrongIndexes.push(describeWrongIndex(sequence)),
  )
  if (loss !== undefined) losses.push(`${loss.error.message}, in or after segment ${loss.firstSuspect}`)
  if (losses.length > 0) onLoss(losses.join())
  // The entries may be intact in a file that this process is not allowed to read.
  if (loss !== undefined && refusal !== undefined) throw refusal
  const sizes = sizesOf(found, [...content.segments.sealed.keys()])
  return {
    namesById: new Map(Array.from(content.logs, ([name, log]) => [content.publicIdOf(log), name])),
    wrongIndexes,
    statusOf: (id) => content.statusOf(id),
    openLog(logName) {
      const [name, log] = [content.nameOf(logName), content.logs.get(logName)]
      if (log === undefined) throw new LogNotFoundError(name, `No log "${logName}" found in ${directory}`)
      const { discardedTail } = found
      const deps = {
        name,
        id: content.publicIdOf(log),
        directory,
        values,
        discardedTail,
        unprovenFrom: unprovenFrom.get(log.id),
        content: content.readable(log),
        sizes: () => sizes,
      }
      return new StoredLog(new ReadingBackend(deps))
    },
    close() {
      reader.release()
      pins.release()
    },
  }
}
