/** Failpoint sites of the log stores. */
import type { FailpointSite } from '../../../failpoints/index.ts'

export type LogSite =
  | 'log.open'
  | 'log.commit.before'
  | 'log.commit.inside'
  | 'log.commit.after'
  | 'log.segment.next'
  | 'log.segment.remove'
  | 'log.defer'
  | 'log.flush'
  | 'log.close'
  | 'log.read'

interface LogFailpointSite extends FailpointSite {
  readonly name: LogSite
}

const failsCleanly = 'the write fails with no effect; return(EIO) or return(ENOSPC) simulates that disk error'

/** The failpoints of a log store, by name. */
export const logSites: readonly LogFailpointSite[] = [
  {
    name: 'log.open',
    description: 'After the owner lock is acquired, before the log is read.',
    onReturn: 'opening fails; return(EIO) simulates that disk error',
  },
  {
    name: 'log.commit.before',
    description: 'After a commit is planned, before its transaction begins.',
    onReturn: failsCleanly,
  },
  {
    name: 'log.commit.inside',
    description: 'After all operations are added to the transaction, before it commits.',
    onReturn: failsCleanly,
  },
  {
    name: 'log.commit.after',
    description: 'After the transaction is durable, before the cached cursor is updated.',
    onReturn: 'the write is durable but reported as failed, and the store is poisoned',
  },
  {
    name: 'log.segment.next',
    description: 'Before a commit that does not fit in the current segment moves to the next one.',
    onReturn: failsCleanly,
  },
  {
    name: 'log.segment.remove',
    description: 'Before an obsolete segment file is removed or recycled.',
    onReturn: 'the file remains until the next open',
  },
  {
    name: 'log.defer',
    description: 'Before deferred operations become visible.',
    onReturn: 'the operations are dropped and the caller gets an error',
  },
  {
    name: 'log.flush',
    description: 'Before deferred operations are flushed.',
    onReturn: failsCleanly,
  },
  {
    name: 'log.close',
    description: 'Before the log is flushed and closed.',
    onReturn: 'the flush fails, deferred operations are lost, and the log is closed',
  },
  {
    name: 'log.read',
    description: 'Before an entry or a metadata value is read.',
    onReturn: 'the value is reported as corrupt',
  },
]
