/**
 * The write-ahead log, and what all entry points share: errors, observer events, codecs and the file system.
 * @module holdfast
 */
export {
  ClosedError,
  type CloseEvent,
  CompactedError,
  CorruptionError,
  type DiscardedTail,
  type FailureEvent,
  type FailureReason,
  FeatureDisabledError,
  FormatVersionError,
  HardStateRegressionError,
  HoldfastError,
  IdentityMismatchError,
  InvalidArgumentError,
  LogGapError,
  LogLockedError,
  LogNotFoundError,
  type OpenEvent,
  type OperationEvent,
  PoisonedError,
  PurgeRefusedError,
  ReadFailedError,
  ReplicaMismatchError,
  SnapshotError,
  type StoreObserver,
  UnavailableError,
  WriteFailedError,
} from '../base/index.ts'
export { bytesCodec, type Codec, createCborCodec } from '../codec/index.ts'
export { type FileSystem, nodeFileSystem, type OpenFile } from '../files/index.ts'
// The errors of higher layers come from their own files, so that a program that needs only a log loads no
// more.
export {
  NotServingError,
  QuotaExceededError,
} from '../kv/errors.ts'
export {
  type AuditFinding,
  type DeferrableOp,
  type LogEntry,
  type LogOp,
  type LogStats,
  type LogStore,
  type LogView,
  MemoryLog,
  type OpenLogOptions,
  openLog,
  openLogView,
} from '../log/index.ts'
export {
  MachineFailedError,
  MachineSnapshotError,
  MachineVersionError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  OverloadedError,
  ResultLostError,
} from '../replica/errors.ts'
