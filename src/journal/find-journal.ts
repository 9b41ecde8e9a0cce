/** Finds out what the files of a journal hold, and changes nothing: for its owner, and for tools beside a running owner. */

import type { DiscardedTail } from '../base/index.ts'
import { type Path, parseNumberedNames, readLockFile } from '../files/index.ts'
import { type Commit, commitsFrom, type JournalRecord } from './commits.ts'
import { readWholeSegment, type WholeSegment } from './read-segment.ts'
import {
  findTag,
  hasBrokenHead,
  headAt,
  type RecordHead,
  recordHeadBytes,
  type SegmentBytes,
  segmentBytes,
} from './record.ts'
import {
  encodeIdentity,
  headerBytes,
  type JournalKind,
  misfitOf,
  seedOf,
  segmentDamage,
  segmentName,
} from './segment-header.ts'

export interface FoundJournal {
  readonly journalId: Buffer
  /** The segment that the next commit goes to, and all bytes of its file. */
  readonly sequence: number
  readonly segment: SegmentBytes
  /** What its first record says, and where that ends. */
  readonly baseline: Baseline & { readonly end: number }
  /** Where its last whole commit ends. */
  readonly end: number
  /** Below this offset it was on disk before its last commit was written. */
  readonly durableBefore: number
  /** Up to here there may be pieces of commits that a crash cut short. */
  readonly tornEnd: number
  /** Up to here there may be such pieces in the file for the next segment. */
  readonly nextTornEnd: number
  /** The incomplete commits after `end`, if any can be recognized. */
  readonly discardedTail: DiscardedTail | undefined
  readonly reserveBytes: number | undefined
  /** The segments before it whose files are there, needed or not. */
  readonly older: readonly number[]
}

export interface SealedSegment {
  /** Where its last commit ends. */
  readonly end: number
  readonly fileBytes: number
}

export interface Baseline {
  /** The older segments that were needed when it was written. */
  readonly sealed: ReadonlyMap<number, SealedSegment>
  /** What the journal's user wrote. */
  readonly body: Uint8Array
}

/** The numbers of the segments in `directory`, ascending; none when there is no such directory. */
export function listSegments(directory: Path): number[] {
  return parseNumberedNames('segment', directory.names())
}

/**
 * @param at  `log`: what errors call the journal. There is at least one segment in `directory`
 * @throws {CorruptionError} a file is missing, cut, renamed, damaged or another journal's
 * @throws {FormatVersionError} a later version of Holdfast wrote it
 */
