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
