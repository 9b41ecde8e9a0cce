/** The default failpoint registry, and the sites of Raft and Paxos storage. */
import { type FailpointRegistry, failpoints, type raftOperations } from '../../failpoints/index.ts'

/**
 * Returns `registry` if defined, and otherwise the process-wide registry.
 *
 * @throws {FailpointUsageError} If FAILPOINTS is invalid, so that the open fails and not a later write.
 */
export function resolveFailpoints(registry: FailpointRegistry | undefined): FailpointRegistry {
  const resolved = registry ?? failpoints
  resolved.readEnvironment()
  return resolved
}

/**
 * Failpoint sites common to Raft and Paxos storage: one per write operation, one for all deferred writes, and
 * one for all reads.
 */
export interface EngineSites {
  /** Returns the name of the site that precedes `operation`. */
  readonly siteFor: (operation: string) => string
  readonly deferredWrite: string
  readonly read: string
}

function createEngineSites(prefix: 'raft' | 'paxos'): EngineSites {
  const siteFor = (operation: string): string => `${prefix}.${operation}`
  return { siteFor, deferredWrite: siteFor('deferred_write'), read: siteFor('read') }
}

/** The name of a write to Raft storage. */
export type RaftOperation = (typeof raftOperations)[number]

export const raftEngineSites: EngineSites = createEngineSites('raft')

export const paxosEngineSites: EngineSites = createEngineSites('paxos')
