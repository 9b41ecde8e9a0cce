/** The planted bugs of `src/storage/lmdb` and `src/storage/log/lmdb`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'

const lmdbLog = ['lmdb-log', 'read their staged commits'] as const
const lmdbRecords = 'src/storage/lmdb/log-records.ts'
const lmdbCollector = 'src/storage/lmdb/collector.ts'

export const lmdbBugs: ModelBugs = {
  'LMDB flush commits nothing': [
    lmdbLog,
    'src/storage/log/lmdb/lmdb-backend.ts',
    'this.#staged !== staged',
    'true',
  ],
  'LMDB keeps truncated entries staged': [
    lmdbLog,
    'src/storage/log/lmdb/batch.ts',
    'truncateFrom < this.bounds.end',
    'false',
  ],
  'LMDB shows stale entries in a hole': [
    lmdbLog,
    'src/storage/log/lmdb/lmdb-backend.ts',
    'batch.keptEnd))',
    '[...batch.entries.keys()][0] ?? end))',
  ],
  'LMDB forgets its stale entries': [
    lmdbLog,
    lmdbRecords,
    'staleEnd: readU64(bytes, 32)',
    'staleEnd: readU64(bytes, 16)',
  ],
  'LMDB keeps the later chunks of a shorter value': [
    lmdbLog,
    'src/storage/log/lmdb/lmdb-backend.ts',
    'removeLaterChunks(database, key)',
    '',
  ],
  'LMDB collects the first live entry': [
    lmdbLog,
    lmdbCollector,
    '(0, bounds.first)',
    '(0, bounds.first + 1)',
  ],
  'LMDB collects stale entries after they are replaced': [
    lmdbLog,
    'src/storage/lmdb/environment.ts',
    'collection?.write()\n        work?.()',
    'work?.()\n        collection?.write()',
  ],
  'LMDB forgets its garbage in a restart': [lmdbLog, lmdbCollector, 'record.hasGarbage', 'false'],
  'half of a staged commit stays in the LMDB batch': [
    ['allocations', 'an LMDB log survives'],
    'src/storage/log/lmdb/lmdb-backend.ts',
    '          throw environment.poison(transaction, cause)',
    'throw cause',
  ],
}
