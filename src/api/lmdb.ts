/**
 * Logs in LMDB, which can share an environment with your own data. Start with {@link openLmdbLog}.
 * @module holdfast/lmdb
 */
export {
  type LmdbDatabase,
  LmdbEnvironment,
  type LmdbEnvironmentOptions,
  type LmdbKeyRange,
} from '../lmdb/index.ts'
export type { EnvironmentStats } from '../lmdb/stats.ts'
export {
  type LmdbLogInOptions,
  type LmdbLogOptions,
  listLmdbLogs,
  openLmdbLog,
  openLmdbLogIn,
  removeLmdbLog,
} from '../log/lmdb-log/index.ts'
