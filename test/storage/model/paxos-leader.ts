/**
 * The leader in `paxos-follower.model.slow.ts`, and its oracle. It runs one fixed log through a machine on a
 * disk of its own, and records the state and a snapshot after every entry.
 *
 * ```text
 *   upTo     1 ......... 8   9 ........ 16   17 ....... 24
 *   ballot   1               3               4
 * ```
 */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { type Ballot, type PaxosLeaderSnapshot, PaxosStorage } from '../../../src/api/paxos.ts'
import type { Position } from '../../../src/api/state-machine.ts'
import { createSubject, lastIndex, type MachineKind, type Subject } from './leader.ts'

export interface Entry {
  readonly key: number
  readonly value: string
  readonly time: number
}

/** The `index` of a position is the number of applied entries. */
export const origin: Position = { index: 0, term: 0, time: 0, revision: 0, version: 1 }

export const ballotOf = (n: number): Ballot => ({ configId: 1, n, priority: 0, pid: n })

/** Applies the entries that follow `from`, and returns the position after them. */
export async function applyEntries(
  { machine }: Subject,
  from: Position,
  entries: readonly Entry[],
): Promise<Position> {
  let at = from
  const commands = entries.map(({ key, value, time }) => {
    at = { ...at, index: at.index + 1, time: Math.max(at.time, time), revision: at.revision + 1 }
    return { ...at, command: { kind: 'put', key: Uint8Array.of(key), value: Buffer.from(value) } as const }
  })
  await machine.applyBatch(commands, at)
  return at
}

/** A machine needs its position to restore a snapshot, so that travels in the snapshot's `control`. */
export const encodePosition = (position: Position): Uint8Array => Buffer.from(JSON.stringify(position))

export const decodePosition = (control: Uint8Array | undefined): Position =>
  JSON.parse(new TextDecoder().decode(control))

/** What the leader had when it had applied a number of entries. */
interface Milestone {
  /** The last of those entries. */
  readonly entry: Entry
  readonly position: Position
  readonly state: unknown
  readonly members: Uint8Array
  /** Its `ballot` is the one in which that entry was decided. */
  readonly snapshot: PaxosLeaderSnapshot
  readonly data: Uint8Array
}

export class PaxosLeader {
  readonly #milestones: Milestone[] = []

  static async run(kind: MachineKind): Promise<PaxosLeader> {
    const leader = new PaxosLeader()
    using storage = PaxosStorage.open<Entry>('/leader', { fileSystem: new SimulatedDisk(), create: true })
    const subject = createSubject(kind, storage)
    const { machine, read } = subject
    await machine.disk?.open({ storeId: storage.logStore.id })
    let position = origin
    for (let upTo = 1; upTo <= lastIndex; upTo++) {
      const ballot = ballotOf(upTo <= 8 ? 1 : upTo <= 16 ? 3 : 4)
      const members = new TextEncoder().encode(`members after ${upTo}`)
      // The clock sometimes goes back, so the replicated time depends on the earlier entries.
      const entry = { key: upTo % 5, value: `${upTo}`, time: 1000 * (upTo % 4 === 1 ? upTo - 1 : upTo + 2) }
      storage.appendEntry(entry)
      storage.setDecidedIdx(upTo)
      position = await applyEntries(subject, position, [entry])
      const image = await machine.snapshot(position)
      const meta = { upTo, membership: members, control: encodePosition(position) }
      const info = await storage.compact(meta, image.data, { isPinned: true })
      await image.release?.()
      assert(info !== undefined)
      const data = await buffer(storage.snapshots.open(info.id))
      leader.#milestones.push({
        entry,
        position,
        state: read(),
        members,
        snapshot: { ...info, ballot },
        data,
      })
    }
    await machine.disk?.close()
    return leader
  }

  at(upTo: number): Milestone {
    return this.#milestones[upTo - 1] ?? assert.fail(`the leader has no ${upTo} entries`)
  }

  /** Returns the entries in `[from, to)`. */
  entries(from: number, to: number): Entry[] {
    return this.#milestones.slice(from, to).map(({ entry }) => entry)
  }
}
