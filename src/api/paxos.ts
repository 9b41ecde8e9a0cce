/**
 * The log, ballots and snapshots of a Multi-Paxos node, with the storage contract of OmniPaxos.
 * Start with {@link PaxosStorage}.
 * @module holdfast/paxos
 */
export {
  type Ballot,
  type ClusterConfig,
  compareBallots,
  type FlexibleQuorum,
  type OpenPaxosStorageOptions,
  type PaxosCommitOp,
  type PaxosDeferredOp,
  type PaxosDurableState,
  type PaxosLeaderSnapshot,
  type PaxosOp,
  type PaxosRecovery,
  type PaxosSnapshotInfo,
  type PaxosSnapshotMeta,
  PaxosStorage,
  type PaxosStorageDeps,
  type PaxosStorageOptions,
  type StopSign,
  zeroBallot,
} from '../storage/paxos/index.ts'
