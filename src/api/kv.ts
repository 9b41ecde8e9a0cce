/**
 * Key-value state machines: {@link FileStateMachine} and {@link LmdbStateMachine}.
 * @module holdfast/kv
 */
export {
  type ApplyResult,
  type BatchCommand,
  type Command,
  FileStateMachine,
  type FileStateMachineOptions,
  type KeyValueEntry,
  type KeyValueStore,
  LmdbStateMachine,
  type ReadValue,
  type ScanOptions,
  type StateDigest,
  type StateMachineOptions,
  type StatePosition,
  type StateView,
  type WatchEvent,
  type WatchOptions,
} from '../kv/index.ts'
