/** A node of either protocol on the example's machine. Its entry `n` adds a row, and `n` to a total. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { Acceptor, zeroBallot } from 'holdfast/paxos'
import { RaftStorage } from 'holdfast/raft'
import { Applier } from 'holdfast/state-machine'
import { type Application, SqliteMachine } from '../../../examples/own-database/sqlite-machine.ts'

const application: Application = {
  schema:
    'CREATE TABLE rows (n INTEGER, revision INTEGER, padding BLOB); CREATE TABLE total AS SELECT 0 AS sum',
  procedures: {
    add(database, { n }, { revision }) {
      database.prepare('INSERT INTO rows VALUES (?, ?, zeroblob(3000))').run(n, revision)
      database.prepare('UPDATE total SET sum = sum + ?').run(n)
    },
  },
}

const machineIn = (directory: string) => new SqliteMachine(join(directory, 'test.db'), application)
const add = (n: number) => ({ procedure: 'add', args: { n } })
const after = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at + 1)

async function openRaftNode(directory: string) {
  const storage = RaftStorage.open(directory, { create: true })
  const machine = machineIn(storage.stateDirectory)
  const { applier } = await Applier.open(storage, machine)
  return {
    machine,
    applier,
    length: () => storage.log.lastIndex,
    apply: () => applier.apply(storage.log.lastLogId),
    async extendTo(end: number) {
      const entries = after(storage.log.lastIndex, end).map(
        (index) => ({ index, term: 1, kind: 'command', data: applier.encode(add(index)).data }) as const,
      )
      await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
    },
    storage,
    async installFrom(leader: { storage: RaftStorage }) {
      const [info = assert.fail()] = leader.storage.snapshots.usable()
      assert(await storage.installSnapshot(info, leader.storage.snapshots.open(info.id)))
    },
  }
}

async function openPaxosNode(directory: string) {
  const storage = Acceptor.open(directory, { create: true })
  const machine = machineIn(storage.stateDirectory)
  const { applier } = await Applier.open(storage, machine)
  const ballot = { ...zeroBallot, n: 1 }
  return {
    machine,
    applier,
    length: () => storage.length,
    apply: () => applier.apply(),
    async extendTo(end: number) {
      const from = storage.length
      const entries = after(from, end).map((n) => applier.encode(add(n)).data)
      const message = { kind: 'entries', ballot, round: ballot, from, entries, end, decided: end } as const
      assert.equal((await storage.accept(message)).kind, 'accepted')
    },
    storage,
    async installFrom(leader: { storage: Acceptor }) {
      const info = leader.storage.newestSnapshot() ?? assert.fail()
      assert(await storage.installSnapshot(info, leader.storage.snapshots.open(info.id)))
    },
  }
}

export const openNode = { Raft: openRaftNode, Paxos: openPaxosNode }
