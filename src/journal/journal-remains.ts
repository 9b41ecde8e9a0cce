/** Reads what is left of a journal whose files are damaged: every whole record, also behind the damage. */

import { CorruptionError } from '../base/index.ts'
import { type Path, readFileSync, readLockFile } from '../files/index.ts'
import type { JournalRecord } from './commits.ts'
import { type Baseline, decodeBaseline, listSegments } from './find-journal.ts'
import { readWholeSegment } from './read-segment.ts'
import { bodyOf, findHead, segmentBytes } from './record.ts'
import {
  decodeHeader,
  decodeIdentity,
  headerBytes,
  type JournalIdentity,
  type JournalKind,
  seedOf,
  segmentName,
} from './segment-header.ts'

export interface SegmentRemains {
  readonly journalId: Buffer
  readonly sequence: number
  readonly fileBytes: number
  /** Where its last whole record ends. */
  readonly end: number
  /** `undefined` when its first record is damaged. */
  readonly baseline: Baseline | undefined
  /** The others that are whole, in order. Valid until the next segment is asked for. */
  readonly records: readonly JournalRecord[]
  /** The unreadable byte ranges before `end`. */
  readonly gaps: readonly { readonly from: number; readonly to: number }[]
}

/** Reads the journal's identity from the lock file, or else from the first valid segment header. */
export function identifyJournal(directory: Path): JournalIdentity | undefined {
  const recorded = decodeIdentity(readLockFile(directory).store)
  if (recorded !== undefined) return recorded
  for (const sequence of listSegments(directory)) {
    const header = decodeHeader(
      directory.absolute,
      readFileSync(directory.join(segmentName(sequence)), 0, headerBytes),
    )
    if (header !== undefined) return header
  }
  return undefined
}

/**
 * The segments in `directory`, ascending; those without a whole record are left out.
 * @throws {CorruptionError} no header can be read, so that no record can be told from other bytes
 */
export function* journalRemains(
  directory: Path,
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
): Generator<SegmentRemains> {
  const identity = identifyJournal(directory)
  if (identity?.kind !== kind) {
    const what =
      identity === undefined ? 'no segment has a whole header' : `its segments belong to a ${identity.kind}`
    throw new CorruptionError({ log }, `${what}: nothing can be read`)
  }
  for (const sequence of listSegments(directory)) {
    const { bytes } = readWholeSegment(directory, log, sequence)
    const segment = segmentBytes(bytes, seedOf({ journalId: identity.journalId, sequence }))
    let baseline: Baseline | undefined
    let end = headerBytes
    const gaps = []
    const records: JournalRecord[] = []
    for (let head = findHead(segment, headerBytes); head !== undefined; head = findHead(segment, head.end)) {
      const body = bodyOf(segment, head)
      if (body === undefined) continue
      if (head.offset > end) gaps.push({ from: end, to: head.offset })
      end = head.end
      if (head.offset === headerBytes) baseline = decodeBaseline(body)
      else if (body.length > 0) records.push({ offset: head.offset, body })
    }
    if (end > headerBytes)
      yield { journalId: identity.journalId, sequence, fileBytes: bytes.length, end, baseline, records, gaps }
  }
}
