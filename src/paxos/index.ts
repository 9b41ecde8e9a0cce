/**
 * The OmniPaxos storage contract. See `docs/paxos.md`.
 * @module holdfast/paxos
 */

export type { Ballot } from './ballot.ts'
export type { PaxosCommitOp, PaxosDeferredOp, PaxosOp, PaxosOpKind } from './operations.ts'
export { type OpenPaxosStorageOptions, PaxosStorage, type PaxosStorageOptions } from './paxos-storage.ts'
export type { ClusterConfig, FlexibleQuorum, StopSign } from './stop-sign.ts'
