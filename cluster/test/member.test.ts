import { ClosedError, HoldfastError, IdentityMismatchError, InvalidArgumentError } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { expect, vi } from 'vitest'
import { writeIdentity } from '../src/context/identity.ts'
import { startEtcdRaft } from '../src/engines/index.ts'
import type { RaftStore } from '../src/raft/store.ts'
import { decodeEnvelope, encodeEnvelope } from '../src/replica/envelope.ts'
import {
  MachineFailedError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from '../src/replica/index.ts'
import { engineTest, forEachProtocol } from './engines/engine-test.ts'
import type { Put } from './puts.ts'
import { ListMachine } from './replica/test-replica.ts'
import { caught, TestCluster } from './test-cluster.ts'

const put = (key: string, value = key): Put => ({ key, value })

function toInvalidChange(entry: Uint8Array): Uint8Array {
  const proposals = [{ key: undefined, payload: Uint8Array.of(0xff) }]
  return encodeEnvelope({ ...decodeEnvelope(entry, 'log'), isConfig: true, proposals })
}

forEachProtocol((protocol, test) => {
  test('a sole member returns the result of apply and recovers its state after a crash', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    expect(await cluster.until(cluster.member(1).propose(put('a')))).toBe(1)
    expect(await cluster.until(cluster.member(1).propose(put('b')))).toBe(2)
    cluster.node(1).powerOff()
    await cluster.node(1).start()
    expect(await cluster.until(cluster.member(1).read(() => [...cluster.machine(1).values.keys()]))).toEqual([
      'a',
      'b',
    ])
    expect(cluster.machine(1).count).toBe(2)
  })

  test('every member accepts proposals and reads the writes of the others', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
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

  test('rejects an unencodable or oversized command and keeps running', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const member = cluster.member(1)
    await expect(member.propose({ key: 'a', value: (() => 'a') as never })).rejects.toThrow(
      InvalidArgumentError,
    )
    await expect(member.propose(put('a', 'a'.repeat(5e6)))).rejects.toThrow(/limit is 4194304/)
    expect(await cluster.until(member.propose(put('a')))).toBe(1)
  })

  test('survives a leader crash, and the old leader catches up from a snapshot', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    await cluster.until(cluster.member(1).propose(put('first')))
    const leader = cluster.member(1).status.leader as number
    const [other] = [1, 2, 3].filter((id) => id !== leader) as [number]
    cluster.node(leader).powerOff()
    // Write enough for more than two snapshots, so that the entries the crashed member needs are purged.
    for (let at = 0; at < 60; at++)
      await cluster.until(cluster.member(other).propose(put(`${at}`, 'x'.repeat(1000))))
    const member = await cluster.node(leader).start()
    const appliedAtStart = member.status.applied
    await cluster.while(() => cluster.machine(leader).count < 61)
    expect(cluster.machine(leader).values).toEqual(cluster.machine(other).values)
    expect(appliedAtStart).toBeLessThan(5)
    expect(cluster.node(leader).store.replicaLog.purgeBoundary.index).toBeGreaterThan(20)
  })

  test('an added member receives the entire state, and a removed member cannot rejoin', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.until(cluster.member(1).propose(put('a')))
    await cluster.add(2)
    await cluster.until(cluster.member(1).change({ kind: 'add', id: 2, address: '2' }))
    expect(await cluster.until(cluster.member(2).propose(put('b')))).toBe(2)
    expect(cluster.machine(2).values).toEqual(cluster.machine(1).values)
    expect(Object.keys(cluster.member(2).status.members).map(Number)).toEqual([1, 2])

    await cluster.until(cluster.member(2).change({ kind: 'remove', id: 1 }))
    expect(await cluster.until(cluster.member(2).propose(put('c')))).toBe(3)
    expect(Object.keys(cluster.member(2).status.members).map(Number)).toEqual([2])
    for (const change of [
      { kind: 'add', id: 1, address: '1' },
      { kind: 'remove', id: 2 },
    ] as const)
      expect(await caught(cluster.until(cluster.member(2).change(change)))).toBeInstanceOf(
        InvalidArgumentError,
      )
  })

  test('accepts a membership change on a member with a stale membership', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.until(cluster.member(1).propose(put('a')))
    await cluster.add(2)
    await cluster.add(3)
    await cluster.until(cluster.member(1).change({ kind: 'add', id: 2, address: '2' }))
    const added = cluster.member(1).change({ kind: 'add', id: 3, address: '3' })
    expect(Object.keys(cluster.member(3).status.members).map(Number)).toEqual([1])
    await cluster.until(Promise.all([added, cluster.member(3).change({ kind: 'remove', id: 2 })]))
    expect(Object.keys(cluster.member(3).status.members).map(Number)).toEqual([1, 3])
  })

  test('reports each outcome without a quorum, and applies a retried proposal exactly once', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    await cluster.until(cluster.member(1).propose(put('a')))
    const leader = cluster.member(1).status.leader as number
    const other = 3 - leader
    // Keep the link open, so that the leader accepts a proposal before it notices the silence.
    cluster.network.inject(
      { kind: 'delay', from: other, delaySteps: 1e6 },
      { kind: 'delay', to: other, delaySteps: 1e6 },
    )
    const unknown = (await caught(
      cluster.until(cluster.member(leader).propose(put('b'), { idempotencyKey: 'b' })),
    )) as OutcomeUnknownError
    expect(unknown).toBeInstanceOf(OutcomeUnknownError)
    expect(await caught(cluster.until(cluster.member(leader).propose(put('c'))))).toBeInstanceOf(
      NotCommittedError,
    )
    expect(await caught(cluster.until(cluster.member(leader).read(() => 1)))).toBeInstanceOf(NoQuorumError)

    cluster.network.heal()
    await cluster.while(() => cluster.machine(other).count < 2)
    // Retry on both members, including the one that did not submit the original proposal.
    for (const id of [leader, other])
      expect(await cluster.until(cluster.member(id).propose(put('b'), { idempotencyKey: 'b' }))).toBe(2)
    cluster.node(other).powerOff()
    await cluster.node(other).start()
    expect(await cluster.until(cluster.member(other).propose(put('d')))).toBe(3)
  })

  test('deduplicates a proposal that is covered by a snapshot', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const [command, options] = [put('again'), { idempotencyKey: 'again' }]
    for (let at = 0; at < 2; at++)
      expect(await cluster.until(cluster.member(1).propose(command, options))).toBe(1)
    for (let at = 0; at < 12; at++) await cluster.until(cluster.member(1).propose(put('a', 'x'.repeat(1000))))
    await cluster.while(() => cluster.node(1).store.snapshots.list()[0]?.index === 1)
    cluster.node(1).powerOff()
    await cluster.node(1).start()
    expect(await caught(cluster.until(cluster.member(1).propose(command, options)))).toBeInstanceOf(
      ResultLostError,
    )
    expect(cluster.machine(1).count).toBe(13)
  })

  test('stops and reports the log index when the state machine throws', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    await cluster.until(cluster.member(1).propose(put('a')))
    const failed = await caught(cluster.until(cluster.member(1).propose(put('a', 'throw'))))
    expect(failed).toBeInstanceOf(OutcomeUnknownError)
    const failure = cluster.node(1).failure as MachineFailedError
    expect(failure).toBeInstanceOf(MachineFailedError)
    expect(failure.index).toBe(4)
    expect(failure.message).toMatch(/no such value/)
    expect(await caught(cluster.member(1).propose(put('b')))).toBeInstanceOf(ClosedError)
  })

  test('loses no data when two of three disks fill up, and resumes once space is freed', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    await cluster.until(cluster.member(1).propose(put('a')))
    for (const id of [1, 2]) cluster.node(id).failpoints.arm('log.commit.before', 'return(ENOSPC)')
    const failed = (await caught(
      cluster.until(cluster.member(3).propose(put('b'), { idempotencyKey: 'b' })),
    )) as OutcomeUnknownError
    expect(failed.code).toMatch(/OUTCOME_UNKNOWN|NOT_COMMITTED/)
    const full = [1, 2].map((id) => cluster.node(id))
    await cluster.while(() => full.some((node) => node.count('failed') === 0))
    for (const node of full) node.failpoints.disarmAll()
    await cluster.ready()
    expect(await cluster.until(cluster.member(1).propose(put('b'), { idempotencyKey: 'b' }))).toBe(2)
    expect(await cluster.until(cluster.member(3).read(() => cluster.machine(3).count))).toBe(2)
  })

  test('close() settles all pending operations', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const node = cluster.node(1)
    let acked = 0
    for (let steps = 0; steps < 40; steps++) {
      const member = cluster.member(1)
      const calls = [
        ...Array.from({ length: 3 }, () => member.propose(put('a', 'x'.repeat(4000)))),
        member.read(() => 0),
        member.change({ kind: 'add', id: 1, address: '1' }),
      ]
      const settled = Promise.allSettled(calls)
      for (let step = 0; step < steps; step++) await cluster.step()
      void caught(member.takeSnapshot())
      await cluster.until(Promise.all([member.close(), member.close()]))
      for (const [at, call] of (await settled).entries())
        if (call.status === 'rejected') expect(call.reason).toBeInstanceOf(HoldfastError)
        else if (at < 3) acked += 1
      node.powerOff()
      await node.start()
      // One tick in a single step, so that the next calls meet a member that has barely started.
      node.process?.advanceClock(1)
      await cluster.deliver()
    }
    expect(acked).toBeGreaterThan(0)
    expect(node.machine.count).toBeGreaterThanOrEqual(acked)
  })

  test('rejects the store of another member', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const node = cluster.node(1)
    node.powerOff()
    expect(await caught(node.start({ id: 2 }))).toBeInstanceOf(IdentityMismatchError)
  })

  test('a sole member never serves a stale read, however soon after a restart it arrives', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    for (let steps = 0; steps < 20; steps++) {
      const count = await cluster.until(cluster.member(1).propose(put('a')))
      cluster.node(1).powerOff()
      await cluster.node(1).start()
      for (let step = 0; step < steps; step++) await cluster.deliver()
      expect(await cluster.until(cluster.member(1).read(() => cluster.machine(1).count))).toBe(count)
    }
  })

  test('every member awaits a lazy thenable returned by apply', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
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

  test.for<[string, (entry: Uint8Array) => Uint8Array]>([
    ['proposal', (entry) => entry.subarray(0, -1)],
    ['command', (entry) => Buffer.from(entry).fill(0xff, entry.length - 1)],
    ['membership change', toInvalidChange],
  ])('the leader drops a malformed %s, and accepts the retransmission', async ([, corrupt]) => {
    const cluster = await TestCluster.start(protocol, 1, 2)
    const [leader, follower] = await cluster.ready()
    let proposals = 0
    follower.intercept(({ kind, body }) => (kind === 'proposal' && ++proposals === 1 ? corrupt(body) : body))
    expect(await cluster.write(follower.id)).toBe(1)
    expect([proposals, leader.count('failed'), leader.failure]).toEqual([2, 0, undefined])
  })

  test('an on-disk machine restarts and joins although its deadline has passed', async () => {
    const cluster = new TestCluster(protocol, [1])
    const onDisk = (disk: SimulatedDisk) => {
      const machine = new ListMachine(disk)
      // Each command sets a deadline, which lasts until an entry reaches it.
      let time = 0
      const applyBatch: ListMachine['applyBatch'] = (commands, through) => {
        time = through.time
        return ListMachine.prototype.applyBatch.call(machine, commands, through)
      }
      const nextDeadline = () => machine.list.map((command) => command.time + 1000).find((at) => at > time)
      return { machine: Object.assign(machine, { applyBatch, nextDeadline }) as never }
    }
    const disk = new SimulatedDisk()
    await cluster.add(1, onDisk(disk))
    await cluster.write(1)
    await cluster.until(cluster.member(1).takeSnapshot())
    cluster.node(1).powerOff()
    await cluster.ticks(20)
    await cluster.node(1).start(onDisk(disk.crash()))
    await cluster.add(2, onDisk(new SimulatedDisk()))
    await cluster.change(1, { kind: 'add', id: 2, address: '2' })
    expect([await cluster.write(1), await cluster.write(2)]).toEqual([2, 3])
  })

  test('rejects a store with an older cluster format', async () => {
    const node = (await TestCluster.start(protocol, 1)).node(1)
    writeIdentity(node.store.logStore, {
      formatVersion: 1,
      protocol,
      cluster: 'simulated',
      id: 1,
      clock: 'wall' as const,
      storageId: 1,
      starts: 1,
      runIds: [1],
      startIndexes: [0],
    })
    node.powerOff()
    expect(await caught(node.start())).toMatchObject({ code: 'HOLDFAST_FORMAT_VERSION', found: 1 })
  })
})

