/**
 * The OmniPaxos storage contract. Start with {@link PaxosStorage}.
 * @module holdfast/paxos
 */
export {
  type Ballot,
  type OpenPaxosStorageOptions,
  type PaxosOp,
  PaxosStorage,
  type StopSign,
} from '../paxos/index.ts'
