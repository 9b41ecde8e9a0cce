/** Voters and learners that copy the decided entries outside the engine. */
import assert from 'node:assert/strict'
import { expect, vi } from 'vitest'
import { stepsPerTick } from '../../../src/simulation/hosts/timeline.ts'
import type { Piece } from '../../src/paxos/decided-log.ts'
import { paxosTest as test } from '../engines/engine-test.ts'
import { fill, filterControl, startThree, storageOf } from './three-members.ts'

const pieceBytes = 2048
const withoutSnapshots = { pieceBytes, snapshotAfterBytes: 1e9 }

/** Returns a cluster in which `other` is down, and lacks more than the engine may send at once. */
async function withLaggingMember() {
  const members = await startThree(withoutSnapshots)
  members.other.powerOff()
  await fill(members.cluster, members.leader, 24)
  return members
}

test('a catch-up comes in bounded pieces, and keeps its progress across a restart', async () => {
  const { cluster, leader, follower, other } = await withLaggingMember()
  const pieces: Piece[] = []
  for (const source of [leader, follower])
    filterControl(source, (message) => {
      if (message.kind === 'piece') pieces.push(message.piece)
      return true
    })
  await other.start()
  await cluster.while(() => pieces.length < 4)
  const earlier = pieces.splice(0)
  // The member asks for a piece while it writes the previous one, so all before that are durable.
  const reached = earlier.at(-2)?.from ?? assert.fail('there are pieces')
  expect(reached).toBeGreaterThan(earlier[0]?.from ?? reached)
  await other.restart()
  await cluster.ready()
  expect(await cluster.write(other.id)).toBe(26)
  expect(pieces.length).toBeGreaterThan(3)
  for (const { from } of pieces) expect(from).toBeGreaterThanOrEqual(reached)
  for (const { entries } of [...earlier, ...pieces])
    expect(Buffer.concat(entries.slice(0, -1)).length).toBeLessThanOrEqual(pieceBytes)
  expect(other.count('snapshot-installed')).toBe(0)
})

test('a lagging member cannot be elected, even with the highest ballot', async () => {
  const { cluster, leader, follower, other } = await withLaggingMember()
  leader.powerOff()
  await other.start()
  const ballot = storageOf(other).getPromise() ?? assert.fail('it has promised')
  storageOf(other).setPromise({ ...ballot, n: ballot.n + 5, pid: other.id })
  await other.restart()
  let mayCopy = false
  filterControl(other, ({ kind }) => mayCopy || kind !== 'fetch')
  await cluster.ticks(50)
  expect(other.events).toContainEqual({ kind: 'fell-behind', peer: follower.id })
  for (const { events } of [follower, other])
    expect(events).not.toContainEqual(expect.objectContaining({ kind: 'leader', leader: other.id }))
  expect(other.machine.count).toBeLessThanOrEqual(1)
  mayCopy = true
  await cluster.while(() => other.member.status.state !== 'ready')
  expect(await cluster.write(other.id)).toBe(26)
})

test('a learner joins from an old snapshot, and no member writes one for a change', async () => {
  const { cluster, leader, follower, other } = await startThree(withoutSnapshots)
  const saves = [leader, follower, other].map(({ machine }) => vi.spyOn(machine, 'save'))
  await cluster.change(leader.id, { kind: 'remove', id: other.id })
  await fill(cluster, leader, 3)
  await cluster.add(4)
  saves.push(vi.spyOn(cluster.machine(4), 'save'))
  await cluster.change(leader.id, { kind: 'add', id: 4, address: '4' })
  // The founders' snapshot is two configurations old by now.
  expect(cluster.node(4).events).toContainEqual({ kind: 'snapshot-installed', index: 1 })
  follower.powerOff()
  expect(await cluster.write(4)).toBe(5)
  for (const save of saves) expect(save).not.toHaveBeenCalled()
})

test("a member durably promises its source's ballot before it applies a copied decision", async () => {
  const { cluster, leader, follower, other } = await startThree({ ...withoutSnapshots, pieceBytes: 1 })
  const count = await cluster.write(leader.id)
  await cluster.while(() => other.machine.count < count)
  // The power failure keeps the accepted entry, but loses the decided index.
  other.powerOff()
  await cluster.until(leader.member.transferLeadership(follower.id))
  const { term } = follower.member.status
  // In another configuration, no engine can make the member promise.
  await cluster.add(4)
  await cluster.change(follower.id, { kind: 'add', id: 4, address: '4' })
  await other.start()
  const { applied } = other.member.status
  const { replicaLog } = other.store
  expect(replicaLog.lastIndex).toBeGreaterThan(applied)
  other.disk.onCall = ({ syscall }) =>
    syscall === 'fsync' && replicaLog.committedIndex > applied ? { kind: 'hang' } : undefined
  await cluster.while(() => replicaLog.committedIndex === applied)
  // No background flush can end, so only a blocking write can have made the promise durable.
  expect([other.store.term, storageOf(other).logStore.hasPendingWrites]).toEqual([term, false])
  other.disk.onCall = undefined
  other.disk.resume()
  await cluster.ready()
})

test('a distant member catches up although more than a piece is written during each round trip', async () => {
  const { cluster, leader, other } = await withLaggingMember()
  cluster.network.inject({ kind: 'delay', to: other.id, delaySteps: 8 })
  await other.start()
  const writes: Promise<unknown>[] = []
  for (let ticks = 0; ticks < 100 && other.member.status.state !== 'ready'; ticks++) {
    for (let step = 0; step < stepsPerTick; step++) {
      if (step % 2 === 1) writes.push(leader.member.propose({ key: 'a', value: 'b'.repeat(500) }))
      await cluster.step()
    }
  }
  expect(other.count('fell-behind')).toBeGreaterThan(0)
  expect(other.member.status.state).toBe('ready')
  await cluster.until(Promise.all(writes))
})
