/**
 * The leader in `follower.model.slow.ts`, and its oracle. It runs one fixed log through an `Applier` on a
 * disk of its own, and records the state and a snapshot at every index.
 *
 * ```text
 *   index    1 ......... 8   9 ........ 16   17 ....... 24
 *   term     1               3               4
 *   config   1, 6            11              19
 * ```
 */
import assert from 'node:assert/strict'
import { buffer, text } from 'node:stream/consumers'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { type Command, FileStateMachine } from '../../../src/api/kv.ts'
import type { PaxosStorage } from '../../../src/api/paxos.ts'
import { type RaftEntry, RaftStorage, type SnapshotInfo } from '../../../src/api/raft.ts'
import { Applier, type Position, type StateMachine } from '../../../src/api/state-machine.ts'

export const lastIndex = 24
const configIndexes = [1, 6, 11, 19]

export type MachineKind = 'in memory' | 'on disk'

export interface Subject {
  readonly machine: StateMachine<Command, unknown>
  /** Returns a value that changes if any command is skipped, doubled or reordered. */
  read(): unknown
}

export function createSubject<T>(kind: MachineKind, storage: RaftStorage | PaxosStorage<T>): Subject {
  if (kind === 'on disk') {
    const machine = new FileStateMachine(storage, { segmentBytes: 65_536 })
    return { machine, read: () => [machine.checksum(), machine.scan({ limit: lastIndex }).items] }
  }
  let history = ''
  return {
    machine: {
      applyBatch: (commands) =>
        commands.map(({ command, time, revision }) => {
          assert(command.kind === 'put')
          history += `${revision}. ${Buffer.from(command.value)} at ${time}\n`
          return undefined
        }),
      snapshot: () => ({ data: [Buffer.from(history)] }),
      async restore(data) {
        history = await text(data)
      },
    },
    read: () => history,
  }
}

/** What the leader had when it reached an index. */
interface Milestone {
  readonly entry: RaftEntry
  readonly position: Position
  readonly state: unknown
  readonly members: Uint8Array
  readonly snapshot: SnapshotInfo
  readonly data: Uint8Array
}

export class Leader {
  readonly #milestones: Milestone[] = []

  static async run(kind: MachineKind): Promise<Leader> {
    const leader = new Leader()
    const storage = RaftStorage.open('/leader', { fileSystem: new SimulatedDisk(), create: true })
    const { machine, read } = createSubject(kind, storage)
    await using applier = (await Applier.open(storage, machine)).applier
    for (let index = 1; index <= lastIndex; index++) {
      const term = index <= 8 ? 1 : index <= 16 ? 3 : 4
      const members = new TextEncoder().encode(`members of ${configIndexes.findLast((at) => at <= index)}`)
      const command = { kind: 'put', key: Uint8Array.of(index % 5), value: Buffer.from(`${index}`) } as const
      // The clock sometimes goes back, so the replicated time depends on the earlier entries.
      const { data } = applier.encode(command, { time: 1000 * (index % 4 === 1 ? index - 1 : index + 2) })
      const entry: RaftEntry = configIndexes.includes(index)
        ? { index, term, kind: 'config', data: members }
        : index % 8 === 1
          ? { index, term, kind: 'noop' }
          : { index, term, kind: 'command', data: new Uint8Array(data) }
      await storage.save({ hardState: { currentTerm: term, votedFor: 'leader' }, entries: [entry] })
      await applier.apply({ index, term })
      const snapshot = await applier.compact({ membership: { index, bytes: members } })
      assert(snapshot !== undefined)
      leader.#milestones.push({
        entry,
        position: applier.applied,
        state: read(),
        members,
        snapshot,
        data: await buffer(storage.snapshots.open(snapshot.id)),
      })
    }
    return leader
  }

  at(index: number): Milestone {
    return this.#milestones[index - 1] ?? assert.fail(`the leader has no entry ${index}`)
  }

  /** Returns the entries in `[low, high)`. */
  entries(low: number, high: number): RaftEntry[] {
    return this.#milestones.slice(low - 1, high - 1).map(({ entry }) => entry)
  }
}
