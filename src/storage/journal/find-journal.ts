/**
 * The read-only phase of recovery: locates and validates the tail of a journal. Used by the owner, and by
 * tools that inspect a running store.
 */

import { type Path, parseNumberedNames, readLockFile } from '../../base/files/index.ts'
import type { DiscardedTail } from '../../base/index.ts'
import { type Commit, commitsFrom, type JournalRecord } from './commits.ts'
import { type LoadedSegment, loadSegment } from './read-segment.ts'
import {
  findTag,
  hasBrokenHeader,
  type RecordHeader,
  readRecordHeader,
  recordHeaderBytes,
  type SegmentBytes,
  wrapSegment,
} from './record.ts'
import {
  describeHeaderMismatch,
  encodeIdentity,
  type JournalKind,
  segmentCorruption,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
} from './segment-header.ts'

export interface FoundJournal {
  readonly journalId: Buffer
  /** The number of the tail segment, which receives the next commit. `segment` holds its entire file. */
  readonly sequence: number
  readonly segment: SegmentBytes
  /** The tail's first record, with its end offset. */
  readonly segmentSummary: SegmentSummary & { readonly end: number }
  /** The end offset of the last valid commit. */
  readonly end: number
  /** The offset up to which the tail was durable when its last commit was written. */
  readonly durableBefore: number
  /**
   * The offset up to which the tail is known to be durable, by its last commit or by the lock file. The commits after
   * it may be only in the page cache.
   */
  readonly provenEnd: number
  /** The offset up to which the tail may contain headers of torn records. */
  readonly tornEnd: number
  /** The equivalent of `tornEnd` for the next segment's file, or 0 if it has no torn records. */
  readonly nextTornEnd: number
  /** The incomplete commits after `end`, if any can be recognized. */
  readonly discardedTail: DiscardedTail | undefined
  readonly reserveBytes: number | undefined
  /** The numbers of all earlier segment files, including obsolete ones. */
  readonly older: readonly number[]
}

export interface SealedSegment {
  /** The end offset of the segment's last commit. */
  readonly end: number
  readonly fileBytes: number
}

/** The first record of a segment. It summarizes earlier segments, so that recovery need not replay them. */
export interface SegmentSummary {
  /** The earlier segments that were live when the summary was written. */
  readonly sealed: ReadonlyMap<number, SealedSegment>
  /** The store's summary of all earlier commits. It is opaque to the journal. */
  readonly body: Uint8Array
}

/** Returns the segment numbers in `directory` in ascending order. A missing directory has none. */
export function listSegments(directory: Path): number[] {
  return parseNumberedNames('segment', directory.names())
}

/**
 * Finds the last valid commit of the journal in `directory`, which must contain at least one segment. `log`
 * is the store's name in errors.
 *
 * @throws {CorruptionError} If a segment is missing, truncated, renamed, corrupt or from another journal.
 * @throws {FormatVersionError} If the journal has another format version.
 */
export function findJournal(
  directory: Path,
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
): FoundJournal {
  // Read this first: a running owner may advance it beyond the segments read below.
  const { store, durableEnd: [durableSequence, durableOffset] = [0, 0] } = readLockFile(directory)
  const sequences = listSegments(directory)
  let newest = loadSegment(directory, log, sequences.at(-1) ?? 0)
  // Skip trailing files without a commit: they were preallocated, or a crash preceded their first write.
  const unused: LoadedSegment[] = []
  while (newest.sequence > (sequences[0] as number) && !hasFirstCommit(newest)) {
    unused.push(newest)
    const previous = newest.sequence - 1
    if (!sequences.includes(previous)) throw segmentCorruption(log, previous, 'is missing')
    newest = loadSegment(directory, log, previous)
  }
  const { sequence, header, bytes } = newest
  const journalId = header?.journalId ?? Buffer.alloc(0)
  const mismatch = describeHeaderMismatch(header, { kind, journalId, sequence }, bytes.length)
  if (mismatch !== undefined) throw segmentCorruption(log, sequence, mismatch, 0)
  if (store !== undefined && store !== encodeIdentity({ kind, journalId }))
    throw segmentCorruption(log, sequence, 'belongs to another store')
  const next = unused.map((candidate) => scanUnused(log, candidate, journalId)).at(-1)
  const { tornBytes, ...tail } = readTail(
    log,
    sequence,
    wrapSegment(bytes, segmentSeed({ journalId, sequence })),
  )
  if (sequence < durableSequence || (sequence === durableSequence && tail.end < durableOffset)) {
    const expected = `offset ${durableOffset} of ${segmentName(durableSequence)}`
    throw segmentCorruption(
      log,
      sequence,
      `ends at offset ${tail.end}, but the journal was durable up to ${expected}`,
      tail.end,
    )
  }
  const discarded = {
    file: segmentName(sequence),
    offset: tail.end,
    bytes: tornBytes + (next?.tornBytes ?? 0),
  }
  return {
    ...tail,
    journalId,
    sequence,
    provenEnd: Math.max(tail.durableBefore, sequence === durableSequence ? durableOffset : 0),
    reserveBytes: header?.reserveBytes,
    nextTornEnd: next?.tornEnd ?? 0,
    discardedTail: discarded.bytes > 0 ? discarded : undefined,
    older: sequences.filter((candidate) => candidate < sequence),
  }
}

