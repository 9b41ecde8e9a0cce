/**
 * An LMDB wrapper for consensus data. It enforces a single owner and durable commits, and guards against the
 * conditions under which LMDB crashes the process.
 */

export { isDataFile } from './data-file.ts'
export { LmdbDatabase, type LmdbEntry, type LmdbKeyRange } from './database.ts'
export type { StagedChanges } from './environment.ts'
export {
  LmdbEnvironment,
  type LmdbEnvironmentOptions,
  type LmdbWrite,
  type Transaction,
  type TransactionSites,
} from './environment.ts'
export { toCorruptionError, withCorruptionErrors } from './lmdb-errors.ts'
export * from './log-records.ts'
export {
  bytesPerRange,
  bytesToFree,
  bytesToInsert,
  bytesToWrite,
  type Priority,
  type SpaceEstimate,
} from './preallocator.ts'
export type { EnvironmentStats } from './stats.ts'
export { LmdbView } from './view.ts'
