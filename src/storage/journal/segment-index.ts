/**
 * The index of a segment is the body of its seal. It consists of rows that say where the store's entries are, in a
 * format that the store defines.
 *
 * An index is only a hint. The seal is not flushed, and an index for which there is no room is left out. A store
 * that finds no index, or a wrong one, scans the segment instead. An intact index cannot be stale: a segment is sealed
 * when it can no longer change, and like any record, the seal is valid only at its position in its segment.
 */
import { bestEffort } from '../../base/files/index.ts'
import { readRecordBody, readRecordHeader, recordHeaderBytes } from './record.ts'
import { segmentName } from './segment-header.ts'
import type { ReadSegment } from './segment-reader.ts'

/** Enough for the whole seal in a single log's segment of the default size. */
const firstReadBytes = recordHeaderBytes + 4096

/**
 * Returns the rows of a sealed segment's index, if it has an intact one. The next read may overwrite them.
 * @param end The end offset of the segment's last commit.
 */
export function readSegmentIndex(read: ReadSegment, sequence: number, end: number): Buffer | undefined {
  let rows: Buffer | undefined
  // If an error concerns more than the seal, the scan meets it again, and reports it.
  bestEffort(() => {
    const start = read(sequence, end, end + firstReadBytes)
    const seal = readRecordHeader(start, end)
    if (seal?.role !== 'seal' || seal.bodyBytes === 0) return
    rows = readRecordBody(seal.end <= end + firstReadBytes ? start : read(sequence, end, seal.end), seal)
  })
  return rows
}

/** Describes an index that has valid checksums, but disagrees with the records of its segment. */
export function describeWrongIndex(sequence: number): string {
  return (
    `the index in ${segmentName(sequence)} disagrees with its records. The entries need no repair, because ` +
    "they are found by a scan instead. Test this host's memory, and report a bug if it is sound"
  )
}