/** Returns whether the segment's first commit is valid. A recycled file still has its previous header. */
export function hasFirstCommit({ sequence, bytes, header }: LoadedSegment): boolean {
  if (header?.sequence !== sequence) return false
  const { done } = commitsFrom(wrapSegment(bytes, segmentSeed(header)), segmentHeaderBytes).next()
  return done !== true
}

/** Scans a file without a valid summary. A torn first write is allowed, but a later write is not. */
function scanUnused(log: string, { sequence, bytes }: LoadedSegment, journalId: Buffer): TornRecords {
  const torn = scanTornRecords(wrapSegment(bytes, segmentSeed({ journalId, sequence })), 0)
  if (torn.proof === undefined) return torn
  throw segmentCorruption(
    log,
    sequence,
    `is corrupt at its start: the record at offset ${torn.proof.offset} proves that it was durable`,
    0,
  )
}

interface TornRecords {
  /**
   * A record showing that data after the last valid commit was durable, and is therefore corrupt, not torn.
   */
  readonly proof: RecordHeader | undefined
  /** The end of the last header, including erased ones. */
  readonly tornEnd: number
  readonly tornBytes: number
}

function scanTornRecords(segment: SegmentBytes, end: number): TornRecords {
  const from = Math.max(end, segmentHeaderBytes)
  let proof: RecordHeader | undefined
  let tornEnd = hasBrokenHeader(segment, from) ? from + recordHeaderBytes : end
  let tornBytes = tornEnd - end
  for (let at = findTag(segment, from); at !== undefined; at = findTag(segment, at + 1)) {
    tornEnd = at + recordHeaderBytes
    const header = readRecordHeader(segment, at)
    if (header === undefined) continue
    if (header.durableBefore > end) proof ??= header
    tornBytes = header.end - end
  }
  return { proof, tornEnd, tornBytes }
}

function readTail(
  log: string,
  sequence: number,
  segment: SegmentBytes,
): Pick<FoundJournal, 'segment' | 'segmentSummary' | 'end' | 'durableBefore' | 'tornEnd'> & {
  readonly tornBytes: number
} {
  let first: Commit | undefined
  let last: Commit | undefined
  for (const commit of commitsFrom(segment, segmentHeaderBytes)) {
    first ??= commit
    last = commit
  }
  const end = last?.last.end ?? segmentHeaderBytes
  const { proof, tornEnd, tornBytes } = scanTornRecords(segment, end)
  if (proof !== undefined || first === undefined || last === undefined) {
    const evidence =
      proof === undefined ? '' : `: the record at offset ${proof.offset} proves that it was durable`
    throw segmentCorruption(log, sequence, `is corrupt at offset ${end}${evidence}`, end)
  }
  if (readRecordHeader(segment, end)?.role === 'seal')
    throw segmentCorruption(log, sequence + 1, 'is missing')
  return {
    segment,
    segmentSummary: {
      ...decodeSegmentSummary((first.records[0] as JournalRecord).body),
      end: first.last.end,
    },
    end,
    durableBefore: last.last.durableBefore,
    tornEnd,
    tornBytes,
  }
}

const sealedBytes = 24

export function encodeSegmentSummary({ sealed, body }: SegmentSummary): Buffer {
  const bytes = Buffer.alloc(8 + sealed.size * sealedBytes + body.length)
  bytes.writeUInt32LE(sealed.size)
  let at = 8
  for (const [sequence, { end, fileBytes }] of sealed) {
    for (const number of [sequence, end, fileBytes]) at = bytes.writeBigUInt64LE(BigInt(number), at)
  }
  bytes.set(body, at)
  return bytes
}

export function decodeSegmentSummary(bytes: Buffer): SegmentSummary {
  const sealed = new Map<number, SealedSegment>()
  const count = bytes.readUInt32LE()
  const number = (at: number): number => Number(bytes.readBigUInt64LE(at))
  for (let at = 8; sealed.size < count; at += sealedBytes)
    sealed.set(number(at), { end: number(at + 8), fileBytes: number(at + 16) })
  return { sealed, body: bytes.subarray(8 + count * sealedBytes) }
}
