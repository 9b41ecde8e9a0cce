/** A state machine's state as it is on disk, for tools: beside its running owner, as any user, on a read-only disk. */

import type { DiscardedTail } from '../base/index.ts'
import { CorruptionError, type FormatVersionError } from '../base/index.ts'
import type { Path } from '../files/index.ts'
import { findJournal, readBesideOwner, segmentName } from '../journal/index.ts'
import { LmdbView } from '../lmdb/index.ts'
import type { RowLimit, StateBackend } from './backend.ts'
import { keyAfter } from './canonical/encode-state.ts'
import type { Row, StateFormat, StateHead, StoredCounts } from './core/values.ts'
import { CheckpointFiles, checkpointName } from './files/checkpoint-files.ts'
import { recoverDamagedState } from './files/damaged-state.ts'
import { FilesBackend } from './files/files-backend.ts'
import type { MapState } from './files/map-state.ts'
import { newestBaseline, recoverState } from './files/recover-state.ts'
import { LmdbStateDisk } from './lmdb/lmdb-state-disk.ts'
import { databaseNames } from './lmdb/records.ts'
import { LmdbTables } from './lmdb/tables.ts'

export interface StateOnDisk {
  readonly head: StateHead
  readonly counts: StoredCounts
  readonly format: StateFormat
  readonly discardedTail?: DiscardedTail | undefined
  /** In the order of their keys. In the place of one that cannot be read is why. */
  rows(): Iterable<Row | CorruptionError | FormatVersionError>
  /** A place for a copy of it, of the same kind. */
  createIn(directory: Path): Pick<StateBackend, 'recover' | 'build' | 'close'>
  close(): void
}

const log = 'state'

/**
 * The state on files in `directory`. What is read of it stays in memory.
 * @throws {CorruptionError} @throws {FormatVersionError}
 */
export async function openFileState(directory: Path): Promise<StateOnDisk> {
  const { journal, pins } = readBesideOwner(directory, (pins) => {
    const journal = findJournal(directory, { log, kind: 'state machine' })
    const { checkpoint, from } = newestBaseline(journal)
    const files = checkpoint === undefined ? [] : [checkpointName(checkpoint.number)]
    for (let { sequence } = from; sequence < journal.sequence; sequence++) files.push(segmentName(sequence))
    for (const file of files)
      if (!pins.pin(file)) throw new CorruptionError({ log, file }, `${file} is missing`)
    return { journal, pins }
  })
  try {
    const { state, baseline } = await recoverState(placeIn(pins.directory), journal)
    const close = (): void => {
      state.release()
      pins.release()
    }
    return { ...onFiles(state, baseline.format), discardedTail: journal.discardedTail, close }
  } catch (error) {
    pins.release()
    throw error
  }
}

/** As {@link openFileState}, of damaged files: the newest state that can still be had. */
export async function openDamagedFileState(directory: Path): Promise<StateOnDisk> {
  const { state, baseline } = await recoverDamagedState(placeIn(directory))
  return onFiles(state, baseline.format)
}

/**
 * The state in the LMDB environment in `directory`: one generation of a state machine. It is copied aside.
 * @throws {CorruptionError} @throws {FormatVersionError} @throws {WriteFailedError} there is no room for a copy
 */
export function openLmdbState(directory: string): StateOnDisk {
  const view = LmdbView.open(directory)
  try {
    const tables = new LmdbTables(
      log,
      databaseNames.flatMap((name) => view.openDatabase(name) ?? []),
    )
    return {
      ...tables.head(),
      format: tables.format(),
      rows: () => tables.everyRow(),
      createIn: (to) =>
        new LmdbStateDisk({
          name: log,
          directory: to.absolute,
          failpoints: undefined,
          allowUnlocked: false,
          create: true,
        }),
      close: () => view.close(),
    }
  } catch (error) {
    view.close()
    throw error
  }
}

function placeIn(directory: Path) {
  return { directory, log, checkpoints: new CheckpointFiles(directory, log, undefined) }
}

function onFiles(state: MapState, format: StateFormat): StateOnDisk {
  return {
    head: state.head,
    counts: state.counts,
    format,
    rows: () => rowsOf(state),
    createIn: (to) => new FilesBackend(to.absolute, { fileSystem: to.fileSystem, create: true }),
    close: () => state.release(),
  }
}

/** Ends at the first that cannot be read. */
function* rowsOf(state: MapState): Iterable<Row | CorruptionError> {
  let from: Uint8Array | undefined
  let limit: RowLimit = { rows: 1000, bytes: 4 * 1024 * 1024 }
  for (;;) {
    try {
      const rows = state.rows({ from }, limit)
      yield* rows
      const last = rows.at(-1)
      if (last === undefined) return
      from = keyAfter(last.key)
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error
      if (limit.rows === 1) {
        yield error
        return
      }
      // Some of them can be.
      limit = { ...limit, rows: 1 }
    }
  }
}
