import type { FailureEvent } from 'holdfast'
import { expect, test } from 'vitest'
import { ListMachine, openLeader, openTestReplica } from './test-replica.ts'

class CheckedMachine extends ListMachine {
  calls = 0

  checksum(): string {
    this.calls += 1
    return this.commands.join()
  }
}

/** Returns a leader that has applied one command in each of `seconds` seconds, and one more in each. */
async function leaderAfter(seconds: number) {
  const leader = await openLeader({ machine: new CheckedMachine() })
  for (let second = 0; second < seconds; second++)
    for (const command of 'ab') {
      await leader.run(command)
      leader.advance(500)
    }
  return leader
}

test('replicas sample the same indexes, whatever their batches', async () => {
  const leader = await leaderAfter(3)
  expect(leader.replica.checksums.map(({ index }) => index)).toEqual([1, 3, 5])
  const follower = await openTestReplica({ machine: new CheckedMachine() })
  for (const end of [2, 4, 6]) {
    await follower.follow({ appended: leader.appended.slice(0, end) })
    follower.advance(600)
  }
  expect(follower.replica.checksums).toEqual(leader.replica.checksums)
})

test('a replay does not compute a checksum for every second, and the state at rest is sampled once', async () => {
  const leader = await leaderAfter(20)
  const machine = new CheckedMachine()
  const follower = await openTestReplica({ machine })
  await follower.follow(leader)
  for (let ticks = 0; ticks < 5; ticks++)
    for (const node of [leader, follower]) {
      node.advance(1000)
      await node.logDisk.idle()
    }
  expect(machine.calls).toBe(2)
  expect(follower.replica.checksums.at(-1)).toEqual({ ...leader.replica.checksums.at(-1), index: 40 })
})

test('an invalid checksum is reported, and stops nothing', async () => {
  const machine = Object.assign(new ListMachine(), { checksum: () => undefined as never })
  const reported: FailureEvent[] = []
  const { run, replica } = await openLeader({
    machine,
    observer: { onFailure: (event) => reported.push(event) },
  })
  expect([await run('a'), await run('b'), replica.checksums]).toEqual([1, 2, []])
  expect(reported).toMatchObject([{ operation: 'checksum', error: expect.any(TypeError) }])
})
