/** The OmniPaxos storage contract. See `docs/paxos.md`. */

export type { Ballot } from './ballot.ts'
export { checkBallot, compareBallots, formatBallot, zeroBallot } from './ballot.ts'
export type { PaxosCommitOp, PaxosDeferredOp, PaxosOp } from './operations.ts'
export {
  type OpenPaxosStorageOptions,
  type PaxosDurableState,
  type PaxosRecovery,
  PaxosStorage,
  type PaxosStorageDeps,
  type PaxosStorageOptions,
  paxosMetaKeys,
} from './paxos-storage.ts'
export type { PaxosLeaderSnapshot, PaxosSnapshotInfo, PaxosSnapshotMeta } from './snapshot-files.ts'
export { type ClusterConfig, encodeStopSign, type FlexibleQuorum, type StopSign } from './stop-sign.ts'
