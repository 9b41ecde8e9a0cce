/** The state of a state machine, on files or on LMDB. */
import { CorruptionError } from '../../base/index.ts'
import type { Path } from '../../files/index.ts'
import type { Row } from '../../kv/core/values.ts'
import type { StateOnDisk } from '../../kv/state-on-disk.ts'
import { type Defect, isDefect, type Store } from './store.ts'

const rowsPerStep = 1000

export async function openStateInFiles(directory: Path): Promise<Store> {
  const { openDamagedFileState, openFileState } = await import('../../kv/state-on-disk.ts')
  try {
    return storeOf(await openFileState(directory), 'state machine on files')
  } catch (error) {
    if (!isDefect(error)) throw error
    const state = await openDamagedFileState(directory)
    const extent = new CorruptionError(
      { log: 'state' },
      `changes after index ${state.head.applied.index} are lost, unless the log still has them`,
    )
    return { ...storeOf(state, 'state machine on files'), damage: [error, extent] }
  }
}

/** `generation`: the directory in `directory` that has the state in use. */
export async function openStateInLmdb(directory: string): Promise<Store> {
  const { openLmdbState } = await import('../../kv/state-on-disk.ts')
  return storeOf(openLmdbState(directory), 'state machine on LMDB')
}

function storeOf(state: StateOnDisk, kind: string): Store {
  const { head, counts, format } = state
  const { applied, membership } = head
  return {
    kind,
    unit: 'keys',
    applied,
    workUnits: counts.keys,
    damage: [],
    discardedTail: state.discardedTail,
    facts: () => ({
      applied: { index: applied.index, term: applied.term },
      checksum: applied.chain.toString(16).padStart(8, '0'),
      ...(applied.clock > 0 && { clock: new Date(applied.clock).toISOString() }),
      cluster: format.clusterId || undefined,
      members: membership && { index: membership.at.index, data: membership.bytes },
      ...counts,
    }),
    *items(progress) {
      for (const row of state.rows()) {
        progress.advance(1)
        if (row instanceof Error) yield row as Defect
        else {
          const { key, createIndex, modIndex, expireAt, value } = row
          yield { key, createIndex, modIndex, ...(expireAt !== undefined && { expireAt }), data: value }
        }
      }
    },
    async copyTo(to, progress) {
      // Without one key it would be another state than that of the other replicas: then there is no copy.
      for (const row of state.rows())
        if (row instanceof Error)
          return [
            row,
            new CorruptionError(
              { log: 'state' },
              'the entire state is lost, and must be rebuilt from a snapshot and the log',
            ),
          ]
      const target = state.createIn(to)
      await target.recover(format)
      try {
        const builder = await target.build()
        let rows = []
        for (const row of state.rows()) {
          if (rows.push(row as Row) < rowsPerStep) continue
          await builder.add(rows)
          progress.advance(rows.length)
          rows = []
        }
        await builder.add(rows)
        await builder.finish(head)
        await builder.publish()
        return []
      } finally {
        await target.close()
      }
    },
    close: () => state.close(),
  }
}
