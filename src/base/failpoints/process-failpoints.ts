/**
 * The default failpoint registry, armed by the FAILPOINTS environment variable. All of Holdfast's sites are
 * declared together so that a misspelled name is detected as soon as the first store opens.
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

/** Returns `registry` if defined, and otherwise the process-wide registry, initializing it on first use. */
export function resolveFailpoints(registry: FailpointRegistry | undefined): FailpointRegistry {
  if (registry !== undefined) return registry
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
