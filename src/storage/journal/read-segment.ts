/** Reads segments that are not open for writing. */
import { type Path, readFileSync } from '../../base/files/index.ts'
import { decodeSegmentHeader, type SegmentHeader, segmentName } from './segment-header.ts'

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
