/** Reads everything that was committed since some place, for a user of a journal that needs all of it, and not its last segment alone. */
import type { Path } from '../files/index.ts'
import { type Commit, commitsFrom } from './commits.ts'
import type { FoundJournal } from './find-journal.ts'
import { readWholeSegment } from './read-segment.ts'
import { type SegmentBytes, segmentBytes } from './record.ts'
import { headerBytes, type JournalKind, misfitOf, seedOf, segmentDamage } from './segment-header.ts'

/** A place between two commits, or before the first of a segment. */
export interface JournalPlace {
  readonly sequence: number
  readonly offset: number
}

/**
 * The commits from `place` on, segment by segment, without the baselines that they begin with.
 * @throws {CorruptionError} a segment is missing, or not everything in it is what was written
 */
export function* commitsSince(
  directory: Path,
  at: { readonly log: string; readonly kind: JournalKind },
  found: FoundJournal,
  place: JournalPlace,
): Generator<Commit & { readonly sequence: number }> {
  for (let { sequence, offset } = place; sequence <= found.sequence; sequence++, offset = 0) {
    const { segment, end } = sequence === found.sequence ? found : readSealed(directory, at, found, sequence)
    let next = headerBytes
    for (const commit of commitsFrom(segment, headerBytes)) {
      if (next > headerBytes && next >= offset) yield { ...commit, sequence }
      next = commit.last.end
    }
    if (next < end) throw segmentDamage(at.log, sequence, `is damaged at ${next}`, next)
  }
}

function readSealed(
  directory: Path,
  { log, kind }: { readonly log: string; readonly kind: JournalKind },
  { journalId, baseline, older }: FoundJournal,
  sequence: number,
): { readonly segment: SegmentBytes; readonly end: number } {
  const sealed = baseline.sealed.get(sequence)
  if (sealed === undefined || !older.includes(sequence)) throw segmentDamage(log, sequence, 'is missing')
  const { header, bytes } = readWholeSegment(directory, log, sequence)
  const misfit = misfitOf(header, { kind, journalId, sequence }, bytes.length)
  if (misfit !== undefined) throw segmentDamage(log, sequence, misfit, 0)
  return { segment: segmentBytes(bytes, seedOf({ journalId, sequence })), end: sealed.end }
}
