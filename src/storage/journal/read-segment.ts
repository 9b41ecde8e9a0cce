/** Reads segments that are not open for writing. */
import { type Path, readFileSync } from '../../base/files/index.ts'
import { type SegmentBytes, wrapSegment } from './record.ts'
import { decodeSegmentHeader, type SegmentHeader, segmentName, segmentSeed } from './segment-header.ts'

export interface LoadedSegment {
  readonly sequence: number
  readonly bytes: Buffer
  /** The header, or `undefined` if it is corrupt or was never written. */
  readonly header: SegmentHeader | undefined
}

/** @throws {FormatVersionError} If the segment has another format version. */
export function loadSegment(directory: Path, log: string, sequence: number): LoadedSegment {
  const bytes = readFileSync(directory.join(segmentName(sequence)))
  return { sequence, bytes, header: decodeSegmentHeader(log, bytes) }
}

/** Reads the byte range `[from, to)` of a segment. The result is shorter if the file ends earlier. */
export function readSegmentRange(
  directory: Path,
  { journalId, sequence, from, to }: { journalId: Buffer; sequence: number; from: number; to: number },
): SegmentBytes {
  return wrapSegment(
    readFileSync(directory.join(segmentName(sequence)), from, to),
    segmentSeed({ journalId, sequence }),
    from,
  )
}
