/**
 * What the crash tests and the cluster need besides the public API. Any release may change it.
 * @module holdfast/internal
 */
export {
  type BuiltInSite,
  createRandom,
  describeSite,
  failpointEffects,
  SeededRandom,
} from '../../failpoints/index.ts'
export {
  compareBytes,
  createTransientCborCodec,
  decodeFrame,
  decodeFrameInPlace,
  encodeFrame,
  encodeFrameInPlace,
  formatFrameError,
  frameOverheadBytes,
  privateSlab,
  readU32,
  readU64,
  Slab,
  writeU32,
  writeU64,
} from '../base/codec/index.ts'
export {
  bestEffort,
  DirectReads,
  findJournalKind,
  flushDirectorySync,
  GrowingFile,
  lockFileName,
  makeDirectoryDurable,
  Path,
  readFileSync,
  readLockFile,
  removeTree,
  tryLockIfSupported,
} from '../base/files/index.ts'
export {
  causesOf,
  checkBytes,
  checkDirectory,
  checkFunction,
  checkIndex,
  checkObject,
  checkOptions,
  checkPositive,
  checkStoreOptions,
  checkSynchronous,
  classifyWriteFailure,
  copyBytes,
  findStorageFailure,
  formatValue,
  hitNeverInDoubt,
  invalidArgument,
  isThenable,
  messageOf,
  nextTurn,
  notify,
  type Protocol,
  reasonOf,
  resolveFailpoints,
  resolveProtocol,
  SourceReader,
  silentObserver,
} from '../base/index.ts'
export {
  assertMachineUnused,
  claimMachine,
  markMachineUsed,
  minRevisionJump,
  restoreMachine,
} from '../state/index.ts'
export { findLimitViolation } from '../state/kv/commands/apply.ts'
export { watchStore } from '../state/kv/key-value-store.ts'
export {
  type KeyValueEntry,
  toKeyValueEntry,
  type WatchEvent,
  type WatchOptions,
} from '../state/kv/store/watchers.ts'
export type { ReadValue } from '../state/kv/types.ts'
export { findJournal } from '../storage/journal/index.ts'
export { journalLogSites, recordKind, writeReserved } from '../storage/log/index.ts'
export { encodeStopSign } from '../storage/paxos/index.ts'
export { assertMayBeCommitted } from '../storage/raft/raft-log.ts'
export {
  canReplay,
  createSnapshotId,
  createSnapshotWriter,
  decodeSnapshotMetadata,
  describeTermlessLog,
  encodeSnapshotMetadata,
  parseSnapshotId,
  planRecovery,
  planVerifiedRecovery,
  type SnapshotWriter,
} from '../storage/snapshots/index.ts'
