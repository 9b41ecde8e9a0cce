/** Salvages every whole, intact commit of a corrupt journal, including those after the corruption. */

import { type Path, readFileSync, readLockFile } from '../../base/files/index.ts'
import { CorruptionError } from '../../base/index.ts'
import { type Commit, commitsFrom, type JournalRecord } from './commits.ts'
import { decodeSegmentSummary, hasFirstCommit, listSegments, type SegmentSummary } from './find-journal.ts'
import { loadSegment } from './read-segment.ts'
import { type RecordHeader, recordHeadersIn, type SegmentBytes, wrapSegment } from './record.ts'
import {
  decodeIdentity,
  decodeSegmentHeader,
  type JournalIdentity,
  type JournalKind,
  segmentHeaderBytes,
  segmentName,
  segmentSeed,
} from './segment-header.ts'

interface SalvagedSegment {
  readonly journalId: Buffer
  readonly sequence: number
  readonly fileBytes: number
  /** The end offset of the last intact commit. */
  readonly end: number
  /** The segment's first record, or `undefined` if it is corrupt. */
  readonly segmentSummary: SegmentSummary | undefined
  /** The other intact commits in order, without close markers. */
  readonly commits: readonly Commit[]
  /** The byte ranges before `end` that hold no intact commit. */
  readonly gaps: readonly { readonly from: number; readonly to: number }[]
  /** Whether the journal was durable beyond `end`, in this segment or a later one. */
  readonly isContinued: boolean
}

/** Reads the journal's identity from the lock file, or else from the first valid segment header. */
export function identifyJournal(directory: Path): JournalIdentity | undefined {
  const recorded = decodeIdentity(readLockFile(directory).store)
  if (recorded !== undefined) return recorded
  for (const sequence of listSegments(directory)) {
    const header = decodeSegmentHeader(
      directory.absolute,
      readFileSync(directory.join(segmentName(sequence)), 0, segmentHeaderBytes),
    )
    if (header !== undefined) return header
  }
  return undefined
}

/**
 * Yields the segments that have at least one intact record header, in ascending order. Discards a torn tail
 * as recovery does: from the first hole that is not known to have been durable.
 * @throws {CorruptionError} If the journal is of another kind, or its id is lost. Record checksums cannot be
 *   verified without the id.
 */
export function* salvageJournal(
  directory: Path,
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
): Generator<SalvagedSegment> {
  const identity = identifyJournal(directory)
  if (identity?.kind !== kind) {
    const problem =
      identity === undefined ? 'no segment has an intact header' : `its segments belong to a ${identity.kind}`
    throw new CorruptionError({ log }, `${problem}, so no records can be salvaged`)
  }
  const { journalId } = identity
  const [lockSequence, lockOffset] = readLockFile(directory).durableEnd ?? [0, 0]
  const scan = (sequence: number) => {
    const loaded = loadSegment(directory, log, sequence)
    const segment = wrapSegment(loaded.bytes, segmentSeed({ journalId, sequence }))
    const headers = [...recordHeadersIn(segment, segmentHeaderBytes, loaded.bytes.length)]
    const durableEnd = headers.reduce(
      (end, { durableBefore }) => Math.max(end, durableBefore),
      sequence === lockSequence ? lockOffset : 0,
    )
    return { segment, headers, durableEnd, isUsed: durableEnd > 0 || hasFirstCommit(loaded) }
  }
  const sequences = listSegments(directory)
  // Later files were preallocated, or their first write was torn.
  const lastUsed = sequences.findLast((sequence, at) => at === 0 || scan(sequence).isUsed) ?? 0
  const tail = Math.max(lastUsed, lockSequence)
  for (const sequence of sequences.filter((candidate) => candidate <= tail)) {
    const { segment, headers, durableEnd } = scan(sequence)
    if (headers.length === 0) continue
    const hasSuccessor = sequence < tail || headers.at(-1)?.role === 'seal'
    const found = intactCommits(segment, headers, hasSuccessor ? Number.POSITIVE_INFINITY : durableEnd)
    const isContinued = hasSuccessor || found.end < durableEnd
    yield { ...found, journalId, sequence, fileBytes: segment.bytes.length, isContinued }
  }
}

function intactCommits(
  segment: SegmentBytes,
  headers: readonly RecordHeader[],
  durableEnd: number,
): Pick<SalvagedSegment, 'end' | 'segmentSummary' | 'commits' | 'gaps'> {
  let segmentSummary: SegmentSummary | undefined
  let end = segmentHeaderBytes
  const gaps = []
  const commits: Commit[] = []
  for (const { offset, startsCommit } of headers) {
    if (!startsCommit) continue
    const [commit] = commitsFrom(segment, offset)
    if (commit === undefined) continue
    if (offset > end) {
      if (offset > durableEnd) break
      gaps.push({ from: end, to: offset })
    }
    end = commit.last.end
    const { body } = commit.records[0] as JournalRecord
    if (offset === segmentHeaderBytes) segmentSummary = decodeSegmentSummary(body)
    else if (body.length > 0) commits.push(commit)
  }
  return { end, segmentSummary, commits, gaps }
}
