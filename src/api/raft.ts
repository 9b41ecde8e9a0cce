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
  type EtcdRaftStorage,
  type HardState,
  type RaftEntry,
  type RaftLog,
  type RaftRecovery,
  type RaftSave,
  RaftStorage,
  type RaftStorageOptions,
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
