import { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { encodeRevisionJump, ResultLostError } from '../../src/replica/index.ts'
import { ListMachine, openLeader, openTestReplica, type TestReplica } from './test-replica.ts'

test.for([
  ['one batch', 'memory'],
  ['separate batches', 'memory'],
  ['one batch', 'disk'],
] as const)('no retry gets a result from before a revision jump (%s, in %s)', async ([batches, kind]) => {
  const create = () => new ListMachine(kind === 'disk' ? new SimulatedDisk() : undefined)
  const leader = await openLeader({ machine: create() })
  const lock = (node: TestReplica) => node.replica.propose('lock', { idempotencyKey: 'old' })
  const first = lock(leader)
  for (const entry of leader.drain()) leader.replica.admit(entry, leader.append)
  if (batches === 'separate batches') await leader.commit()
  leader.append(encodeRevisionJump(0))
  await Promise.all([expect(lock(leader)).rejects.toThrow(ResultLostError), leader.commit(), first])
  const revision = await leader.run('lock', 'new')
  expect(revision).toBeGreaterThan(1e9)

  const follower = await openTestReplica({ machine: create() })
  await follower.follow(leader)
  follower.lead()
  const restarted = await openLeader({ machine: create(), logDisk: leader.logDisk.kill() })
  for (const node of [leader, follower, restarted]) {
    await expect(node.run('lock', 'old')).rejects.toThrow(ResultLostError)
    expect(await node.run('lock', 'new')).toBe(revision)
    expect(node.machine.commands).toEqual(['lock', 'lock'])
  }
})
