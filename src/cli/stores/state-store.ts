/** Adapts a file or LMDB state machine to the {@link Store} interface. */

import type { Path } from '../../base/files/index.ts'
import { CorruptionError, LogNotFoundError } from '../../base/index.ts'
import type { StateOnDisk } from '../../state/kv/index.ts'
import { openFileState, openLmdbState, salvageFileState } from '../../state/kv/index.ts'
import { type IntegrityError, isIntegrityError, type Store } from './store.ts'

export async function openStateInFiles(directory: Path): Promise<Store> {
  try {
    return toStore(await openFileState(directory), 'state machine on files')
  } catch (error) {
    if (!isIntegrityError(error)) throw error
    const state = await salvageFileState(directory)
    const extent = new CorruptionError(
      { log: directory.absolute },
      `changes after index ${state.applied.index} are lost, unless the log still has them`,
    )
    return { ...toStore(state, 'state machine on files'), openErrors: [error, extent] }
  }
}

/** Opens the LMDB state in a generation directory, such as `gen-00000001`. */
export async function openStateInLmdb(directory: string): Promise<Store> {
  try {
    return toStore(openLmdbState(directory), 'state machine on LMDB')
  } catch (cause) {
    if (!(cause instanceof LogNotFoundError)) throw cause
    throw new CorruptionError({ log: directory }, 'the data of this generation is missing', { cause })
  }
}

function toStore(state: StateOnDisk, kind: string): Store {
  const { applied, counts, storeId } = state
  return {
    kind,
    unit: 'keys',
    applied: { ...applied, storeId },
    logIds: [storeId],
    workUnits: counts.keys,
    openErrors: state.openErrors ?? [],
    discardedTail: state.discardedTail,
    summary: () => ({
      applied: { index: applied.index, term: applied.term },
      checksum: applied.rollingChecksum.toString(16).padStart(8, '0'),
      ...(applied.time > 0 && { clock: new Date(applied.time).toISOString() }),
      revision: applied.revision,
      storeId: storeId || undefined,
      keys: counts.keys,
      expiringKeys: counts.expiringKeys,
      bytes: counts.bytes,
    }),
    *items(progress) {
      for (const row of state.rows()) {
        progress.advance(1)
        if (row instanceof Error) yield row as IntegrityError
        else {
          const { key, createRevision, modRevision, expireAt, value } = row
          yield { key, createRevision, modRevision, ...(expireAt !== undefined && { expireAt }), data: value }
        }
      }
    },
    close: () => state.close(),
  }
}
