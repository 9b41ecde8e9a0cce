/**
 * The file system interface, and durable file operations built on it.
 *
 * System errors pass through unchanged, because only the caller knows which store they concern.
 */
export {
  claimBlocks,
  durablePaths,
  flushFilesSync,
  flushParentsSync,
  isInaccessible,
  parentsToFlush,
} from './copied-files.ts'
export { DirectReads } from './direct-reads.ts'
export * from './file-system.ts'
export { flushDirectory, flushDirectorySync, flushFile, flushFileSync, publishFile } from './flush.ts'
export { assertSpace, freeBytesReader, knownFreeBytes } from './free-space.ts'
export { GrowingFile } from './growing-file.ts'
export { guardDirectory } from './guard-directory.ts'
export {
  hasStoreId,
  type LockContent,
  lockFileName,
  readLockFile,
  unfinishedRestoreName,
} from './lock-file.ts'
export { makeDirectoryDurable } from './make-directory-durable.ts'
export { privateFileMode } from './modes.ts'
export { isDsyncDurable, nodeFileSystem } from './node-file-system.ts'
export { numberedName, parseNumberedNames } from './numbered-name.ts'
export { findOwner, OwnerLock, openAsWriter, thisProcess } from './owner-lock.ts'
export { Path } from './path.ts'
export { openPinned, PinLostError, PinnedFiles, tryLockIfSupported } from './pins.ts'
export { maxAddressSpace } from './process-limits.ts'
export * from './read-write.ts'
export { removeFile, removeTree, unlinkFile } from './remove-file.ts'
export * from './store-kind.ts'
