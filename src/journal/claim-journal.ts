/** Becomes the owner of a journal's directory. A store never appears out of nothing: only `create` makes one. */

import { randomBytes } from 'node:crypto'
import { CorruptionError, LogNotFoundError } from '../base/index.ts'
import {
  bestEffort,
  flushDirectorySync,
  hasStoreMark,
  makeDirectoryDurable,
  OwnerLock,
  type Path,
  readLockFile,
} from '../files/index.ts'
import { type Baseline, encodeBaseline, listSegments } from './find-journal.ts'
import { identifyJournal } from './journal-remains.ts'
import { recordBytes, recordHeadBytes, sealRecord, segmentBytes } from './record.ts'
import { defaultReserveBytes, Reserve } from './reserve.ts'
import { allocateFileSync, isTemporaryName } from './segment-file.ts'
import {
  encodeHeader,
  headerBytes,
  type JournalKind,
  journalIdBytes,
  type SegmentHeader,
  seedOf,
  segmentName,
} from './segment-header.ts'

export interface ClaimOptions {
  /** What errors call the journal. */
  readonly log: string
  readonly kind: JournalKind
  /** This is the first start: create the journal if none is there. */
  readonly create: boolean
  readonly allowUnlocked?: boolean | undefined
  /** How long the first segment's file is to be. */
  readonly fileBytes: () => number
  /** What an empty journal begins with. */
  readonly baseline: () => Uint8Array
}

/**
 * @throws {LogNotFoundError} no journal is there, and `create` is false
 * @throws {CorruptionError} a journal was there, and all its segments are gone
 * @throws {LogLockedError} @throws {WriteFailedError} @throws {FeatureDisabledError} as {@link OwnerLock.acquire}
 */
export function claimJournal(directory: Path, options: ClaimOptions): OwnerLock {
  const { create, allowUnlocked } = options
  if (create) makeDirectoryDurable(directory)
  else assertThere(directory, options)
  const lock = OwnerLock.acquire(directory, { allowUnlocked })
  try {
    for (const name of directory.names().filter(isTemporaryName))
      bestEffort(() => directory.join(name).unlink())
    if (create) {
      assertThere(directory, options, create)
      if (listSegments(directory).length === 0) createFirstSegment(directory, options)
    }
    return lock
  } catch (error) {
    lock.release()
    throw error
  }
}

/** @throws {LogNotFoundError} unless a journal of that kind is there, or `isNew` says that none has to be */
export function assertThere(
  directory: Path,
  { log, kind }: Pick<ClaimOptions, 'log' | 'kind'>,
  isNew = false,
): void {
  if (listSegments(directory).length > 0) {
    const found = identifyJournal(directory)?.kind ?? kind
    if (found === kind) return
    throw new LogNotFoundError(log, `No ${kind} "${log}" is in ${directory}: a ${found} is; check the path`)
  }
  const isLmdb = directory.join('data.mdb').exists()
  if (!isLmdb && hasStoreMark(directory)) {
    throw new CorruptionError({ log }, `${directory} has had a store, and all of its segments are missing`)
  }
  if (isNew && !isLmdb) return
  const next = isLmdb
    ? 'an LMDB file is; open it with `openLmdbLog` of `holdfast/lmdb`, or take its log over with `holdfast copy`'
    : 'check that the volume is mounted; if this is its first start, create it with `holdfast init` or `create: true`'
  throw new LogNotFoundError(log, `No log "${log}" is in ${directory}: ${next}`)
}

function createFirstSegment(directory: Path, { kind, fileBytes, baseline }: ClaimOptions): void {
  // The reserve comes first, so that no journal ever exists without one.
  const reserve = new Reserve(directory, defaultReserveBytes(fileBytes()))
  reserve.replenish()
  const identity = { journalId: randomBytes(journalIdBytes), sequence: 1 }
  const body = encodeBaseline({ sealed: new Map(), body: baseline() })
  createSegment(
    directory,
    { ...identity, kind, fileBytes: fileBytes(), reserveBytes: reserve.fileBytes },
    body,
  )
}

/**
 * Begins another segment of the journal in `directory`, behind all that there are: from then on, nothing counts but what `baseline` says.
 * To be called by its owner, while it is not open. On disk when this returns.
 */
export function continueJournal(
  directory: Path,
  { kind, fileBytes, baseline }: { kind: JournalKind; fileBytes: number; baseline: Baseline },
): void {
  const { journalId } = identifyJournal(directory) as SegmentHeader
  // Skip past the recorded durable end, whose segment may be lost, so that recovery accepts the new one.
  const [durableSequence = 0] = readLockFile(directory).durableEnd ?? []
  const sequence = Math.max(durableSequence, ...listSegments(directory)) + 1
  createSegment(directory, { journalId, sequence, kind, fileBytes }, encodeBaseline(baseline))
}

/** It gets its name when everything in it is on disk. */
function createSegment(directory: Path, header: SegmentHeader, body: Uint8Array): void {
  const used = headerBytes + recordBytes(body.length)
  const fileBytes = Math.max(header.fileBytes, 2 * used)
  const segment = segmentBytes(Buffer.alloc(used), seedOf(header))
  encodeHeader(segment.bytes, { ...header, fileBytes })
  segment.bytes.set(body, headerBytes + recordHeadBytes)
  sealRecord(segment, { offset: headerBytes, bodyBytes: body.length, durableBefore: 0, role: 'last' })
  allocateFileSync(directory.join(segmentName(header.sequence)), fileBytes, segment.bytes)
  flushDirectorySync(directory)
}

const fileBytesMax = 4 * 1024 * 1024
const fileBytesMin = 64 * 1024
/** With more segments, opening would take longer. */
const segmentsMax = 1024

/** How long new segments are to be, in a log of `usedBytes`: not too much of a small disk, and not too many of a large log. */
export function fileBytesFor(directory: Path, usedBytes: number): number {
  const { totalBytes } = directory.space()
  const small = Math.min(fileBytesMax, Math.max(fileBytesMin, 2 ** Math.floor(Math.log2(totalBytes / 16))))
  return Math.max(small, 2 ** Math.ceil(Math.log2(usedBytes / segmentsMax + 1)))
}
