/** The failpoint sites of Raft storage. */
import type { FailpointSite } from '../../../failpoints/index.ts'
import { type EngineSites, engineSitesOf } from './engine-sites.ts'

/** The writes of Raft storage, as metrics, errors and failpoint sites call them. */
export const raftOperations = [
  'append',
  'replace_suffix',
  'truncate',
  'purge',
  'install_snapshot',
  'save_hard_state',
  'save',
] as const

export type RaftOperation = (typeof raftOperations)[number]

export const raftEngineSites: EngineSites = engineSitesOf({
  prefix: 'raft',
  operations: raftOperations,
  readDescription: 'An entry, a term or the hard state is about to be read.',
})

export const raftSites: readonly FailpointSite[] = raftEngineSites.all
