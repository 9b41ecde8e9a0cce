/**
 * Locking and creation of journals. Creation is always explicit, so that a missing volume is never mistaken
 * for an empty store.
 */

import { randomBytes } from 'node:crypto'
import {
  assertStoreKind,
  bestEffort,
  flushDirectorySync,
  hasStoreId,
  makeDirectoryDurable,
  OwnerLock,
  openAsWriter,
  type Path,
} from '../../base/files/index.ts'
import { type BackgroundReporter, CorruptionError, LogNotFoundError } from '../../base/index.ts'
import { flushStore } from './copied-store.ts'
import { encodeSegmentSummary, listSegments } from './find-journal.ts'
import { recordBytes, recordHeaderBytes, wrapSegment, writeRecordHeader } from './record.ts'
import { defaultReserveBytes, Reserve } from './reserve.ts'
import { allocateFileSync, isTemporaryName } from './segment-file.ts'
import {
  encodeSegmentHeader,
  type JournalKind,
  journalIdBytes,
  type SegmentHeader,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
} from './segment-header.ts'
import { defaultSegmentBytes } from './segment-size.ts'

interface ClaimOptions {
  /** The store's name in errors. */
  readonly log: string
  readonly kind: JournalKind
  /** Whether to create the journal if it does not exist. */
  readonly create: boolean
  readonly allowUnlocked?: boolean | undefined
  readonly segmentBytes: number | undefined
  /**
   * Returns one size for both the segments and the reserve files of a new journal. If omitted, the two are
   * sized separately.
   */
  readonly uniformBytes?: () => number
  /** Returns the body of the segment summary for an empty store. */
  readonly segmentSummary: () => Uint8Array
  readonly report: BackgroundReporter
}

/**
 * Locks the directory, deletes leftover temporary files, flushes the rest, and creates the journal if requested. The caller
 * releases the returned lock. See {@link OwnerLock.acquire} for locking errors.
 *
 * @throws {LogNotFoundError} If there is no journal and `create` is false.
 * @throws {IdentityMismatchError} If the directory holds another kind of store.
 * @throws {CorruptionError} If a journal was created here but all its segments are missing.
 */
export function claimJournal(directory: Path, options: ClaimOptions): OwnerLock {
  const { create, allowUnlocked } = options
  assertJournalExists(directory, options, create)
  // The path of the directory must be durable. For a directory that exists, `flushStore` sees to that below.
  if (create && directory.stat()?.kind !== 'directory') makeDirectoryDurable(directory)
  const lock = OwnerLock.acquire(directory, { allowUnlocked })
  try {
    assertNoWriter(directory)
    for (const name of directory.names().filter(isTemporaryName))
      bestEffort(
        () => directory.join(name).unlink(),
        (error) => directory.join(name).isDeleted() || options.report('clean_up', error),
      )
    flushStore(lock)
    if (create && listSegments(directory).length === 0) {
      // Another store may have been created before the lock was taken.
      assertJournalExists(directory, options, create)
      createFirstSegment(directory, options)
    }
    return lock
  } catch (error) {
    lock.release()
    throw error
  }
}

/**
 * Checks that `directory` holds a journal of the given kind.
 *
 * @param allowMissing Also accept a directory that has never held a store.
 * @throws {LogNotFoundError} If there is no journal.
 * @throws {IdentityMismatchError} If the directory holds another kind of store.
 * @throws {CorruptionError} If a journal was created here but all its segments are missing.
 */
export function assertJournalExists(
  directory: Path,
  { log, kind }: Pick<ClaimOptions, 'log' | 'kind'>,
  allowMissing = false,
): void {
  assertStoreKind(directory, kind)
  if (listSegments(directory).length > 0) return
  if (hasStoreId(directory))
    throw new CorruptionError(
      { log },
      `a store was created in ${directory}, but all of its segments are missing`,
    )
  if (allowMissing) return
  const command = {
    log: '`holdfast init` or ',
    'shared journal': '`holdfast init --shared` or ',
    'state machine': '',
  }
  throw new LogNotFoundError(
    log,
    `No ${kind} found in ${directory}: check that the volume is mounted. On the first start, create the store with ${command[kind]}\`create: true\``,
  )
}

/**
 * Checks the locks on the segments, to detect a running owner whose lock file was deleted or replaced. An
 * owner locks each segment before it unlocks the previous one, so checking the segments in ascending order
 * cannot miss that owner.
 * @throws {LogLockedError} If a segment is locked by a writer.
 */
function assertNoWriter(directory: Path): void {
  for (let checked = 0; ;) {
    const sequences = listSegments(directory).filter((sequence) => sequence > checked)
    if (sequences.length === 0) return
    for (const sequence of sequences) {
      // A segment that cannot be opened has just been removed, or recovery will report it.
      bestEffort(() => openAsWriter(directory.join(segmentName(sequence)), 'write').closeSync())
      checked = sequence
    }
  }
}

function createFirstSegment(directory: Path, options: ClaimOptions): void {
  const { kind, segmentBytes, segmentSummary } = options
  const uniformBytes = options.uniformBytes?.()
  // The reserve comes first, so that no journal ever exists without one.
  const reserveBytes = uniformBytes ?? defaultReserveBytes(directory, segmentBytes)
  const reserve = new Reserve(directory, reserveBytes, () => flushDirectorySync(directory))
  reserve.replenish()
  const fileBytes = uniformBytes ?? segmentBytes ?? defaultSegmentBytes(directory, 1)
  const identity = { journalId: randomBytes(journalIdBytes), sequence: 1 }
  const body = encodeSegmentSummary({ sealed: new Map(), body: segmentSummary() })
  createSegment(directory, { ...identity, kind, fileBytes, reserveBytes: reserve.fileBytes }, body)
}

/** Creates a segment atomically: the file is renamed into place once its content is durable. */
function createSegment(directory: Path, header: SegmentHeader, body: Uint8Array): void {
  const used = segmentHeaderBytes + recordBytes(body.length)
  const fileBytes = Math.max(header.fileBytes, 2 * used)
  const segment = wrapSegment(Buffer.alloc(used), segmentSeed(header))
  encodeSegmentHeader(segment.bytes, { ...header, fileBytes })
  segment.bytes.set(body, segmentHeaderBytes + recordHeaderBytes)
  writeRecordHeader(segment, {
    offset: segmentHeaderBytes,
    bodyBytes: body.length,
    durableBefore: 0,
    role: 'last',
    startsCommit: true,
  })
  allocateFileSync(directory.join(segmentName(header.sequence)), fileBytes, segment.bytes)
  flushDirectorySync(directory)
}
