/** Failpoint sites of Raft storage. */
import type { FailpointSite } from '../../../failpoints/index.ts'
import { createEngineSites, type EngineSites } from './engine-sites.ts'

/** The name of each write operation in metrics, errors and failpoint sites. */
export const raftOperations = [
  'append',
  'replace_suffix',
  'truncate',
  'purge',
  'install_snapshot',
  'save_hard_state',
  'save',
] as const

/** The name of a write to Raft storage. */
export type RaftOperation = (typeof raftOperations)[number]

export const raftEngineSites: EngineSites = createEngineSites({
  prefix: 'raft',
  operations: raftOperations,
  readDescription: 'Before an entry, a term or the hard state is read.',
})

/** The failpoints of Raft storage, by name. */
export const raftSites: readonly FailpointSite[] = raftEngineSites.all
