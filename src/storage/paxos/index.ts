/** The acceptor, and the storage contract of OmniPaxos. See `docs/paxos.md` and `docs/paxos-storage.md`. */

export { Acceptor, type AcceptorDeps, type AcceptorOptions, type OpenAcceptorOptions } from './acceptor.ts'
export type { Ballot } from './ballot.ts'
export { checkBallot, compareBallots, formatBallot, zeroBallot } from './ballot.ts'
export type { PaxosCore } from './core.ts'
export { type PaxosDurableState, type PaxosStorageDeps, paxosMetaKeys } from './core.ts'
export type {
  AcceptedMessage,
  BehindMessage,
  EntriesMessage,
  MessageLimit,
  PaxosMessage,
  PrepareMessage,
  PromisedMessage,
  RefusedMessage,
} from './messages.ts'
export { checkLimit, maxLimitBytes } from './messages.ts'
export { readPaxosStore } from './open.ts'
export type { PaxosCommitOp, PaxosDeferredOp, PaxosOp } from './operations.ts'
export {
  type OpenPaxosStorageOptions,
  PaxosStorage,
  type PaxosStorageOptions,
} from './paxos-storage.ts'
export type { PaxosRecovery } from './recovery.ts'
export type { PaxosLeaderSnapshot, PaxosSnapshotInfo, PaxosSnapshotMeta } from './snapshot-files.ts'
export {
  type ClusterConfig,
  decodeStopSign,
  encodeStopSign,
  type FlexibleQuorum,
  type StopSign,
} from './stop-sign.ts'
