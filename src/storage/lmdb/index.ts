/**
 * An LMDB wrapper for consensus data. It enforces a single owner and durable commits, and guards against the
 * conditions under which LMDB crashes the process.
 */

export { LmdbDatabase, type LmdbEntry, type LmdbKeyRange } from './database.ts'
export type { StagedChanges } from './environment.ts'
export {
  LmdbEnvironment,
  type LmdbEnvironmentOptions,
  type LmdbWrite,
  type Transaction,
  type TransactionSites,
} from './environment.ts'
export { toCorruptionError } from './lmdb-errors.ts'
export { bytesToFree, bytesToInsert, bytesToWrite, NoSpaceError, type SpaceEstimate } from './preallocator.ts'
export type { EnvironmentStats } from './stats.ts'
export { LmdbView } from './view.ts'
