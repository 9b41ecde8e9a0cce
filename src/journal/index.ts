/** Commits in files, durable with one flush each: what the log and the state machine on files stand on. */
export {
  assertThere,
  type ClaimOptions,
  claimJournal,
  continueJournal,
  fileBytesFor,
} from './claim-journal.ts'
export { type Commit, commitsFrom, type JournalRecord } from './commits.ts'
export { commitsSince, type JournalPlace } from './commits-since.ts'
export { type FoundJournal, findJournal, listSegments, type SealedSegment } from './find-journal.ts'
export { Journal, type JournalOptions, type JournalSite } from './journal.ts'
export { identifyJournal, journalRemains } from './journal-remains.ts'
export { readBesideOwner } from './read-beside-owner.ts'
export { readSegmentPart } from './read-segment.ts'
export {
  bodyOf,
  findHead,
  headAt,
  recordBytes,
  recordHeadBytes,
  type SegmentBytes,
  uncheckedBodyBytes,
} from './record.ts'
export type { WritePriority } from './reserve.ts'
export { isTemporaryName } from './segment-file.ts'
export { headerBytes, segmentDamage, segmentName } from './segment-header.ts'
export { checkSegmentBytes, type StoreOptions } from './store-options.ts'
