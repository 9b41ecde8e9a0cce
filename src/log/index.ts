export { maxLogValueBytes, maxMetaKeyBytes } from './check-arguments.ts'
export { assertOwnLog, EngineLog, type WriteMethod } from './engine-log.ts'
export { type CorruptLog, type LogCut, openCorruptLog } from './journal/corrupt-log.ts'
export { LostEntriesError } from './journal/entry-index.ts'
export { type LogView, type LogViewOptions, openLogView } from './journal/log-view.ts'
export { type OpenLogOptions, openLog, openLogOptionNames } from './journal/open-log.ts'
export type {
  AppendOp,
  AuditFinding,
  CompactOp,
  DeferrableOp,
  DeleteMetaOp,
  LogEntry,
  LogOp,
  LogStats,
  LogStore,
  ReadLimit,
  ReplaceSuffixOp,
  SetMetaOp,
  TrimOp,
} from './log-store.ts'
export { MemoryLog, type MemoryLogOptions } from './memory-log.ts'
export { checkCodec, readCodecName, StoredCodec } from './stored-codec.ts'
export type { StoredLogOptions } from './stored-log.ts'
