/**
 * Key-value state machines with TTLs, on files or LMDB. See `docs/state-machine.md`.
 * @module holdfast/kv
 */

export { findLimitViolation } from './core/apply.ts'
export type { BatchCommand } from './core/check-batch.ts'
export { type Command, decodeCommand, encodeCommand } from './core/command.ts'
export { maxKeyBytes, maxTtlMs, maxValueBytes } from './core/limits.ts'
export type { ApplyResult } from './core/plan-batch.ts'
export { type ResultCode, resultCodes } from './core/result-codes.ts'
export { type AppliedState, initialAppliedState, type StatePosition } from './core/values.ts'
export * from './errors.ts'
export { FileStateMachine, type FileStateMachineOptions } from './files/file-state-machine.ts'
export type { KeyValueStore } from './key-value-store.ts'
export { LmdbStateMachine } from './lmdb/lmdb-state-machine.ts'
export type { StateMachineOptions } from './stored/options.ts'
export {
  type KeyValueEntry,
  toKeyValueEntry,
  type WatchEvent,
  type WatchedKeys,
  type WatchOptions,
} from './stored/watchers.ts'
export type * from './types.ts'
