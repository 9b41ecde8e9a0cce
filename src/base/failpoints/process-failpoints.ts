/**
 * The failpoints of a store that was given no registry: those of the process, which the environment variable FAILPOINTS arms. Every
 * site of Holdfast is listed here, so that a name that does not exist is found at the start, and not when its store is opened.
 */
import { type FailpointRegistry, failpoints, startFailpoints } from '../../../failpoints/index.ts'
import { fileStateSites } from './kv-file-sites.ts'
import { lmdbStateSites } from './kv-lmdb-sites.ts'
import { stateSites } from './kv-sites.ts'
import { logSites } from './log-sites.ts'
import { paxosSites } from './paxos-sites.ts'
import { raftSites } from './raft-sites.ts'
import { replicaSites } from './replica-sites.ts'
import { snapshotSites } from './snapshot-sites.ts'

let isStarted = false

/** `given`, or the registry of the process. */
export function failpointsOr(given: FailpointRegistry | undefined): FailpointRegistry {
  if (given !== undefined) return given
  if (!isStarted) {
    isStarted = true
    startFailpoints([
      ...logSites,
      ...raftSites,
      ...snapshotSites,
      ...paxosSites,
      ...stateSites,
      ...fileStateSites,
      ...lmdbStateSites,
      ...replicaSites,
    ])
  }
  return failpoints
}
