/** Failpoint sites of Raft storage. */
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

export const raftEngineSites: EngineSites = createEngineSites('raft')
