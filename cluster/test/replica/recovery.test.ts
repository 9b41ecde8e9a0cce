import { buffer } from 'node:stream/consumers'
import { FormatVersionError, MemoryLog, PoisonedError, PurgeRefusedError } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { PaxosStorage } from 'holdfast/paxos'
import { MemorySnapshotStore } from 'holdfast/raft'
import { expect, test, vi } from 'vitest'
import { Path } from '../../../src/base/files/index.ts'
import {
  MachineFailedError,
  type OutgoingSnapshot,
  paxosLog,
  Replica,
  ResultLostError,
} from '../../src/replica/index.ts'
import { ListMachine, openLeader, openTestReplica, type TestReplicaOptions } from './test-replica.ts'

/** Opens a leader with an on-disk machine and applies a, b and c. */
async function populated(options?: TestReplicaOptions) {
  const state = new SimulatedDisk()
  const node = await openLeader({ machine: new ListMachine(state), ...options })
  for (const command of 'abc') await node.run(command, command)
  return { ...node, state }
}

const reopen = (log: SimulatedDisk, state?: SimulatedDisk) =>
  openLeader({ logDisk: log.kill(), machine: new ListMachine(state?.kill()) })

test('an on-disk machine resumes without a snapshot and still deduplicates', async () => {
  const { logDisk, state, storage } = await populated({ snapshotAfterBytes: 1 })
  expect([storage.log.purgeBoundary.index, storage.snapshots.list()]).toEqual([2, []])
  const node = await reopen(logDisk, state)
  await expect(node.run('a', 'a')).rejects.toThrow(ResultLostError)
  expect(await node.run('d')).toBe(4)
})

test('compacts the log of a node that restarts after every command', async () => {
  const [logDisk, state] = [new SimulatedDisk(), new SimulatedDisk()]
  for (let run = 0; run < 12; run++) {
    const node = await openLeader({ logDisk, machine: new ListMachine(state), snapshotAfterBytes: 500 })
    await node.run('a')
    await node.replica.close()
    node.storage.close()
  }
  expect((await reopen(logDisk, state)).storage.log.purgeBoundary.index).toBe(8)
})

test('rejects a state that is ahead of the log, or from another history', async () => {
  const { state } = await populated()
  await expect(reopen(new SimulatedDisk(), state)).rejects.toMatchObject({ kind: 'ahead' })
  const other = await openLeader()
  other.advance(1)
  for (const command of 'xy') await other.run(command)
  const nextTerm = await reopen(other.logDisk)
  for (const node of [other, nextTerm]) await node.run('z')
  await expect(reopen(other.logDisk, state)).rejects.toMatchObject({ kind: 'cluster' })
  await expect(reopen(nextTerm.logDisk, state)).rejects.toMatchObject({ kind: 'term' })
})

test('rebuilds a lost state from a snapshot, and reports the gap if there is none', async () => {
  const { logDisk, replica } = await populated({ snapshotAfterBytes: 1 })
  await expect(reopen(logDisk, new SimulatedDisk())).rejects.toMatchObject({ kind: 'gap' })
  await replica.takeSnapshot()
  expect((await reopen(logDisk, new SimulatedDisk())).machine.commands).toEqual([...'abc'])
})

test('falls back to the older snapshot if the newest is corrupt, and does not send that one again', async () => {
  const { logDisk, replica } = await populated({ snapshotAfterBytes: 1e6 })
  const older = await replica.takeSnapshot()
  replica.purge(3)
  logDisk.flipBit(`/node/snapshots/${(await replica.takeSnapshot()).id}/data`, 20, 0)
  expect((await reopen(logDisk)).machine.commands).toEqual([...'abc'])
  await expect(buffer((replica.sendSnapshot() as OutgoingSnapshot).read(30))).rejects.toThrow(/SHA-256/)
  expect(replica.sendSnapshot()?.info.id).toBe(older.id)
})

test('removes an old snapshot whose metadata is corrupt', async () => {
  const { logDisk, replica, storage, run } = await populated({ snapshotAfterBytes: 1e6 })
  logDisk.flipBit(`/node/snapshots/${(await replica.takeSnapshot()).id}/metadata`, 20, 0)
  for (const command of 'de') {
    expect(storage.snapshots.unusable()).toHaveLength(1)
    await run(command)
    await replica.takeSnapshot()
  }
  expect(storage.snapshots.unusable()).toEqual([])
})

test('protects the snapshot that covers the purged entries of an in-memory machine', async () => {
  const { replica, storage, run } = await openLeader({ snapshotAfterBytes: 1e6 })
  await run('a')
  const { id, index } = await replica.takeSnapshot()
  replica.purge(index)
  await expect(storage.snapshots.remove(id)).rejects.toThrow('no other usable snapshot')
})

