/**
 * `holdfast/lmdb`: logs that share an LMDB environment with the application's own data.
 * @module holdfast/lmdb
 */

export * from '../../lmdb/index.ts'
export { type LmdbLogInOptions, type LmdbLogOptions, openLmdbLog, openLmdbLogIn } from './lmdb-log.ts'
export {
  type LmdbLogView,
  type LmdbLogViewOptions,
  listLmdbDatabases,
  listLmdbLogs,
  openLmdbLogView,
} from './lmdb-log-view.ts'
