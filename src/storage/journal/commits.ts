/**
 * Groups records into commits. A large commit spans several records, and is valid only if all of them are.
 */
import { type RecordHeader, readRecordBody, readRecordHeader, type SegmentBytes } from './record.ts'

export interface JournalRecord {
  readonly offset: number
  /** A zero-copy view of the segment's buffer. */
  readonly body: Buffer
}

export interface Commit {
  readonly records: readonly JournalRecord[]
  /** The header of the commit's last record. */
  readonly last: RecordHeader
}

/** Yields the commits starting at `offset`. Stops at a seal, or at the first incomplete or corrupt commit. */
export function* commitsFrom(segment: SegmentBytes, offset: number): Generator<Commit> {
  let records: JournalRecord[] = []
  for (let at = offset; ;) {
    const header = readRecordHeader(segment, at)
    const body = header && readRecordBody(segment, header)
    if (header === undefined || body === undefined || header.role === 'seal') return
    records.push({ offset: at, body })
    at = header.end
    if (header.role === 'part') continue
    yield { records, last: header }
    records = []
  }
}
