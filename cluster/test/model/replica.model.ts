/**
 * A follower loses power at random system calls while it applies, compacts and installs. Every crash state
 * must recover, and must then reach the state of a leader that never crashed.
 */

import * as fc from 'fast-check'
import type { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { createRandom } from '../../../failpoints/index.ts'
import { modelDisk } from '../../../test/support/model-disk.ts'
import { assertReaching, propertyParameters } from '../../../test/support/property-parameters.ts'
import { ListMachine, openLeader, openTestReplica, type TestReplica } from '../replica/test-replica.ts'

const steps = [
  'propose',
  'propose',
  'propose',
  'duplicate',
  'membership',
  'election',
  'install',
  'snapshot',
  'stall',
  'crash',
  'restart',
] as const

const histories = fc.record({
  seed: fc.nat(),
  isOnDisk: fc.boolean(),
  snapshotAfterBytes: fc.constantFrom(1, 400, 100_000),
  controlRecordAfterEntries: fc.constantFrom(1, 4, 1000),
  delayTicks: fc.constantFrom(0, 2, 8),
  history: fc.array(fc.tuple(fc.constantFrom(...steps), fc.nat(7)), { maxLength: 30, size: 'max' }),
})

interface Disks {
  readonly log: SimulatedDisk
  readonly state: SimulatedDisk
}

async function expectConvergence(follower: TestReplica, leader: TestReplica): Promise<void> {
  follower.failpoints.disarmAll()
  follower.advance(1000)
  await follower.follow(leader)
  await follower.replica.read(leader.replica.applied.index, () => undefined)
  expect(follower.machine.list).toEqual(leader.machine.list)
  expect(follower.replica.applied).toEqual(leader.replica.applied)
  expect(follower.replica.membership).toEqual(leader.replica.membership)
}

test('a replica recovers from any power failure and applies each command once', async () => {
  const reached = { crashes: 0, restores: 0, resumesAfterPurge: 0 }
  const property = fc.property(histories, async ({ seed, isOnDisk, delayTicks, history, ...tuning }) => {
    const random = createRandom(seed)
    const open = ({ log, state }: Disks) =>
      openTestReplica({ ...tuning, logDisk: log, machine: new ListMachine(isOnDisk ? state : undefined) })
    const crash = ({ log, state }: Disks): Disks => ({ log: log.crash(), state: state.crash() })
    const crashes: Disks[] = []
    const sampled = (running: Disks): Disks => {
      running.log.onCall = running.state.onCall = ({ syscall }) => {
        if (/write|sync|rename|unlink/.test(syscall) && random() < 0.06) crashes.push(crash(running))
      }
      return running
    }
    const leader = await openLeader()
    const expected = new Set(['first'])
    await leader.run('first')
    let disks = { log: modelDisk({ seed, delayTicks }), state: modelDisk({ seed }) }
    let follower = await open(disks)
    sampled(disks)

    for (const [number, [step, choice]] of history.entries()) {
      leader.advance(10)
      if (step === 'propose' || step === 'install') {
        const [keyed, plain] = [`key ${choice}`, `command ${number}`]
        expected.add(keyed).add(plain)
        await Promise.all([leader.replica.propose(keyed, { idempotencyKey: keyed }), leader.run(plain)])
      }
      if (step === 'duplicate') leader.append(leader.appended.at(-1 - choice)?.data ?? new Uint8Array())
      if (step === 'membership') void leader.replica.proposeMembership(Uint8Array.of(number))
      if (step === 'election') leader.lead()
      await leader.commit()
      if (step === 'install') {
        const snapshot = await follower.receive(leader)
        // An engine may install the snapshot in the log itself, with a write that is not durable yet.
        await Promise.all([
          choice < 6 && follower.storage.save({ snapshot }),
          follower.replica.install(snapshot),
        ])
      }
      if (step === 'snapshot') await follower.replica.takeSnapshot()
      if (step === 'stall') {
        leader.append(new Uint8Array())
        await leader.commit()
        follower.failpoints.arm('replica.apply.before', 'return(ENOSPC)')
        await follower.follow(leader)
        await expectConvergence(follower, leader)
      }
      if (step === 'restart') await follower.replica.close()
      if (step === 'restart' || step === 'crash') {
        disks = sampled(crash(disks))
        follower.replica.abort()
        follower = await open(disks)
      }
      if (choice % 4 > 0) await follower.follow(leader)
    }

    expect(leader.machine.commands).toEqual([...expected])
    await expectConvergence(follower, leader)
    await follower.replica.close()
    for (const state of crashes) {
      const recovered = await open(state)
      reached.crashes += 1
      if (recovered.machine.restores > 0) reached.restores += 1
      else if (recovered.storage.log.purgeBoundary.index > 0) reached.resumesAfterPurge += 1
      await expectConvergence(recovered, leader)
      recovered.replica.abort()
    }
  })
  await assertReaching(
    property,
    propertyParameters(10, [
      // Finds 'R2: control record without a sync'.
      [
        {
          seed: 1495345894,
          isOnDisk: true,
          snapshotAfterBytes: 1,
          controlRecordAfterEntries: 1,
          delayTicks: 0,
          history: [
            ['snapshot', 0],
            ['crash', 0],
            ['propose', 1],
            ['propose', 0],
          ],
        },
      ],
      // Finds 'R4: restore before the log is durable'.
      [
        {
          seed: 1339015178,
          isOnDisk: true,
          snapshotAfterBytes: 1,
          controlRecordAfterEntries: 1,
          delayTicks: 8,
          history: [
            ['propose', 1],
            ['install', 0],
          ],
        },
      ],
    ]),
    () => Object.entries(reached).flatMap(([state, count]) => (count > 0 ? [] : [state])),
  )
})
