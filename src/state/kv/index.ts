/** Key-value state machines with TTLs, on files or LMDB. See `docs/state-machines.md`. */

export type { BackendRecovery } from './backend.ts'
export { findLimitViolation } from './commands/apply.ts'
export type { BatchCommand } from './commands/check-batch.ts'
export { type Command, decodeCommand, encodeCommand } from './commands/command.ts'
export { type ResultCode, resultCodes } from './commands/effects.ts'
export { maxKeyBytes, maxTtlMs } from './commands/limits.ts'
export type { ApplyResult } from './commands/plan-batch.ts'
export type { AppliedState, StatePosition } from './commands/values.ts'
export * from './errors.ts'
export { FileStateMachine, type FileStateMachineOptions } from './file-state/file-state-machine.ts'
export type { KeyValueStore } from './key-value-store.ts'
export { generationName, holdsLmdbState, listGenerations, readCurrent } from './lmdb-state/current-file.ts'
export { LmdbStateMachine } from './lmdb-state/lmdb-state-machine.ts'
export { openFileState, openLmdbState, type StateOnDisk, salvageFileState } from './state-on-disk.ts'
export type { StateMachineOptions } from './store/options.ts'
export {
  type KeyValueEntry,
  toKeyValueEntry,
  type WatchEvent,
  type WatchOptions,
} from './store/watchers.ts'
export type * from './types.ts'
