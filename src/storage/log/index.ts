export { buildOnLog, checkAssembly, EngineLog, stateDirectoryIn } from './engine-log.ts'
export { openCorruptLog } from './journal-log/corrupt-log.ts'
export { LostEntriesError } from './journal-log/entry-index.ts'
export { type LogViewOptions, openCheckableLogView, openLogView } from './journal-log/log-view.ts'
export { type OpenLogOptions, openLog, openLogOptionNames } from './journal-log/open-log.ts'
export { journalLogSites } from './journaled/commit-writer.ts'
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
} from './log-store.ts'
export { MemoryLog, type MemoryLogOptions } from './memory-log.ts'
export { EntryPacker, maxLogValueBytes, type PackedEntries, type PackedOp } from './packed-entries.ts'
export { kindKey, recordKind, reservedPrefix, writeReserved } from './reserved-keys.ts'
export { groupsDirectoryName, outdatedJournalError } from './shared-log/group-directories.ts'
export {
  listSharedLogs,
  openGroupLog,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
  type SharedJournalOptions,
  type SharedLogOptions,
  sharedLogOptionNames,
} from './shared-log/shared-journal.ts'
export {
  isSharedLogRemoved,
  openSharedJournalView,
  type SharedJournalView,
} from './shared-log/shared-view.ts'
export { checkCodec, readCodecName, StoredCodec } from './stored-codec.ts'
export type { StoredLog, StoredLogOptions } from './stored-log.ts'
