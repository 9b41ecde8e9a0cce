/**
 * Failpoint sites common to Raft and Paxos storage: one per write operation, one for all deferred writes, and
 * one for all reads.
 */
import type { FailpointSite } from '../../../failpoints/index.ts'

export interface EngineSites {
  readonly all: readonly FailpointSite[]
  /** Returns the name of the site that precedes `operation`. */
  readonly siteFor: (operation: string) => string
  readonly deferredWrite: string
  readonly read: string
}

interface EngineSiteOptions {
  /** The first component of every site name, without the dot. */
  readonly prefix: string
  /** The write operations, named as in metrics. */
  readonly operations: readonly string[]
  /** The description of the read site. */
  readonly readDescription: string
}

export function createEngineSites({ prefix, operations, readDescription }: EngineSiteOptions): EngineSites {
  const siteFor = (operation: string): string => `${prefix}.${operation}`
  const deferredWrite = siteFor('deferred_write')
  const read = siteFor('read')
  const all: readonly FailpointSite[] = [
    ...operations.map((operation) => ({
      name: siteFor(operation),
      description: `At the start of ${operation}, before it writes to the log.`,
      onReturn: 'the write fails with a disk error and has no effect',
    })),
    {
      name: deferredWrite,
      description: 'Before any deferred write is passed to the log.',
      onReturn: 'the write is dropped and the caller gets an error, which models a lost unsynced write',
    },
    { name: read, description: readDescription, onReturn: 'the data is reported as corrupt' },
  ]
  return { all, siteFor, deferredWrite, read }
}
