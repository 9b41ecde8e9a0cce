/**
 * Raft storage: log entries, hard state and snapshots. See `docs/raft.md`.
 * @module holdfast/raft
 */

export { type LogId, type RaftOperation, raftOperations } from '../base/index.ts'
export {
  type CreateSnapshotOptions,
  type LatestSnapshot,
  type LogTermView,
  MemorySnapshotStore,
  maxMembershipBytes,
  type ReadSnapshotOptions,
  type SnapshotFile,
  type SnapshotInfo,
  type SnapshotLog,
  type SnapshotMeta,
  type SnapshotReader,
  SnapshotStore,
  type SnapshotStoreOptions,
  type SnapshotWriter,
  type UnusableSnapshot,
} from '../snapshots/index.ts'
export { asDEngineStorage, type DEngineStorage } from './as-d-engine-storage.ts'
export {
  asEtcdRaftStorage,
  type EtcdHardState,
  type EtcdInitialState,
  type EtcdRaftStorage,
  type EtcdRaftStorageOptions,
  type EtcdSnapshot,
} from './as-etcd-raft-storage.ts'
export type { RaftLogOptions } from './core.ts'
export { type EntryKind, entryKinds, entryOverheadBytes, type RaftEntry } from './entry.ts'
export type { LogMatch, RaftLog, ReadEntriesOptions } from './raft-log.ts'
export {
  type DurableState,
  type RaftRecovery,
  type RaftSave,
  RaftStorage,
  type RaftStorageDeps,
  type RaftStorageOptions,
} from './raft-storage.ts'
export type { HardState, ServerId } from './records.ts'
