/** Exports for higher layers of this package. Not part of the public API. */
export { checkBallot, compareBallots, formatBallot } from './ballot.ts'
export { paxosMetaKeys } from './paxos-storage.ts'
