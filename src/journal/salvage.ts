/** Salvages every intact record of a corrupt journal, including those after the corruption. */

import { CorruptionError } from '../base/index.ts'
import { type Path, readFileSync, readLockFile } from '../files/index.ts'
import type { JournalRecord } from './commits.ts'
import { decodeSegmentCheckpoint, listSegments, type SegmentCheckpoint } from './find-journal.ts'
import { loadSegment } from './read-segment.ts'
import { findRecordHeader, readRecordBody, wrapSegment } from './record.ts'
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
  /** The end offset of the last intact record. */
  readonly end: number
  /** The segment's first record, or `undefined` if it is corrupt. */
  readonly segmentCheckpoint: SegmentCheckpoint | undefined
  /** The other intact records, in order. Valid until the next segment is requested. */
  readonly records: readonly JournalRecord[]
  /** The unreadable byte ranges before `end`. */
  readonly gaps: readonly { readonly from: number; readonly to: number }[]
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
 * Yields the segments that have at least one intact record, in ascending order.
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
  for (const sequence of listSegments(directory)) {
    const { bytes } = loadSegment(directory, log, sequence)
    const segment = wrapSegment(bytes, segmentSeed({ journalId: identity.journalId, sequence }))
    let segmentCheckpoint: SegmentCheckpoint | undefined
    let end = segmentHeaderBytes
    const gaps = []
    const records: JournalRecord[] = []
    for (
      let header = findRecordHeader(segment, segmentHeaderBytes);
      header !== undefined;
      header = findRecordHeader(segment, header.end)
    ) {
      const body = readRecordBody(segment, header)
      if (body === undefined) continue
      if (header.offset > end) gaps.push({ from: end, to: header.offset })
      end = header.end
      if (header.offset === segmentHeaderBytes) segmentCheckpoint = decodeSegmentCheckpoint(body)
      else if (body.length > 0) records.push({ offset: header.offset, body })
    }
    if (end > segmentHeaderBytes)
      yield {
        journalId: identity.journalId,
        sequence,
        fileBytes: bytes.length,
        end,
        segmentCheckpoint,
        records,
        gaps,
      }
  }
}
