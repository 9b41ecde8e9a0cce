/** Reads segments that are not open for writing. */
import { type Path, readFileSync } from '../files/index.ts'
import { type SegmentBytes, segmentBytes } from './record.ts'
import { decodeHeader, type SegmentHeader, seedOf, segmentName } from './segment-header.ts'

export interface WholeSegment {
  readonly sequence: number
  readonly bytes: Buffer
  /** `undefined` when it is damaged, or there never was one. */
  readonly header: SegmentHeader | undefined
}

/** @throws {FormatVersionError} */
export function readWholeSegment(directory: Path, log: string, sequence: number): WholeSegment {
  const bytes = readFileSync(directory.join(segmentName(sequence)))
  return { sequence, bytes, header: decodeHeader(log, bytes) }
}

/** The bytes of segment `sequence` from `from` to `to`; fewer when its file ends before. */
export function readSegmentPart(
  directory: Path,
  { journalId, sequence, from, to }: { journalId: Buffer; sequence: number; from: number; to: number },
): SegmentBytes {
  return segmentBytes(
    readFileSync(directory.join(segmentName(sequence)), from, to),
    seedOf({ journalId, sequence }),
    from,
  )
}
