/** The write-ahead log underlying the log store and the file state machine. A commit costs one flush. */
export {
  assertJournalExists,
  claimJournal,
} from './claim-journal.ts'
export { PendingCommits } from './commit-group.ts'
export { type Commit, commitsFrom, type JournalRecord } from './commits.ts'
export { commitsSince, type JournalPosition } from './commits-since.ts'
export { readConsistentView, repeatsToConfirm } from './consistent-view.ts'
export { type FoundJournal, findJournal, listSegments, type SealedSegment } from './find-journal.ts'
export { Journal, type ReferencedFiles, type SpaceRequest } from './journal.ts'
export {
  hasIntactBody,
  type RecordHeader,
  readRecordBody,
  readRecordHeader,
  recordBytes,
  recordHeaderBytes,
  recordHeadersIn,
  type SegmentBytes,
  uncheckedBodyBytes,
} from './record.ts'
export { minReserveBytes, type WritePriority } from './reserve.ts'
export { identifyJournal, salvageJournal } from './salvage.ts'
export { isTemporaryName } from './segment-file.ts'
export { segmentCorruption, segmentHeaderBytes, segmentName } from './segment-header.ts'
export { describeWrongIndex, readSegmentIndex } from './segment-index.ts'
export { type ReadSegment, SegmentReader } from './segment-reader.ts'
export { fullSegmentBytes, maxCommitBytes } from './segment-size.ts'
export { checkSegmentBytes, type StoreOptions } from './store-options.ts'
