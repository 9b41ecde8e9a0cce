/**
 * The log, hard state and snapshots of a Raft node. Start with {@link RaftStorage}.
 * @module holdfast/raft
 */
export type { LogId } from '../base/index.ts'
export {
  asDEngineStorage,
  asEtcdRaftStorage,
  type DEngineStorage,
  type DurableState,
  type EntryKind,
  type EtcdRaftStorage,
  type HardState,
  type LogMatch,
  type RaftEntry,
  type RaftLog,
  type RaftRecovery,
  type RaftSave,
  RaftStorage,
  type RaftStorageOptions,
  type ServerId,
} from '../raft/index.ts'
export {
  MemorySnapshotStore,
  type SnapshotInfo,
  type SnapshotMeta,
  type SnapshotReader,
  SnapshotStore,
  type SnapshotStoreOptions,
  type SnapshotWriter,
} from '../snapshots/index.ts'
