/**
 * The OmniPaxos storage contract. Start with {@link PaxosStorage}.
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
  type PaxosOp,
  PaxosStorage,
  type PaxosStorageDeps,
  type PaxosStorageOptions,
  type StopSign,
  zeroBallot,
} from '../storage/paxos/index.ts'