test('does not purge uncovered entries, even after a failed control record', async () => {
  const { replica, failpoints, run } = await populated({ controlRecordAfterEntries: 4 })
  failpoints.arm('replica.control_record.captured', 'return(ENOSPC)')
  await run('d')
  expect(() => replica.purge(1)).toThrow(PurgeRefusedError)
})

test('completes an install over a conflicting log after restore throws halfway', async () => {
  const [leader, deposed] = [await openLeader(), await openLeader()]
  leader.lead()
  await leader.run('a')
  for (let count = 0; count < 20; count++) deposed.append(new Uint8Array())
  deposed.machine.restore = () => Promise.reject(new Error('halfway'))
  await expect(deposed.replica.install(await deposed.receive(leader))).rejects.toThrow('halfway')
  await expect(deposed.replica.read(0, () => 'partial state')).rejects.toThrow('halfway')
  expect(deposed.failures).toEqual([expect.any(MachineFailedError)])
  expect((await reopen(deposed.logDisk, new SimulatedDisk())).machine.commands).toEqual(['a'])
})

test('delays an install and reads until a slow batch has finished', async () => {
  const [leader, follower] = [await populated(), await openTestReplica()]
  let finish = (_: number[]): void => undefined
  follower.machine.applyBatch = () =>
    new Promise((resolve) => {
      finish = resolve
    })
  await follower.follow(leader)
  await leader.run('d')
  const read = vi.fn()
  const done = Promise.all([
    follower.replica.install(await follower.receive(leader)),
    follower.replica.read(0, read),
  ])
  await follower.logDisk.idle()
  expect([follower.machine.restores, read.mock.calls]).toEqual([0, []])
  finish([1, 2, 3])
  await done
  expect(follower.machine.commands).toEqual([...'abcd'])
})

test('resumes a transfer, and publishes nothing if the data was altered', async () => {
  const [leader, { replica, storage }] = [await populated(), await openTestReplica()]
  await leader.replica.takeSnapshot()
  const { offer, read, info } = leader.replica.sendSnapshot() as OutgoingSnapshot
  const transfer = async (prefix: string): Promise<void> => {
    const broken = replica.receiveSnapshot(offer)
    await broken.write(Buffer.from(prefix))
    const resumed = replica.receiveSnapshot(offer)
    expect(resumed.offset).toBe(2)
    await expect(broken.write(Buffer.of(1))).rejects.toThrow(/superseded/)
    await resumed.write(await buffer(read(2)))
    await resumed.finish()
  }
  await expect(transfer('??')).rejects.toMatchObject({ kind: 'corrupt' })
  await expect(replica.install(info)).rejects.toMatchObject({ kind: 'notFound' })
  await transfer('[{')
  expect(storage.snapshots.list()).toMatchObject([{ sha256: info.sha256, control: info.control }])
})

test('does not resume a transfer with identical data from another index', async () => {
  const [leader, follower] = [await populated(), await openTestReplica()]
  await leader.replica.takeSnapshot()
  await follower.replica
    .receiveSnapshot((leader.replica.sendSnapshot() as OutgoingSnapshot).offer)
    .write(Buffer.from('['))
  leader.append(new Uint8Array())
  await leader.commit()
  await follower.receive(leader)
  expect(follower.storage.snapshots.list()).toMatchObject([{ index: 4 }])
})

test('rejects a snapshot from another cluster', async () => {
  const follower = await openTestReplica({ clusterId: 'b' })
  await expect(follower.receive(await populated({ clusterId: 'a' }))).rejects.toMatchObject({
    kind: 'mismatch',
  })
})

test('stops at an entry with a newer format', async () => {
  const node = await populated()
  node.append(Uint8Array.of(2))
  await node.commit()
  expect([node.failures, node.replica.applied.index]).toEqual([[expect.any(FormatVersionError)], 3])
})

test('stops if applyBatch returns the wrong number of results', async () => {
  const node = await openLeader()
  node.machine.applyBatch = async () => []
  await expect(node.run('a')).rejects.toThrow(/array of 1 results/)
})

test.for([
  [{ apply() {}, load() {} }, /lacks save/],
  [{ applyBatch() {} }, /lacks snapshot and restore/],
  [Object.assign(new ListMachine(), { disk: { open() {}, close() {} } }), /machine.disk: it lacks flush/],
  [Object.assign(new ListMachine(), { disk: { open() {}, flush() {}, close() {} } }), /open\(\).index/],
  [Object.assign(new ListMachine(), { version: 0 }), /version 0/],
] as const)('rejects invalid machine %#', async ([machine, message]) => {
  await expect(openTestReplica({ machine: machine as never })).rejects.toThrow(message)
})

