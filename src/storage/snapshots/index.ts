/** Snapshot storage with atomic publication and checksummed reads. See `docs/applying.md`. */
export { checkAttachedMachine, lateAttachmentError, membershipOf } from './attached-machine.ts'
export { listSnapshotNames, stripStateSuffix } from './directory-names.ts'
export {
  canReplay,
  describeTermlessLog,
  type LogTermView,
  planRecovery,
  planVerifiedRecovery,
  type RecoveryLog,
  reportRecoveryFailure,
} from './recovery.ts'
export {
  type CompactOptions,
  type Installation,
  type InstallSnapshotOptions,
  SnapshotCalls,
} from './snapshot-calls.ts'
export { foreignSnapshotError } from './snapshot-errors.ts'
export { createSnapshotId, parseSnapshotId } from './snapshot-id.ts'
export {
  checkSha256,
  copyMeta,
  type SnapshotInfo,
  type SnapshotMeta,
  type UnusableSnapshot,
} from './snapshot-info.ts'
export { decodeSnapshotMetadata, encodeSnapshotMetadata } from './snapshot-metadata.ts'
export type { SnapshotReader } from './snapshot-reader.ts'
export {
  createSnapshotWriter,
  type LatestSnapshot,
  MemorySnapshotStore,
  type ReadSnapshotOptions,
  readSignalOf,
  SnapshotStore,
  type SnapshotStoreOptions,
  type WriteSnapshotOptions,
} from './snapshot-store.ts'
export type { SnapshotWriter } from './snapshot-writer.ts'
