/** The failpoint sites of Paxos storage. */
import type { FailpointSite } from '../../../failpoints/index.ts'
import { type EngineSites, engineSitesOf } from './engine-sites.ts'

/** Every operation, as metrics, errors and failpoint sites call it. */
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

export const paxosEngineSites: EngineSites = engineSitesOf({
  prefix: 'paxos',
  operations: [...Object.values(paxosOperationNames), paxosAtomicWriteName],
  readDescription: 'Something is about to be read from the log.',
})

export const paxosSites: readonly FailpointSite[] = paxosEngineSites.all
