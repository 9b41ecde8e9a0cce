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

export function createEngineSites(prefix: 'raft' | 'paxos'): EngineSites {
  const siteFor = (operation: string): string => `${prefix}.${operation}`
  return { siteFor, deferredWrite: siteFor('deferred_write'), read: siteFor('read') }
}
