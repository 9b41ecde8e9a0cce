/**
 * The leader in `follower.model.slow.ts`, and its oracle. It runs one fixed log through an `Applier` on a disk of
 * its own, and records the state and a snapshot after every entry.
 *
 * ```text
 *   upTo         1 ......... 8   9 ........ 16   17 ....... 24
 *   decided in   1               3               4
 * ```
 */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { Acceptor, type Ballot, type PaxosLeaderSnapshot } from '../../../src/api/paxos.ts'
import { Applier, type Position } from '../../../src/api/state-machine.ts'
import { createSubject, lastIndex, type MachineKind } from '../model/leader.ts'

export const ballotOf = (n: number): Ballot => ({ configId: 0, n, priority: 0, pid: n })

/** What the leader had when it had applied a number of entries. */
interface Milestone {
  /** The last of those entries. */
  readonly entry: Uint8Array
  readonly position: Position
  readonly state: unknown
  /** Its `ballot` is the one in which that entry was decided. */
  readonly snapshot: PaxosLeaderSnapshot
  readonly data: Uint8Array
}

export class Leader {
  readonly #milestones: Milestone[] = []

  static async run(kind: MachineKind): Promise<Leader> {
    const leader = new Leader()
    const acceptor = Acceptor.open('/leader', { fileSystem: new SimulatedDisk(), create: true })
    const { machine, read } = createSubject(kind, acceptor as never)
    await using applier = (await Applier.open(acceptor, machine)).applier
    for (let upTo = 1; upTo <= lastIndex; upTo++) {
      const ballot = ballotOf(upTo <= 8 ? 1 : upTo <= 16 ? 3 : 4)
      const command = { kind: 'put', key: Uint8Array.of(upTo % 5), value: Buffer.from(`${upTo}`) } as const
      // The clock sometimes goes back, so the replicated time depends on the earlier entries.
      const { data } = applier.encode(command, { time: 1000 * (upTo % 4 === 1 ? upTo - 1 : upTo + 2) })
      const entry = new Uint8Array(upTo % 8 === 1 ? [] : data)
      const range = { from: upTo - 1, entries: [entry], end: upTo, decided: upTo }
      await acceptor.accept({ kind: 'entries', ballot, round: ballot, ...range })
      await applier.apply()
      await applier.compact()
      const snapshot = acceptor.newestSnapshot()
      assert(snapshot?.upTo === upTo)
      leader.#milestones.push({
        entry,
        position: applier.applied,
        state: read(),
        snapshot,
        data: await buffer(acceptor.snapshots.open(snapshot.id)),
      })
    }
    return leader
  }

  at(upTo: number): Milestone {
    return this.#milestones[upTo - 1] ?? assert.fail(`the leader has no ${upTo} entries`)
  }

  /** Returns the `n` of the ballot that has decided the first `upTo` entries. */
  roundOf(upTo: number): number {
    return upTo === 0 ? 0 : this.at(upTo).snapshot.ballot.n
  }

  /** Returns the entries in `[from, to)`. */
  entries(from: number, to: number): Uint8Array[] {
    return this.#milestones.slice(from, to).map(({ entry }) => entry)
  }
}
