/** Failpoint sites of Paxos storage. */
import { createEngineSites, type EngineSites } from './engine-sites.ts'

/** The name of each write operation in metrics, errors and failpoint sites. */
export const paxosOperationNames = {
  appendEntry: 'append_entry',
  appendEntries: 'append_entries',
  appendOnPrefix: 'append_on_prefix',
  setPromise: 'set_promise',
  setAcceptedRound: 'set_accepted_round',
  setStopsign: 'set_stopsign',
  setDecidedIdx: 'set_decided_idx',
  setCompactedIdx: 'set_compacted_idx',
  trim: 'trim',
  setSnapshot: 'set_snapshot',
} as const

export const paxosAtomicWriteName = 'write_atomically'

export const paxosEngineSites: EngineSites = createEngineSites('paxos')
