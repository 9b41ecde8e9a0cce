/** `holdfast/lmdb`: logs that share an LMDB environment with the application's own data. */

export { type LmdbLogInOptions, type LmdbLogOptions, openLmdbLog, openLmdbLogIn } from './lmdb-log.ts'
export {
  listLmdbDatabases,
  openLmdbLogView,
} from './lmdb-log-view.ts'