test('awaits an async save', async () => {
  const machine = { apply() {}, save: async () => [Buffer.from('state')], load() {} }
  const { replica, run } = await openLeader({ machine: machine as never })
  await run('a')
  expect(await replica.takeSnapshot()).toMatchObject({ bytes: 5 })
  machine.save = () => Promise.reject(new Error('cannot encode'))
  await expect(replica.takeSnapshot()).rejects.toThrow(/threw at index 1: cannot encode/)
})

test.for([undefined, [Buffer.of(1)], { data: 1 }])('explains that snapshot %# has no data', async (image) => {
  const { replica, machine } = await populated()
  machine.snapshot = () => image as never
  await expect(replica.takeSnapshot()).rejects.toThrow(/snapshot must return one as \{ data \}/)
})

test('applies a Paxos log and never trims it', async () => {
  const paxos = new PaxosStorage<Uint8Array>({ log: new MemoryLog() })
  const machine = new ListMachine()
  await using replica = await Replica.open({
    log: paxosLog(paxos),
    snapshots: new MemorySnapshotStore(),
    machine,
    snapshotAfterBytes: 1,
  })
  for (const { index, data } of (await populated()).appended) {
    paxos.appendEntry(data ?? new Uint8Array())
    replica.committed(index)
    await replica.read(index, () => replica.takeSnapshot())
  }
  replica.purge(3)
  expect([machine.commands, replica.coveredIndex, paxos.getSuffix(0).length]).toEqual([[...'abc'], 3, 3])
})

test('stops if applyBatch returns promises, which only the proposer would await', async () => {
  const node = await openLeader()
  node.machine.applyBatch = (commands) => commands.map(async () => 1) as never
  await expect(node.run('a')).rejects.toThrow(/must await each result/)
})

test('does not credit a rebuilt state with the control record of the lost one', async () => {
  const { replica, logDisk } = await populated()
  await replica.close()
  const state = new SimulatedDisk()
  const rebuilt = await openLeader({ logDisk: logDisk.kill(), machine: new ListMachine(state) })
  // The rebuilt state reaches the old control record, but has never been synced.
  const node = await reopen(rebuilt.logDisk, state)
  expect([node.replica.applied.index, node.replica.coveredIndex]).toEqual([3, 0])
})

test('a received snapshot does not allow purging entries that are still to be applied', async () => {
  const [leader, follower] = [await populated(), await openTestReplica()]
  await follower.receive(leader)
  follower.storage.log.appendSync(leader.appended)
  expect(() => follower.replica.purge(2)).toThrow(PurgeRefusedError)
  await follower.commit()
  expect([follower.machine.commands, follower.replica.coveredIndex]).toEqual([[...'abc'], 3])
})

test('discards an interrupted transfer after catching up from the log', async () => {
  const [leader, follower] = [await populated(), await openTestReplica()]
  const directory = new Path('/node/snapshots', follower.logDisk)
  await leader.replica.takeSnapshot()
  const { offer } = leader.replica.sendSnapshot() as OutgoingSnapshot
  await follower.replica.receiveSnapshot(offer).write(Buffer.from('['))
  expect(directory.names()).toHaveLength(1)
  await follower.follow(leader)
  await follower.logDisk.idle()
  expect(directory.names()).toEqual([])
})

test('an install fails if restore returns before it has read the snapshot', async () => {
  const [leader, follower] = [await populated(), await openTestReplica()]
  follower.machine.restore = async (data) => void buffer(data).catch(() => undefined)
  await expect(follower.replica.install(await follower.receive(leader))).rejects.toThrow('before it had read')
})

test('closes the snapshot if restore throws before it reads', async () => {
  const [leader, follower] = [await populated(), await openTestReplica()]
  follower.machine.restore = () => Promise.reject(new Error('at once'))
  await expect(follower.replica.install(await follower.receive(leader))).rejects.toThrow('at once')
  await follower.replica.close()
  follower.storage.close()
  await follower.logDisk.idle()
  expect(follower.logDisk.openFiles).toBe(0)
})

test('a replica ignores a failed write in the close of its machine, but no other error', async () => {
  const closeWith = async (error: Error): Promise<void> => {
    const { replica, machine } = await populated()
    Object.assign(machine.disk ?? {}, { close: () => Promise.reject(error) })
    await replica.close()
  }
  await closeWith(Object.assign(new Error('The disk is full'), { code: 'ENOSPC' }))
  await closeWith(new PoisonedError('state', 'close', undefined))
  await expect(closeWith(new TypeError('A bug'))).rejects.toThrow('A bug')
})
