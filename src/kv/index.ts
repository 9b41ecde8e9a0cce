/** Replicated key-value stores with TTLs and snapshots. See `docs/state-machine.md`. */

export { fileStateSites, lmdbStateSites, stateSites } from '../base/index.ts'
export { type ApplyEntry, type BatchLimits, defaultBatchLimits } from './core/check-batch.ts'
export { ClusterClock } from './core/cluster-clock.ts'
export {
  type Command,
  commandCodec,
  commandKinds,
  decodeCommand,
  encodeCommand,
  type TimedCommand,
} from './core/command.ts'
export { maxKeyBytes, maxTtlMs, maxValueBytes } from './core/limits.ts'
export { type ApplyResult, maxExpiredKeys } from './core/plan-batch.ts'
export { type ResultCode, resultCodes } from './core/result-codes.ts'
export {
  type AppliedMembership,
  type AppliedState,
  initialAppliedState,
  type StateFormat,
} from './core/values.ts'
export * from './errors.ts'
export { FileStateMachine, type FileStateMachineOptions } from './files/file-state-machine.ts'
export type {
  ApplyOptions,
  ApplyReport,
  CreateSnapshotRequest,
  DigestOptions,
  ExpiryView,
  GetMultiResult,
  KeyValueStore,
  ReadValue,
  RecoveryInfo,
  ScanOptions,
  ScanResult,
  StateDigest,
  StateMachineState,
  StateSize,
  StateView,
} from './key-value-store.ts'
export {
  LmdbStateMachine,
  type LmdbStateMachineOptions,
} from './lmdb/lmdb-state-machine.ts'
export * from './replica/index.ts'
export type {
  BlocksOptions,
  SnapshotBlock,
  SnapshotInstall,
  SnapshotManifest,
  SnapshotSource,
} from './snapshots/manifest.ts'
export { decodeManifest, encodeManifest } from './snapshots/manifest-codec.ts'
export type { StateMachineOptions } from './stored/options.ts'
