/** Replay across several segments, for stores that cannot recover from the tail segment alone. */
import type { Path } from '../../base/files/index.ts'
import { type Commit, commitsFrom } from './commits.ts'
import type { FoundJournal } from './find-journal.ts'
import { loadSegment } from './read-segment.ts'
import { type SegmentBytes, wrapSegment } from './record.ts'
import {
  describeHeaderMismatch,
  type JournalKind,
  segmentCorruption,
  segmentHeaderBytes,
  segmentSeed,
} from './segment-header.ts'

/** A position between two commits, or at the start of a segment. */
export interface JournalPosition {
  readonly sequence: number
  readonly offset: number
}

/**
 * Yields the commits from `position` to the end of the journal, skipping segment summaries.
 * @throws {CorruptionError} If a segment is missing or corrupt.
 */
export function* commitsSince(
  directory: Path,
  context: { readonly log: string; readonly kind: JournalKind },
  found: FoundJournal,
  position: JournalPosition,
): Generator<Commit & { readonly sequence: number }> {
  for (let { sequence, offset } = position; sequence <= found.sequence; sequence++, offset = 0) {
    const { segment, end } =
      sequence === found.sequence ? found : readSealed(directory, context, found, sequence)
    let next = segmentHeaderBytes
    for (const commit of commitsFrom(segment, segmentHeaderBytes)) {
      if (next > segmentHeaderBytes && next >= offset) yield { ...commit, sequence }
      next = commit.last.end
    }
    if (next < end) throw segmentCorruption(context.log, sequence, `is corrupt at offset ${next}`, next)
  }
}

function readSealed(
  directory: Path,
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
  { journalId, segmentSummary, older }: FoundJournal,
  sequence: number,
): { readonly segment: SegmentBytes; readonly end: number } {
  const sealed = segmentSummary.sealed.get(sequence)
  if (sealed === undefined || !older.includes(sequence)) throw segmentCorruption(log, sequence, 'is missing')
  const { header, bytes } = loadSegment(directory, log, sequence)
  const mismatch = describeHeaderMismatch(header, { kind, journalId, sequence }, bytes.length)
  if (mismatch !== undefined) throw segmentCorruption(log, sequence, mismatch, 0)
  return { segment: wrapSegment(bytes, segmentSeed({ journalId, sequence })), end: sealed.end }
}
