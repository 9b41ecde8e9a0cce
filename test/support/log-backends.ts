/** Opens a new log on each of the three backends. */
import type { FailpointRegistry } from '../../failpoints/index.ts'
import { SimulatedDisk } from '../../src/api/disk.ts'
import { type LogStore, openLog, openSharedLog, SharedJournal } from '../../src/api/holdfast.ts'
import { openLmdbLog } from '../../src/api/lmdb.ts'
import { fastDirectory } from './temporary-directory.ts'

/** Dispose of `owner` to close the log. */
export const logBackends: Record<
  string,
  (failpoints?: FailpointRegistry) => { log: LogStore; owner: Disposable }
> = {
  'a journal'(failpoints) {
    const log = openLog('/log', { fileSystem: new SimulatedDisk(), create: true, failpoints })
    return { log, owner: log }
  },
  'a shared journal'(failpoints) {
    const journal = SharedJournal.open('/log', { fileSystem: new SimulatedDisk(), create: true, failpoints })
    return { log: openSharedLog(journal, 'a', { create: true }), owner: journal }
  },
  LMDB(failpoints) {
    const log = openLmdbLog(fastDirectory(), { create: true, failpoints })
    return { log, owner: log }
  },
}
