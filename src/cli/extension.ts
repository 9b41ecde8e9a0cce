/** What an engine can add to `inspect`, `verify` and `dump`. See `docs/extending.md`. */
import type { FileSystem } from '../base/files/index.ts'
import type { HoldfastError, LogId } from '../base/index.ts'
import type { LogView } from '../storage/log/index.ts'
import type { LogTermView, SnapshotInfo } from '../storage/snapshots/index.ts'
import type { Progress } from './progress.ts'
import type { InspectedState, Item, ReportFields } from './stores/store.ts'

/** Teaches the tools the records that an engine keeps in its stores. */
export interface ToolExtension {
  /** Returns what the engine has recorded in a log, which may be corrupt, or `undefined` if it has recorded nothing. */
  readLog(log: LogView): EngineRecords | undefined
  /** Returns the fields that describe the position of a snapshot. Default: its index and term. */
  describeSnapshot?(snapshot: SnapshotInfo): ReportFields | undefined
  /** Verifies a file, such as a backup, for `verify` and `inspect`. Default: they accept only directories. */
  verifyFile?(path: string, fileSystem: FileSystem, progress: Progress): FileCheck
}

/** The result of {@link ToolExtension.verifyFile}. */
export interface FileCheck {
  /** What the file is, such as "backup". */
  readonly kind: string
  /** The number of bytes that were read. */
  readonly bytes: number
  /** How far the file's data reaches. Use the fields of the position that `verify` prints for a log. */
  readonly position?: ReportFields | undefined
  readonly errors: readonly HoldfastError[]
}

/** An engine's records in one log. A method reports damage by throwing `CorruptionError` or `ReplicaMismatchError`. */
export interface EngineRecords {
  /** The prefix of the metadata keys that {@link summary} shows. `inspect` prints the others as bytes. */
  readonly keyPrefix?: string | undefined
  /** Whether every index within the log's bounds must have an entry. Under Raft, that is always so. */
  readonly isDense?: boolean | undefined
  /** Returns more fields for `inspect`. */
  summary?(): ReportFields
  /**
   * Returns what `dump` prints for the entry at `index`. `verify` calls it too.
   *
   * @param data The entry's bytes, which are empty for a no-op. A Paxos entry that is not a byte array is still encoded.
   */
  decodeEntry?(data: Uint8Array, index: number): Item
  /** Returns what `verify` must report although the data is intact, such as a mark that keeps the node from starting. */
  check?(): { readonly errors: readonly HoldfastError[]; readonly warnings: readonly string[] }
  /** How the engine starts from Raft or Paxos storage. Default: as `RaftStorage.recover` does. */
  readonly recovery?: EngineRecovery | undefined
}

/** The rule by which an engine starts from its log, state and snapshots. */
export interface EngineRecovery {
  /** The `storeId` with which the engine opens an on-disk state machine. */
  readonly storeId: string | undefined
  /** The lowest applied index from which an on-disk state can resume, or `undefined` if the state is in memory. */
  readonly minStateIndex: number | undefined
  /** @throws {ReplicaMismatchError} If the node cannot start. */
  assertRecovers(node: StoredNode): void
}

/** The stores of a node. Positions count entries as a state machine does, so they start at 1 under Paxos too. */
export interface StoredNode {
  readonly log: LogTermView
  /** The position of the key-value store in `state/`, if there is a readable one. */
  readonly state: InspectedState | undefined
  /** The intact snapshots, newest first. */
  readonly snapshots: readonly SnapshotInfo[]
  /** @throws {CorruptionError} If the entry is missing or corrupt. */
  readEntry(index: number): PositionedEntry
}

/** An entry at its position in a state machine's numbering. The `data` of a no-op is empty. */
export interface PositionedEntry extends LogId {
  readonly data: Uint8Array
}
