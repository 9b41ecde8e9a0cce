/**
 * Key-value state machines: {@link FileStateMachine} and {@link LmdbStateMachine}.
 * @module holdfast/kv
 */
export {
  type AppliedState,
  type ApplyResult,
  type BatchCommand,
  type Command,
  type DigestOptions,
  type ExpiryView,
  FileStateMachine,
  type FileStateMachineOptions,
  type GetMultiResult,
  type KeyValueStore,
  LmdbStateMachine,
  type MachineHome,
  maxKeyBytes,
  maxTtlMs,
  type ReadValue,
  type ResultCode,
  type ScanOptions,
  type ScanResult,
  type StateDigest,
  type StateMachineOptions,
  type StateMachineState,
  type StatePosition,
  type StateSize,
  type StateSnapshot,
} from '../state/kv/index.ts'
