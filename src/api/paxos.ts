/**
 * The log, ballots and snapshots of a Multi-Paxos node. For an engine of your own, start with {@link Acceptor}.
 * {@link PaxosStorage} has the storage contract of OmniPaxos.
 * @module holdfast/paxos
 */
export {
  type AcceptedMessage,
  Acceptor,
  type AcceptorDeps,
  type AcceptorOptions,
  type Ballot,
  type BehindMessage,
  type ClusterConfig,
  compareBallots,
  type EntriesMessage,
  type FlexibleQuorum,
  type MessageLimit,
  type OpenAcceptorOptions,
  type OpenPaxosStorageOptions,
  type PaxosCommitOp,
  type PaxosDeferredOp,
  type PaxosDurableState,
  type PaxosLeaderSnapshot,
  type PaxosMessage,
  type PaxosOp,
  type PaxosRecovery,
  type PaxosSnapshotInfo,
  type PaxosSnapshotMeta,
  PaxosStorage,
  type PaxosStorageDeps,
  type PaxosStorageOptions,
  type PrepareMessage,
  type PromisedMessage,
  type RefusedMessage,
  type StopSign,
  zeroBallot,
} from '../storage/paxos/index.ts'
