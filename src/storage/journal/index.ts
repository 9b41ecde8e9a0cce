/** The write-ahead log underlying the log store and the file state machine. A commit costs one flush. */
export {
  assertJournalExists,
  claimJournal,
} from './claim-journal.ts'
export { type Commit, commitsFrom, type JournalRecord } from './commits.ts'
export { commitsSince, type JournalPosition } from './commits-since.ts'
export { readConsistentView } from './consistent-view.ts'
export { type FoundJournal, findJournal, listSegments, type SealedSegment } from './find-journal.ts'
export { Journal } from './journal.ts'
export {
  readRecordBody,
  readRecordHeader,
  recordBytes,
  recordHeaderBytes,
  recordHeadersIn,
  type SegmentBytes,
  uncheckedBodyBytes,
} from './record.ts'
export type { WritePriority } from './reserve.ts'
export { identifyJournal, salvageJournal } from './salvage.ts'
export { isTemporaryName } from './segment-file.ts'
export { segmentCorruption, segmentName } from './segment-header.ts'
export { SegmentReader } from './segment-reader.ts'
export { checkSegmentBytes, type StoreOptions } from './store-options.ts'
