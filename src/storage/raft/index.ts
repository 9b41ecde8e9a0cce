/** Raft storage: log entries, hard state and snapshots. See `docs/raft.md`. */

export { asDEngineStorage, type DEngineStorage } from './as-d-engine-storage.ts'
export {
  asEtcdRaftStorage,
  type EtcdHardState,
  type EtcdInitialState,
  type EtcdRaftStorage,
  type EtcdRaftStorageOptions,
  type EtcdSnapshot,
} from './as-etcd-raft-storage.ts'
export { checkLogId } from './check-arguments.ts'
export type { RaftStorageOptions } from './core.ts'
export type { EntryHeader, EntryKind } from './entry.ts'
export {
  decodeEntryHeader,
  entryData,
  isBareNoop,
  maxEntryDataBytes,
  type RaftEntry,
} from './entry.ts'
export type { LeaderSnapshot } from './installation.ts'
export type { LogMatch, RaftLog, ReadEntriesOptions } from './raft-log.ts'
export { committedIndex, type RaftChange, type RaftState } from './raft-state.ts'
export {
  type ApplierAccess,
  type DurableState,
  type OpenRaftStorageOptions,
  type RaftOptionsArgument,
  type RaftRecovery,
  type RaftSave,
  RaftStorage,
  type RaftStorageDeps,
} from './raft-storage.ts'
export type { HardState, HardStateInput, ServerId, Vote } from './records.ts'
export {
  decodeNumber,
  decodeRaftLogMetadata,
  decodeVote,
  noLogId,
  raftMetaKeys,
} from './records.ts'
export { assertRaftStateIntact, toRecoveryLog } from './recovery.ts'
