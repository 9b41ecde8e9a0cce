import { expect, vi } from 'vitest'
import { HoldfastError, InvalidArgumentError } from '../../src/base/index.ts'
import {
  ForeignMemberError,
  MachineFailedError,
  MemberClosedError,
  NoMajorityError,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from '../../src/cluster/errors.ts'
import { startEtcdRaft } from '../../src/engines/index.ts'
import type { SimulatedNode } from '../../src/simulation/node.ts'
import { engineTest } from '../engines/engine-test.ts'
import { caught, type Put, type Puts, TestCluster } from './test-cluster.ts'

const put = (key: string, value = key): Put => ({ key, value })

engineTest('a member alone answers what apply returned, and has it after a crash', async () => {
  const cluster = await TestCluster.start(1)
  expect(await cluster.until(cluster.member(1).propose(put('a')))).toBe(1)
  expect(await cluster.until(cluster.member(1).propose(put('b')))).toBe(2)
  cluster.nodes.get(1)?.crash()
  await cluster.nodes.get(1)?.start()
  expect(await cluster.until(cluster.member(1).read(() => [...cluster.machine(1).values.keys()]))).toEqual([
    'a',
    'b',
  ])
  expect(cluster.machine(1).count).toBe(2)
})

engineTest('any of three members takes proposals, and reads what the others have proposed', async () => {
  const cluster = await TestCluster.start(1, 2, 3)
  const results = await cluster.until(
    Promise.all([1, 2, 3].map((id) => cluster.member(id).propose(put(`${id}`)))),
  )
  expect(results.toSorted()).toEqual([1, 2, 3])
  for (const id of [1, 2, 3]) {
    const keys = await cluster.until(cluster.member(id).read(() => [...cluster.machine(id).values.keys()]))
    expect(keys.toSorted()).toEqual(['1', '2', '3'])
  }
  const leaders = [1, 2, 3].map((id) => cluster.member(id).status.leader)
  expect(new Set(leaders).size).toBe(1)
})

engineTest('what cannot be a command is refused, and the member goes on', async () => {
  const cluster = await TestCluster.start(1)
  const member = cluster.member(1)
  await expect(member.propose({ key: 'a', value: (() => 'a') as never })).rejects.toThrow(
    InvalidArgumentError,
  )
  await expect(member.propose(put('a', 'a'.repeat(5e6)))).rejects.toThrow(/at most 4194304/)
  expect(await cluster.until(member.propose(put('a')))).toBe(1)
})

engineTest('when the leader crashes, the others go on, and it catches up by a snapshot', async () => {
  const cluster = await TestCluster.start(1, 2, 3)
  await cluster.until(cluster.member(1).propose(put('first')))
  const leader = cluster.member(1).status.leader as number
  const [other] = [1, 2, 3].filter((id) => id !== leader) as [number]
  cluster.nodes.get(leader)?.crash()
  // More than two snapshots apart, so that the log is purged beyond the one that crashed.
  for (let at = 0; at < 60; at++)
    await cluster.until(cluster.member(other).propose(put(`${at}`, 'x'.repeat(1000))))
  const member = await cluster.nodes.get(leader)?.start()
  const appliedAtStart = member?.status.applied ?? 0
  await cluster.while(() => cluster.machine(leader).count < 61)
  expect(cluster.machine(leader).values).toEqual(cluster.machine(other).values)
  expect(appliedAtStart).toBeLessThan(5)
  expect(cluster.nodes.get(leader)?.storage.log.purgeBoundary.index).toBeGreaterThan(20)
})

engineTest(
  'a member that is added gets everything, and one that is removed is left out for good',
  async () => {
    const cluster = await TestCluster.start(1)
    await cluster.until(cluster.member(1).propose(put('a')))
    await cluster.add(2)
    await cluster.until(cluster.member(1).change({ id: 2, address: '2' }))
    expect(await cluster.until(cluster.member(2).propose(put('b')))).toBe(2)
    expect(cluster.machine(2).values).toEqual(cluster.machine(1).values)
    expect([...cluster.member(2).status.members.keys()]).toEqual([1, 2])

    await cluster.until(cluster.member(2).change({ id: 1, address: undefined }))
    expect(await cluster.until(cluster.member(2).propose(put('c')))).toBe(3)
    expect([...cluster.member(2).status.members.keys()]).toEqual([2])
    for (const change of [
      { id: 1, address: '1' },
      { id: 2, address: undefined },
    ])
      expect(await caught(cluster.until(cluster.member(2).change(change)))).toBeInstanceOf(
        InvalidArgumentError,
      )
  },
)

engineTest('a new member has the leader take one snapshot, however long that takes', async () => {
  const cluster = await TestCluster.start(1)
  await cluster.until(cluster.member(1).propose(put('a')))
  const state = cluster.machine(1).save()
  let finish = (): void => undefined
  const isDue = new Promise<void>((resolve) => {
    finish = resolve
  })
  async function* slowly(): AsyncGenerator<Uint8Array> {
    await isDue
    yield* state
  }
  const save = vi.spyOn(cluster.machine(1), 'save').mockImplementation(slowly as never)
  await cluster.add(2)
  const added = cluster.member(1).change({ id: 2, address: '2' })
  for (let turns = 0; turns < 100; turns++) await cluster.turn(true)
  finish()
  await cluster.until(added)
  expect(await cluster.until(cluster.member(2).read(() => cluster.machine(2).count))).toBe(1)
  for (let turns = 0; turns < 100; turns++) await cluster.turn(true)
  expect(save).toHaveBeenCalledTimes(1)
})

engineTest('members can be changed at one that does not know them yet', async () => {
  const cluster = await TestCluster.start(1)
  await cluster.until(cluster.member(1).propose(put('a')))
  await cluster.add(2)
  await cluster.until(cluster.member(1).change({ id: 2, address: '2' }))
  expect([...cluster.member(2).status.members.keys()]).toEqual([1])
  await cluster.until(cluster.member(2).change({ id: 1, address: undefined }))
  expect([...cluster.member(2).status.members.keys()]).toEqual([2])
})

engineTest('without a majority, an error says what is known; the same id is applied once', async () => {
  const cluster = await TestCluster.start(1, 2)
  await cluster.until(cluster.member(1).propose(put('a')))
  const leader = cluster.member(1).status.leader as number
  const other = 3 - leader
  cluster.network.cutOff(other)
  const unknown = (await caught(
    cluster.until(cluster.member(leader).propose(put('b'))),
  )) as OutcomeUnknownError
  expect(unknown).toBeInstanceOf(OutcomeUnknownError)
  expect(await caught(cluster.until(cluster.member(leader).propose(put('c'))))).toBeInstanceOf(
    NotCommittedError,
  )
  expect(await caught(cluster.until(cluster.member(leader).read(() => 1)))).toBeInstanceOf(NoMajorityError)

  cluster.network.faults = []
  await cluster.while(() => cluster.machine(other).count < 2)
  // Each at another member, which was never told of it.
  for (const id of [leader, other])
    expect(await cluster.until(cluster.member(id).propose(put('b'), unknown.id))).toBe(2)
  cluster.nodes.get(other)?.crash()
  await cluster.nodes.get(other)?.start()
  expect(await cluster.until(cluster.member(other).propose(put('d')))).toBe(3)
})

engineTest(
  'a member that was started again does not take the answer to an earlier read for its own',
  async () => {
    const asked: number[] = []
    const cluster = await TestCluster.start(1)
    const node = cluster.nodes.get(1) as SimulatedNode<Put, number, Puts>
    const startEngine: typeof startEtcdRaft = async (options) => {
      const engine = await startEtcdRaft(options)
      const readIndex = engine.readIndex.bind(engine)
      engine.readIndex = (context) => {
        asked.push(context)
        readIndex(context)
      }
      return engine
    }
    for (const _ of ['first life', 'second life']) {
      node.crash()
      await node.start({ startEngine })
      await cluster.until(cluster.member(1).read(() => undefined))
    }
    expect(new Set(asked).size).toBe(asked.length)
  },
)

engineTest('a proposal that a snapshot covers is known to be applied', async () => {
  const cluster = await TestCluster.start(1)
  const [again, id] = [put('again'), '1-17-1']
  for (let at = 0; at < 2; at++) expect(await cluster.until(cluster.member(1).propose(again, id))).toBe(1)
  for (let at = 0; at < 12; at++) await cluster.until(cluster.member(1).propose(put('a', 'x'.repeat(1000))))
  await cluster.while(() => cluster.nodes.get(1)?.storage.snapshots.list()[0]?.index === 1)
  cluster.nodes.get(1)?.crash()
  await cluster.nodes.get(1)?.start()
  expect(await caught(cluster.until(cluster.member(1).propose(again, id)))).toBeInstanceOf(ResultLostError)
  expect(cluster.machine(1).count).toBe(13)
})

engineTest('a state machine that throws stops the member, and the error names the entry', async () => {
  const cluster = await TestCluster.start(1)
  await cluster.until(cluster.member(1).propose(put('a')))
  const failed = await caught(cluster.until(cluster.member(1).propose(put('a', 'throw'))))
  expect(failed).toBeInstanceOf(OutcomeUnknownError)
  const failure = cluster.nodes.get(1)?.failure as MachineFailedError
  expect(failure).toBeInstanceOf(MachineFailedError)
  expect(failure.index).toBe(4)
  expect(failure.message).toMatch(/no such value/)
  expect(await caught(cluster.member(1).propose(put('b')))).toBeInstanceOf(MemberClosedError)
})

engineTest(
  'after a write was refused, nothing more is written, also while an earlier one waits',
  async () => {
    const cluster = await TestCluster.start(1)
    const node = cluster.nodes.get(1) as SimulatedNode<Put, number, Puts>
    node.crash()
    let now = 0
    // A slow disk, so that writes can wait.
    await node.start({ now: () => (now += 10) })
    await cluster.until(cluster.member(1).propose(put('a')))
    const { storage } = node
    const full = new Error('the disk is full')
    const save = vi
      .spyOn(storage, 'save')
      .mockReturnValueOnce(new Promise(() => {}))
      .mockRejectedValueOnce(full)
    for (const key of ['b', 'c', 'd']) {
      void caught(cluster.member(1).propose(put(key)))
      await cluster.turn(false)
    }
    expect(save).toHaveBeenCalledTimes(2)
    expect(node.failure).toBe(full)
  },
)

engineTest('with two full disks of three nothing is lost, and with room for them all go on', async () => {
  const cluster = await TestCluster.start(1, 2, 3)
  await cluster.until(cluster.member(1).propose(put('a')))
  for (const id of [1, 2]) cluster.nodes.get(id)?.failpoints.arm('log.commit.before', 'return(ENOSPC)')
  const failed = (await caught(cluster.until(cluster.member(3).propose(put('b'))))) as OutcomeUnknownError
  expect(failed.code).toMatch(/OUTCOME_UNKNOWN|NOT_COMMITTED/)
  const full = [1, 2].map((id) => cluster.nodes.get(id)) as SimulatedNode<Put, number, Puts>[]
  await cluster.while(() => full.some(({ failure }) => failure === undefined))
  for (const node of full) {
    expect(node.failure).toMatchObject({ code: 'HOLDFAST_WRITE_FAILED', reason: 'no_space' })
    node.crash()
    await node.start()
  }
  expect(await cluster.until(cluster.member(1).propose(put('b'), failed.id))).toBe(2)
  expect(await cluster.until(cluster.member(3).read(() => cluster.machine(3).count))).toBe(2)
})

engineTest('close() settles everything, whatever is under way', async () => {
  const cluster = await TestCluster.start(1)
  const node = cluster.nodes.get(1) as SimulatedNode<Put, number, Puts>
  let acked = 0
  for (let turns = 0; turns < 40; turns++) {
    const member = cluster.member(1)
    const calls = [
      ...Array.from({ length: 3 }, () => member.propose(put('a', 'x'.repeat(4000)))),
      member.read(() => 0),
      member.change({ id: 1, address: '1' }),
    ]
    const settled = Promise.allSettled(calls)
    for (let turn = 0; turn < turns; turn++) await cluster.turn(turn % 5 === 4)
    member.snapshotSoon()
    await Promise.all([member.close(), member.close()])
    for (const [at, call] of (await settled).entries())
      if (call.status === 'rejected') expect(call.reason).toBeInstanceOf(HoldfastError)
      else if (at < 3) acked += 1
    node.crash()
    await node.start()
    await cluster.turn(true)
  }
  expect(acked).toBeGreaterThan(0)
  expect(node.machine.count).toBeGreaterThanOrEqual(acked)
})

engineTest('storage of another member is refused', async () => {
  const cluster = await TestCluster.start(1)
  const node = cluster.nodes.get(1)
  node?.crash()
  expect(await caught(node?.start({ id: 2 }))).toBeInstanceOf(ForeignMemberError)
})

engineTest('a sole member never serves a stale read, however soon after a restart it arrives', async () => {
  const cluster = await TestCluster.start(1)
  for (let turns = 0; turns < 20; turns++) {
    const count = await cluster.until(cluster.member(1).propose(put('a')))
    cluster.nodes.get(1)?.crash()
    await cluster.nodes.get(1)?.start()
    for (let turn = 0; turn < turns; turn++) await cluster.turn(false)
    expect(await cluster.until(cluster.member(1).read(() => cluster.machine(1).count))).toBe(count)
  }
})

engineTest('every member awaits a lazy thenable returned by apply', async () => {
  const cluster = await TestCluster.start(1, 2, 3)
  for (const { machine } of cluster.nodes.values()) {
    const apply = machine.apply.bind(machine)
    Object.assign(machine, {
      // biome-ignore lint/suspicious/noThenProperty: imitates a query builder, which runs when awaited.
      apply: (command: Put) => ({ then: (resolve: (count: number) => void) => resolve(apply(command)) }),
    })
  }
  expect(await cluster.until(cluster.member(1).propose(put('a')))).toBe(1)
  for (const id of [1, 2, 3])
    expect(await cluster.until(cluster.member(id).read(() => cluster.machine(id).count))).toBe(1)
})
