/** The OmniPaxos storage contract. See `docs/paxos.md`. */

export type { Ballot } from './ballot.ts'
export { checkBallot, compareBallots, formatBallot, zeroBallot } from './ballot.ts'
export type { PaxosOp } from './operations.ts'
export {
  type OpenPaxosStorageOptions,
  PaxosStorage,
  paxosMetaKeys,
} from './paxos-storage.ts'
export { encodeStopSign, type StopSign } from './stop-sign.ts'
