/** Reads a log that recovery rejects. */

import type { Path } from '../../../base/files/index.ts'
import { CorruptionError } from '../../../base/index.ts'
import {
  type Commit,
  identifyJournal,
  type JournalRecord,
  type ReadSegment,
  type SealedSegment,
  SegmentReader,
  salvageJournal,
  segmentCorruption,
} from '../../journal/index.ts'
import { afterAppend, type LogBounds, nextIndex } from '../bounds.ts'
import { decodeChange } from '../commits/change.ts'
import { readPart } from '../commits/entry-records.ts'
import { ReadingBackend } from '../commits/reading-backend.ts'
import { ValueFiles } from '../commits/value-files.ts'
import { StoredLog } from '../stored-log.ts'
import { type EntryRange, lostSequence } from './entry-index.ts'
import { emptyLogSummary, encodeLogSummary, LogContent } from './log-content.ts'

export interface CorruptLog {
  /** A view with the original bounds, as far as known. Reading a lost entry throws `CorruptionError`. */
  readonly view: StoredLog
  /** The regions that held commits with unknown effects. */
  readonly lostCommits: readonly CorruptionError[]
}

/**
 * Opens a view of every whole, intact commit, including those after corrupt ones. Changes nothing.
 *
 * An intact segment summary records the effect of all commits before it. If one of those commits was damaged
 * afterward, the entries in its intact records are therefore still readable.
 * @throws {CorruptionError} If the journal cannot be identified.
 */
export function openCorruptLog(directory: Path): CorruptLog {
  const log = directory.absolute
  const { content, segments, lostCommits, release } = replaySalvaged(directory)
  const total = (field: keyof SealedSegment): number =>
    [...segments.values()].reduce((sum, segment) => sum + segment[field], 0)
  const sizes = () => ({ fileBytes: total('fileBytes'), usedBytes: total('end') })
  const id = identifyJournal(directory)?.journalId.toString('hex') ?? ''
  const values = new ValueFiles(directory, log)
  const deps = { name: log, id, directory, content, values, sizes, release, unprovenFrom: 0 }
  return { view: new StoredLog(new ReadingBackend(deps)), lostCommits }
}

function replaySalvaged(directory: Path) {
  const log = directory.absolute
  const segments = new Map<number, SealedSegment>()
  let reader: SegmentReader | undefined
  // Only the view reads entries, and by then a segment has identified the journal.
  const readSegment: ReadSegment = (sequence, from, to) => (reader as SegmentReader).read(sequence, from, to)
  let content = new LogContent(log, readSegment, emptyLogSummary)
  let isEndLost = true
  let lostCommits: CorruptionError[] = []
  // The index at which the log may be discontinuous, because a lost commit may have replaced entries.
  let uncertainFrom: number | undefined
  for (const found of salvageJournal(directory, { log, kind: 'log' })) {
    const { sequence, end, fileBytes, segmentSummary, commits, gaps } = found
    reader ??= new SegmentReader(directory, found.journalId)
    isEndLost = found.isContinued
    segments.set(sequence, { end, fileBytes })
    if (segmentSummary !== undefined) {
      content = new LogContent(log, readSegment, segmentSummary.body)
      lostCommits = []
      uncertainFrom = undefined
    }
    for (const { from, to } of gaps) {
      const problem = `has lost the commits in bytes ${from} to ${to - 1}, with any votes, metadata and truncations in them`
      lostCommits.push(segmentCorruption(log, sequence, problem, from))
    }
    let previousEnd = 0
    for (const commit of commits) {
      const { offset } = commit.records[0] as JournalRecord
      if (offset > (gaps[0]?.from ?? end)) uncertainFrom ??= nextIndex(content.bounds)
      // A gap may hold intact records of a damaged commit, which no range may include.
      if (offset > previousEnd) content.entries.endRange()
      previousEnd = commit.last.end
      const truncatedFrom = replay(content, sequence, commit)
      if (uncertainFrom !== undefined) uncertainFrom = Math.min(uncertainFrom, truncatedFrom)
    }
    if (gaps.length > 0) uncertainFrom ??= nextIndex(content.bounds)
  }
  if (uncertainFrom !== undefined)
    lostCommits.push(
      new CorruptionError(
        { log },
        `from entry ${uncertainFrom} on the log may be discontinuous, and earlier uncommitted entries may be stale`,
      ),
    )
  if (isEndLost)
    lostCommits.push(
      new CorruptionError(
        { log },
        `the last commits are lost, with any votes in them and everything from entry ${nextIndex(content.bounds)} on`,
      ),
    )
  const ranges = content.entries.ranges.map((range) => ({
    ...range,
    sequence: segments.has(range.sequence) ? range.sequence : lostSequence,
  }))
  const body = encodeLogSummary(content.bounds, content.meta, withLostRanges(ranges, content.bounds))
  return {
    content: new LogContent(log, readSegment, body),
    segments,
    lostCommits,
    release: () => reader?.release(),
  }
}

/**
 * Applies a commit whose predecessors may be lost. Returns the index from which it supersedes earlier
 * entries.
 */
function replay(content: LogContent, sequence: number, { records }: Commit): number {
  const { change: encoded, from } = readPart((records[0] as JournalRecord).body)
  const count = records.reduce((sum, { body }) => sum + readPart(body).count, 0)
  const change = encoded && decodeChange(encoded)
  const bounds = change?.bounds ?? afterAppendAt(content.bounds, from, count)
  const truncateFrom = Math.min(change?.truncateFrom ?? bounds.end, count > 0 ? from : bounds.end)
  content.change({ bounds, truncateFrom, meta: change?.meta ?? new Map() })
  for (const { offset, body } of records) {
    const part = readPart(body)
    content.addEntries(sequence, offset, body.length, part.from, part.count)
  }
  return truncateFrom
}

/** Like `afterAppend`, but lost commits may have moved the end of the log to `from`. */
function afterAppendAt(bounds: LogBounds, from: number, count: number): LogBounds {
  if (from === nextIndex(bounds)) return afterAppend(bounds, count)
  return {
    ...bounds,
    first: Math.min(bounds.first, from),
    denseFrom: Math.min(bounds.denseFrom, from),
    end: from + count,
  }
}

/** Adds a placeholder for each run of entries that is within the log's bounds but has no record. */
function withLostRanges(ranges: readonly EntryRange[], { denseFrom, end }: LogBounds): EntryRange[] {
  const all: EntryRange[] = []
  const fillUpTo = (to: number): void => {
    const from = Math.max(denseFrom, all.at(-1)?.to ?? 0)
    if (from < to) all.push({ sequence: lostSequence, from, to, startOffset: 0, endOffset: 0 })
  }
  for (const range of ranges) {
    fillUpTo(range.from)
    all.push(range)
  }
  fillUpTo(end)
  return all
}
