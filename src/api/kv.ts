/**
 * A replicated key-value store, and the state machines behind it. Start with {@link openKeyValue}.
 * @module holdfast/kv
 */
export {
  type ConditionOptions,
  type KeyValue,
  type KeyValueData,
  type KeyValueOptions,
  type KeyValuePage,
  type KeyValueScanOptions,
  type LockOptions,
  type LockTask,
  openKeyValue,
  type PutOptions,
} from '../cluster/index.ts'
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
