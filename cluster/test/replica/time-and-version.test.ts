import { expect, test, vi } from 'vitest'
import { MachineVersionError } from '../../src/replica/index.ts'
import { ListMachine, openLeader, openTestReplica } from './test-replica.ts'

test('time keeps advancing when the wall clock jumps backward', async () => {
  const node = await openLeader()
  await node.run('a')
  node.time.wall = 0
  node.lead()
  node.advance(50)
  await node.run('b')
  expect(node.machine.list.map(({ time }) => time)).toEqual([1000, 1050])
})

test.for([
  ['wall', 60_000],
  ['uptime', 50],
] as const)('the %s clock after downtime', async ([clock, time]) => {
  const before = await openLeader({ clock })
  before.advance(50)
  await before.run('a')
  const after = await openLeader({ clock, logDisk: before.logDisk.crash() })
  after.time.wall = 60_000
  await after.run('b')
  expect(after.replica.applied.time).toBe(time)
})

const withDeadline = () => ({ machine: Object.assign(new ListMachine(), { nextDeadline: () => 1500 }) })

test("the leader commits an entry when the machine's deadline passes, and not before", async () => {
  const node = await openLeader(withDeadline())
  node.advance(499)
  expect(node.drain()).toEqual([])
  node.advance(1)
  await node.commit()
  expect(node.replica.applied).toMatchObject({ index: 1, time: 1500, revision: 0 })
})

test('a read after an overdue deadline waits for the time to advance', async () => {
  const node = await openLeader(withDeadline())
  node.time.wall = 2000
  const read = node.replica.read(0, () => node.replica.applied.time)
  await node.logDisk.idle()
  await node.commit()
  expect(await read).toBe(2000)
})

const release = (id: number, version: number, minVersion = 1) => ({
  id,
  memberIds: () => [1, 2],
  machine: Object.assign(new ListMachine(), { version, minVersion }),
})

test('the version rises once every member supports it, and history keeps its versions', async () => {
  const leader = await openLeader(release(1, 2))
  await leader.run('a')
  const upgraded = await openTestReplica(release(2, 3))
  upgraded.advance(100)
  await leader.commit(upgraded.drain())
  await leader.run('b')
  await upgraded.follow(leader)
  expect(await upgraded.replica.read(3, () => upgraded.machine.list.map(({ version }) => version))).toEqual([
    1, 2,
  ])
  for (const code of [release(2, 1), release(2, 2, 2)])
    await expect(openTestReplica({ ...code, logDisk: upgraded.logDisk.crash() })).rejects.toThrow(
      MachineVersionError,
    )
  await upgraded.replica.takeSnapshot()
  const withoutOldRules = await openTestReplica({ ...release(2, 2, 2), logDisk: upgraded.logDisk.crash() })
  expect(withoutOldRules.machine.commands).toEqual(['a', 'b'])
})

test('a member that was rolled back withdraws its support', async () => {
  const old = await openLeader(release(1, 1))
  for (const version of [2, 1]) {
    const peer = await openTestReplica(release(2, version))
    await peer.follow(old)
    peer.advance(100)
    await old.commit(peer.drain())
  }
  const leader = await openLeader({ ...release(1, 2), logDisk: old.logDisk.crash() })
  for (const command of 'ab') await leader.run(command)
  expect(leader.replica.applied).toMatchObject({ index: 4, version: 1 })
})

test('a new cluster starts at minVersion', async () => {
  const node = await openLeader(release(1, 4, 3))
  await node.run('a')
  expect(node.machine.list).toMatchObject([{ version: 3 }])
})

test('a snapshot taken before the first proposal is saved and restored at minVersion', async () => {
  const founder = await openLeader(release(1, 3, 3))
  const [applyBatch, snapshot] = [
    vi.spyOn(founder.machine, 'applyBatch'),
    vi.spyOn(founder.machine, 'snapshot'),
  ]
  founder.append(new Uint8Array())
  await founder.commit()
  await founder.replica.takeSnapshot()
  const newer = release(1, 4, 4)
  const restore = vi.spyOn(newer.machine, 'restore')
  await openTestReplica({ ...newer, logDisk: founder.logDisk.crash() })
  for (const call of [applyBatch, snapshot, restore])
    expect(call.mock.lastCall?.at(-1)).toMatchObject({ index: 1, version: 3 })
  await expect(openTestReplica({ ...release(1, 2), logDisk: founder.logDisk.crash() })).rejects.toThrow(
    MachineVersionError,
  )
})

test.for(['wall', 'uptime'] as const)(
  'commits faster than 1 ms do not speed up the %s clock',
  async (clock) => {
    const node = await openLeader({ clock })
    await node.run('first')
    const start = node.replica.applied.time
    for (let count = 0; count < 80; count++) {
      node.time.now += 0.125
      await node.run('a')
    }
    expect(node.replica.applied.time - start).toBe(10)
  },
)

test('a null deadline, as SQL returns it, requests no entries', async () => {
  const node = await openLeader({ machine: Object.assign(new ListMachine(), { nextDeadline: () => null }) })
  node.advance(100)
  expect(node.drain()).toEqual([])
})

test.for([Promise.resolve(1), Number.NaN, '1'])('rejects the deadline %s', async (deadline) => {
  const machine = Object.assign(new ListMachine(), { nextDeadline: () => deadline })
  await expect(openLeader({ machine })).rejects.toThrow(/nextDeadline must return a number/)
})

test('a cluster that has applied no command can skip to minVersion', async () => {
  const old = await openLeader(release(1, 1))
  await Promise.all([old.replica.barrier(), old.commit()])
  const node = await openLeader({ ...release(1, 2, 2), logDisk: old.logDisk.crash() })
  await node.run('a')
  expect(node.machine.list).toMatchObject([{ version: 2 }])
})
