export { journalLogSites } from './commits/commit-writer.ts'
export { buildOnLog, checkAssembly, EngineLog, stateDirectoryIn } from './engine-log.ts'
export type {
  AppendOp,
  AuditFinding,
  DeferrableOp,
  DeleteMetaOp,
  LabeledLog,
  LogEntry,
  LogOp,
  LogStats,
  LogStore,
  LogView,
  ReadLimit,
  ReplaceSuffixOp,
  SetCompactedIndexOp,
  SetMetaOp,
  TrimOp,
  WriteLabel,
} from './log-store.ts'
export { MemoryLog, type MemoryLogOptions } from './memory-log.ts'
export {
  checkCommitBytes,
  EntryPacker,
  maxLogValueBytes,
  type PackedEntries,
  type PackedOp,
} from './packed-entries.ts'
export {
  type EngineKind,
  kindKey,
  readKind,
  recordKind,
  reservedPrefix,
  writeReserved,
} from './reserved-keys.ts'
export { groupsDirectoryName, outdatedJournalError } from './shared/group-directories.ts'
export {
  listSharedLogs,
  openGroupLog,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
  type SharedJournalOptions,
  type SharedLogOptions,
  sharedLogOptionNames,
} from './shared/shared-journal.ts'
export {
  isSharedLogRemoved,
  openSharedJournalView,
  type SharedJournalView,
} from './shared/shared-view.ts'
export { openCorruptLog } from './single/corrupt-log.ts'
export { LostEntriesError } from './single/entry-index.ts'
export { type LogViewOptions, openCheckableLogView, openLogView } from './single/log-view.ts'
export { type OpenLogOptions, openLog, openLogOptionNames } from './single/open-log.ts'
export { checkCodec, readCodecName, StoredCodec } from './stored-codec.ts'
export { storedEntries } from './stored-entries.ts'
export type { StoredLog, StoredLogOptions } from './stored-log.ts'
export { UndeliveredRejection } from './undelivered-rejection.ts'