// Raft only: a Paxos read is a log entry, so no request number leaves the member.
engineTest('does not reuse ReadIndex contexts after a restart', async () => {
  const contexts: number[] = []
  const cluster = await TestCluster.start('raft', 1)
  const node = cluster.node(1)
  const startRaft: typeof startEtcdRaft = async (options) => {
    const engine = await startEtcdRaft(options)
    const readIndex = engine.readIndex.bind(engine)
    engine.readIndex = (context) => {
      contexts.push(context)
      readIndex(context)
    }
    return engine
  }
  for (const _ of ['first run', 'second run']) {
    node.powerOff()
    await node.start({ startRaft })
    await cluster.until(cluster.member(1).read(() => undefined))
  }
  expect(new Set(contexts).size).toBe(contexts.length)
})

// Raft only: a Paxos member has one write in flight at most.
engineTest('stops writing after a failed write, even while an earlier write is in flight', async () => {
  const cluster = await TestCluster.start('raft', 1)
  const node = cluster.node(1)
  node.powerOff()
  let now = 0
  // Simulate a slow disk, so that writes are asynchronous.
  await node.start({ runtime: { now: () => (now += 3), wallTime: () => 0, random: () => 1 } })
  await cluster.until(cluster.member(1).propose(put('a')))
  const { storage } = node.store as RaftStore
  const full = new Error('the disk is full')
  const save = vi
    .spyOn(storage, 'save')
    .mockReturnValueOnce(new Promise(() => {}))
    .mockRejectedValueOnce(full)
  for (const key of ['b', 'c', 'd']) {
    void caught(cluster.member(1).propose(put(key)))
    await cluster.deliver()
  }
  // Closing only flushes the commit index.
  expect(save.mock.calls.filter(([{ entries }]) => entries?.length)).toHaveLength(2)
  expect(node.failure).toBe(full)
})

// Raft only: a Paxos learner starts from a snapshot that already exists.
engineTest('the leader takes only one snapshot for a new member, even if saving is slow', async () => {
  const cluster = await TestCluster.start('raft', 1)
  await cluster.until(cluster.member(1).propose(put('a')))
  const state = cluster.machine(1).save()
  let finish = (): void => undefined
  const released = new Promise<void>((resolve) => {
    finish = resolve
  })
  async function* slowly(): AsyncGenerator<Uint8Array> {
    await released
    yield* state
  }
  const save = vi.spyOn(cluster.machine(1), 'save').mockImplementation(slowly as never)
  await cluster.add(2)
  const added = cluster.member(1).change({ kind: 'add', id: 2, address: '2' }, { timeoutMs: 60_000 })
  await cluster.ticks(100)
  finish()
  await cluster.until(added)
  expect(await cluster.until(cluster.member(2).read(() => cluster.machine(2).count))).toBe(1)
  await cluster.ticks(100)
  expect(save).toHaveBeenCalledTimes(1)
})
