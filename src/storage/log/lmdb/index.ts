/** `holdfast/lmdb`: logs that share an LMDB environment with the application's own data. */

export {
  findLogs,
  type LmdbLogInOptions,
  type LmdbLogOptions,
  listLmdbLogs,
  openLmdbLog,
  openLmdbLogIn,
  removeLmdbLog,
} from './lmdb-log.ts'
export { openLmdbLogView } from './lmdb-log-view.ts'
