/**
 * The log, hard state and snapshots of a Raft node. Start with {@link RaftStorage}.
 * @module holdfast/raft
 */
export type { ByteSource, LogId } from '../base/index.ts'
export {
  asDEngineStorage,
  asEtcdRaftStorage,
  type DEngineStorage,
  type DurableState,
  type EntryHeader,
  type EntryKind,
  type EtcdHardState,
  type EtcdInitialState,
  type EtcdRaftStorage,
  type EtcdRaftStorageOptions,
  type EtcdSnapshot,
  type HardState,
  type HardStateInput,
  type LeaderSnapshot,
  type LogMatch,
  type OpenRaftStorageOptions,
  type RaftEntry,
  type RaftLog,
  type RaftOptionsArgument,
  type RaftRecovery,
  type RaftSave,
  RaftStorage,
  type RaftStorageDeps,
  type RaftStorageOptions,
  type ReadEntriesOptions,
  type ServerId,
  type Vote,
} from '../storage/raft/index.ts'
export {
  type CompactOptions,
  type InstallSnapshotOptions,
  type LatestSnapshot,
  type LogTermView,
  MemorySnapshotStore,
  type ReadSnapshotOptions,
  type SnapshotInfo,
  type SnapshotMeta,
  type SnapshotReader,
  SnapshotStore,
  type SnapshotStoreOptions,
  type UnusableSnapshot,
  type WriteSnapshotOptions,
} from '../storage/snapshots/index.ts'
