/** Raft storage: log entries, hard state and snapshots. See `docs/raft.md`. */

export { asDEngineStorage, type DEngineStorage } from './as-d-engine-storage.ts'
export {
  asEtcdRaftStorage,
  type EtcdRaftStorage,
} from './as-etcd-raft-storage.ts'
export type { RaftLogOptions } from './core.ts'
export type { EntryKind } from './entry.ts'
export {
  decodeEntryHeader,
  entryData,
  entryOverheadBytes,
  isBareNoop,
  type RaftEntry,
} from './entry.ts'
export type { LogMatch, RaftLog } from './raft-log.ts'
export { committedIndex, type RaftState } from './raft-state.ts'
export {
  type DurableState,
  type RaftRecovery,
  type RaftSave,
  RaftStorage,
  type RaftStorageOptions,
} from './raft-storage.ts'
export type { HardState, ServerId } from './records.ts'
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
