/** Exports for higher layers of this package. Not part of the public API. */
export { decodeEntryHeader, entryData } from './entry.ts'
export { committedIndex, type RaftState } from './raft-state.ts'
export {
  decodeNumber,
  decodeRaftLogMetadata,
  decodeVote,
  encodeNumber,
  encodeRaftLogMetadata,
  encodeVote,
  noLogId,
  raftMetaKeys,
} from './records.ts'
export { assertRaftStateIntact, toRecoveryLog } from './recovery.ts'
