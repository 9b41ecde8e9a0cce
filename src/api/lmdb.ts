/**
 * Logs in LMDB, which can share an environment with your own data. Start with {@link openLmdbLog}.
 * @module holdfast/lmdb
 */
export {
  type EnvironmentStats,
  type LmdbDatabase,
  LmdbEnvironment,
  type LmdbEnvironmentOptions,
  type LmdbKeyRange,
} from '../storage/lmdb/index.ts'
export {
  type LmdbLogInOptions,
  type LmdbLogOptions,
  listLmdbLogs,
  openLmdbLog,
  openLmdbLogIn,
  removeLmdbLog,
} from '../storage/log/lmdb/index.ts'