export function findJournal(
  directory: Path,
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
): FoundJournal {
  // Read this first: a running owner may advance it beyond the segments read below.
  const { store, durableEnd: [durableSequence, durableOffset] = [0, 0] } = readLockFile(directory)
  const sequences = listSegments(directory)
  let newest = readWholeSegment(directory, log, sequences.at(-1) ?? 0)
  // Files for segments to come: one that was made ready, or all that a crash came before.
  const unused: WholeSegment[] = []
  while (newest.sequence > (sequences[0] as number) && !isBegun(newest)) {
    unused.push(newest)
    const before = newest.sequence - 1
    if (!sequences.includes(before)) throw segmentDamage(log, before, 'is missing')
    newest = readWholeSegment(directory, log, before)
  }
  const { sequence, header, bytes } = newest
  const journalId = header?.journalId ?? Buffer.alloc(0)
  const misfit = misfitOf(header, { kind, journalId, sequence }, bytes.length)
  if (misfit !== undefined) throw segmentDamage(log, sequence, misfit, 0)
  if (store !== undefined && store !== encodeIdentity({ kind, journalId }))
    throw segmentDamage(log, sequence, 'belongs to another store')
  const next = unused.map((one) => scanUnused(log, one, journalId)).at(-1)
  const { tornBytes, ...tail } = readTail(log, sequence, segmentBytes(bytes, seedOf({ journalId, sequence })))
  if (sequence < durableSequence || (sequence === durableSequence && tail.end < durableOffset)) {
    const expected = `offset ${durableOffset} of ${segmentName(durableSequence)}`
    throw segmentDamage(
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
    reserveBytes: header?.reserveBytes,
    nextTornEnd: next?.tornEnd ?? 0,
    discardedTail: discarded.bytes > 0 ? discarded : undefined,
    older: sequences.filter((one) => one < sequence),
  }
}

/** Whether its first commit is there. A file that is used again still has the header of its earlier use. */
function isBegun({ sequence, bytes, header }: WholeSegment): boolean {
  if (header?.sequence !== sequence) return false
  const { done } = commitsFrom(segmentBytes(bytes, seedOf(header)), headerBytes).next()
  return done !== true
}

/** Scans a file without a valid baseline, which may hold a torn first write but nothing that followed one. */
function scanUnused(log: string, { sequence, bytes }: WholeSegment, journalId: Buffer): TornRecords {
  const torn = scanTornRecords(segmentBytes(bytes, seedOf({ journalId, sequence })), 0)
  if (torn.proof === undefined) return torn
  throw segmentDamage(
    log,
    sequence,
    `is damaged at its beginning: a record at ${torn.proof.offset} came after it`,
    0,
  )
}

interface TornRecords {
  /**
   * A record showing that data after the last valid commit was durable, and is therefore corrupt, not torn.
   */
  readonly proof: RecordHead | undefined
  /** The end of the last header, including erased ones. */
  readonly tornEnd: number
  readonly tornBytes: number
}

function scanTornRecords(segment: SegmentBytes, end: number): TornRecords {
  const from = Math.max(end, headerBytes)
  let proof: RecordHead | undefined
  let tornEnd = hasBrokenHead(segment, from) ? from + recordHeadBytes : end
  let tornBytes = tornEnd - end
  for (let at = findTag(segment, from); at !== undefined; at = findTag(segment, at + 1)) {
    tornEnd = at + recordHeadBytes
    const head = headAt(segment, at)
    if (head === undefined) continue
    if (head.durableBefore > end) proof ??= head
    tornBytes = head.end - end
  }
  return { proof, tornEnd, tornBytes }
}

function readTail(
  log: string,
  sequence: number,
  segment: SegmentBytes,
): Pick<FoundJournal, 'segment' | 'baseline' | 'end' | 'durableBefore' | 'tornEnd'> & {
  readonly tornBytes: number
} {
  let first: Commit | undefined
  let last: Commit | undefined
  for (const commit of commitsFrom(segment, headerBytes)) {
    first ??= commit
    last = commit
  }
  const end = last?.last.end ?? headerBytes
  const { proof, tornEnd, tornBytes } = scanTornRecords(segment, end)
  if (proof !== undefined || first === undefined || last === undefined) {
    const why = proof === undefined ? '' : `: a record at ${proof.offset} proves that it was whole`
    throw segmentDamage(log, sequence, `is damaged at ${end}${why}`, end)
  }
  if (headAt(segment, end)?.role === 'seal') throw segmentDamage(log, sequence + 1, 'is missing')
  return {
    segment,
    baseline: { ...decodeBaseline((first.records[0] as JournalRecord).body), end: first.last.end },
    end,
    durableBefore: last.last.durableBefore,
    tornEnd,
    tornBytes,
  }
}

const sealedBytes = 24

export function encodeBaseline({ sealed, body }: Baseline): Buffer {
  const bytes = Buffer.alloc(8 + sealed.size * sealedBytes + body.length)
  bytes.writeUInt32LE(sealed.size)
  let at = 8
  for (const [sequence, { end, fileBytes }] of sealed) {
    for (const number of [sequence, end, fileBytes]) at = bytes.writeBigUInt64LE(BigInt(number), at)
  }
  bytes.set(body, at)
  return bytes
}

export function decodeBaseline(bytes: Buffer): Baseline {
  const sealed = new Map<number, SealedSegment>()
  const count = bytes.readUInt32LE()
  const number = (at: number): number => Number(bytes.readBigUInt64LE(at))
  for (let at = 8; sealed.size < count; at += sealedBytes)
    sealed.set(number(at), { end: number(at + 8), fileBytes: number(at + 16) })
  return { sealed, body: bytes.subarray(8 + count * sealedBytes) }
}
