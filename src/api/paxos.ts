/**
 * The OmniPaxos storage contract. Start with {@link PaxosStorage}.
 * @module holdfast/paxos
 */
export {
  type Ballot,
  compareBallots,
  type OpenPaxosStorageOptions,
  type PaxosOp,
  PaxosStorage,
  type StopSign,
  zeroBallot,
} from '../paxos/index.ts'
export type { PaxosCommitOp, PaxosDeferredOp } from '../paxos/operations.ts'
export type { PaxosStorageOptions } from '../paxos/paxos-storage.ts'
export type { ClusterConfig, FlexibleQuorum } from '../paxos/stop-sign.ts'
