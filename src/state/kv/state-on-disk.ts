/**
 * Read-only access to a key-value store's files, for inspection tools. Works while the store is running and
 * needs no write access to its directory.
 */

import type { Path } from '../../base/files/index.ts'
import type { DiscardedTail } from '../../base/index.ts'
import { CorruptionError } from '../../base/index.ts'
import { findJournal, readConsistentView, segmentName } from '../../storage/journal/index.ts'
import { LmdbView, toCorruptionError } from '../../storage/lmdb/index.ts'
import type { AppliedState, Row, StoredCounts } from './commands/values.ts'
import { keyAfter } from './commands/values.ts'
import { CheckpointFiles, checkpointName } from './file-state/checkpoint-files.ts'
import type { MemoryState } from './file-state/memory-state.ts'
import { recoverCorruptState } from './file-state/recover-corrupt-state.ts'
import { latestRecoveryPoint, recoverState } from './file-state/recover-state.ts'
import { stateDatabaseNames } from './lmdb-state/records.ts'
import { LmdbTables } from './lmdb-state/tables.ts'

export interface StateOnDisk {
  readonly applied: AppliedState
  readonly counts: StoredCounts
  readonly storeId: string
  readonly discardedTail?: DiscardedTail | undefined
  /** Corruption that prevents a start, although rows can still be read. */
  readonly openErrors?: readonly CorruptionError[]
  /** Yields rows in key order. An unreadable row is yielded as its error. */
  rows(): Iterable<Row | CorruptionError>
  close(): void
}

/**
 * Loads the `FileStateMachine` state in `directory` into memory.
 *
 * @throws {CorruptionError} If a file is missing or corrupt.
 * @throws {FormatVersionError} If a file has an unsupported format version.
 */
export async function openFileState(directory: Path): Promise<StateOnDisk> {
  const log = directory.absolute
  const { journal, pins } = readConsistentView(directory, (pins) => {
    const journal = findJournal(directory, { log, kind: 'state machine' })
    const { checkpoint, from } = latestRecoveryPoint(log, journal)
    const files = checkpoint === undefined ? [] : [checkpointName(checkpoint.number)]
    for (let { sequence } = from; sequence < journal.sequence; sequence++) files.push(segmentName(sequence))
    for (const file of files)
      if (!pins.pin(file)) throw new CorruptionError({ log, file }, `${file} is missing`)
    return { journal, pins }
  })
  try {
    const { state, recoveryPoint } = await recoverState(createRecoveryContext(pins.directory), journal)
    return { ...wrapFileState(state, recoveryPoint.storeId), discardedTail: journal.discardedTail }
  } finally {
    pins.release()
  }
}

/** Opens the newest state that can be salvaged from a corrupt `FileStateMachine` directory. */
export async function salvageFileState(directory: Path): Promise<StateOnDisk> {
  const { state, recoveryPoint } = await recoverCorruptState(createRecoveryContext(directory))
  return wrapFileState(state, recoveryPoint.storeId)
}

/**
 * Opens a temporary copy of the LMDB environment in `directory`, which holds one generation of an
 * `LmdbStateMachine`.
 *
 * @throws {CorruptionError} If the environment is corrupt.
 * @throws {FormatVersionError} If it has an unsupported format version.
 * @throws {WriteFailedError} If there is not enough free space for the copy.
 */
export function openLmdbState(directory: string): StateOnDisk {
  const view = LmdbView.open(directory)
  const log = view.directory
  try {
    const tables = new LmdbTables(
      log,
      stateDatabaseNames.flatMap((name) => view.findDatabase(name) ?? []),
    )
    return {
      storeId: tables.storeId(),
      ...tables.applied(),
      openErrors: view.openErrors,
      rows: () => tables.scanRows(),
      close: () => view.close(),
    }
  } catch (error) {
    view.close()
    throw toCorruptionError(log, error)
  }
}

function createRecoveryContext(directory: Path) {
  const log = directory.absolute
  return { directory, log, checkpoints: new CheckpointFiles(directory, log, undefined) }
}

function wrapFileState(state: MemoryState, storeId: string): StateOnDisk {
  return {
    applied: state.applied,
    counts: state.counts,
    storeId,
    rows: () => readRows(state),
    close: () => state.release(),
  }
}

function* readRows(state: MemoryState): Iterable<Row> {
  for (let from: Uint8Array | undefined; ;) {
    const rows = state.rows({ from }, { rows: 1000, bytes: 4 * 1024 * 1024 })
    yield* rows
    const last = rows.at(-1)
    if (last === undefined) return
    from = keyAfter(last.key)
  }
}
