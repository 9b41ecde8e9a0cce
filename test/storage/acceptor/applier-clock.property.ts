/** The applier's clock under Paxos. `test/state/applier-clock.property.ts` has the same checks for Raft. */
import * as fc from 'fast-check'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { commit, elect, type Member, openMember, read, replicate, snapshotOf } from './fixtures.ts'

const yearMs = 365 * 86_400_000

/** The real time since the start of the test, and the error of the system's clock. */
const world = { realMs: 0, systemErrorMs: 0 }
const trueTime = () => Math.floor(1e12 + world.realMs)

beforeEach(() => {
  Object.assign(world, { realMs: 0, systemErrorMs: 0 })
  const originals = [Date.now, performance.now]
  Date.now = () => trueTime() + world.systemErrorMs
  performance.now = () => world.realMs
  onTestFinished(() => {
    ;[Date.now, performance.now] = originals as [() => number, () => number]
  })
})

interface Stamp {
  readonly data: Uint8Array
  readonly time: number
  readonly encodedAtMs: number
}

/** Appends a command `latencyMs` after it was encoded, by a clock that is `errorMs` ahead. */
async function propose({ acceptor, applier }: Member, { latencyMs = 0, errorMs = 0 } = {}): Promise<Stamp> {
  world.systemErrorMs = errorMs
  const stamp = { time: applier.now(), data: applier.encode('lock').data, encodedAtMs: world.realMs }
  world.systemErrorMs = 0
  world.realMs += latencyMs
  expect(await acceptor.append(acceptor.promise, [stamp.data])).toMatchObject({ kind: 'accepted' })
  return stamp
}

async function restart({ applier, disk }: Member, downMs: number): Promise<Member> {
  await applier.close()
  world.realMs += downMs
  return await openMember({}, disk)
}

async function compact({ applier }: Member): Promise<void> {
  await applier.apply()
  await applier.compact({ keepPrevious: false })
}

const newestTime = (log: readonly Stamp[]) => Math.max(0, ...log.map(({ time }) => time))

const duration = fc.constantFrom(0, 0.25, 1, 1000, 59_000)
const step = fc.record({
  kind: fc.constantFrom(
    'wait',
    'propose',
    'propose',
    'send one',
    'replicate',
    'apply',
    'compact',
    'restart',
    'elect',
  ),
  node: fc.nat(2),
  other: fc.constantFrom(1, 2),
  durationMs: duration,
})

/**
 * A leader is cut off with an entry of its own. It follows a node that has just started, and may then lead
 * again.
 */
const failover = fc
  .tuple(fc.nat(2), fc.nat(2), fc.constantFrom(1, 2), duration)
  .map(([next, last, other, durationMs]) => [
    { kind: 'restart', node: next, other, durationMs },
    ...['propose', 'elect', 'propose'].map((kind) => ({ kind, node: next, other, durationMs: 0 })),
    ...['replicate', 'elect'].map((kind) => ({ kind, node: last, other, durationMs: 0 })),
  ])

test('restarts, new leaders, replaced entries and installations shorten no TTL', async () => {
  const unreached = new Set(['replaced entries', 'installed snapshot', 'leader before its restore'])
  const steps = fc.array(fc.oneof({ weight: 8, arbitrary: step }, { weight: 1, arbitrary: failover }), {
    minLength: 10,
    maxLength: 30,
    size: 'max',
  })
  const property = fc.property(fc.boolean(), steps, async (wasWrong, history) => {
    const nodes = [await openMember(), await openMember(), await openMember()]
    const nodeAt = (at: number) => nodes[at % 3] as Member
    let leader = nodeAt(0)
    await elect(leader, nodeAt(1))
    const stamps = [await propose(leader, { errorMs: wasWrong ? yearMs : 0 })]
    await commit(leader, [], nodeAt(1), nodeAt(2))
    let decided: readonly Stamp[] = [...stamps]
    const logOf = ({ acceptor: { logStore: log } }: Member): Stamp[] => [
      ...decided.slice(0, log.firstIndex),
      ...log
        .read(log.firstIndex, log.nextIndex)
        .map((entry) => stamps.find(({ data }) => compareBytes(data, entry) === 0) as Stamp),
    ]
    const awaitsRestore = ({ acceptor, applier }: Member) =>
      applier.applied.index < acceptor.logStore.firstIndex
    let before = { time: leader.applier.now(), realMs: world.realMs }

    for (const { kind, node: at, other, durationMs } of history.flat()) {
      const [node, mayCountAnew] = [nodeAt(at), awaitsRestore(leader)]
      const log = logOf(node)
      if (kind === 'wait') world.realMs += durationMs
      else if (kind === 'propose') stamps.push(await propose(leader, { latencyMs: Math.min(durationMs, 1) }))
      else if (kind === 'restart') nodes[at] = await restart(node, durationMs)
      else if (kind === 'apply') await node.applier.apply()
      else if (kind === 'compact') await compact(node)
      else if (kind === 'send one') {
        const from = Math.max(node.acceptor.decided, leader.acceptor.logStore.firstIndex)
        await node.acceptor.accept(read(leader, from, { maxEntries: 1 }))
      } else if (kind === 'replicate' && node !== leader) {
        await commit(leader, [], node)
        decided = logOf(leader)
        if (log.some((stamp, index) => stamp !== decided[index])) unreached.delete('replaced entries')
        if (awaitsRestore(node)) unreached.delete('installed snapshot')
      }
      const isElection = kind === 'elect' || (kind === 'restart' && node === leader)
      if (isElection) {
        leader = nodeAt(at)
        await elect(leader, nodeAt(at + other))
      }

      const [now, leaderLog] = [leader.applier.now(), logOf(leader)]
      if (isElection || mayCountAnew) before = { time: now, realMs: world.realMs }
      // Any entry could have granted a lock. It must not have aged by more than the real time, rounded up.
      leaderLog.forEach(({ encodedAtMs }, index) => {
        const ageMs = now - newestTime(leaderLog.slice(0, index + 1))
        expect(ageMs).toBeLessThanOrEqual(Math.ceil(world.realMs - encodedAtMs))
      })
      if (awaitsRestore(leader)) unreached.delete('leader before its restore')
      else expect(now).toBeGreaterThanOrEqual(newestTime(leaderLog))
      expect(now - before.time).toBeGreaterThanOrEqual(Math.floor(world.realMs - before.realMs))
      if (!wasWrong) expect(nodes.map(({ applier }) => applier.now())).toEqual(nodes.map(trueTime))
    }
    for (const { applier } of nodes) await applier.close()
  })
  await assertReaching(property, propertyParameters(15), () => [...unreached])
})

test('a new leader does not end a lock of 60 s that a restarted leader has just granted', async () => {
  const [old, second] = [await openMember(), await openMember()]
  await elect(old, second)
  await propose(old, { errorMs: yearMs })
  await commit(old, [], second)
  const first = await restart(old, 59_000)
  await elect(first, second)
  const lock = await propose(first)
  await replicate(first, second)
  world.realMs += 1000
  expect(second.applier.now() - lock.time).toBe(1000)
})

test('the time of a busy leader runs on after its own clock is corrected', async () => {
  const leader = await openMember()
  await elect(leader)
  const { time } = await propose(leader, { errorMs: yearMs })
  for (let count = 0; count < 40; count++) await propose(leader, { latencyMs: 0.25 })
  expect(leader.applier.now() - time).toBe(10)
})

test.each(['stored', 'compacted'])('a start counts from an entry that is %s', async (fate) => {
  const leader = await openMember()
  await elect(leader)
  const { time } = await propose(leader, { errorMs: yearMs })
  if (fate === 'compacted') await commit(leader, []).then(() => compact(leader))
  const { applier } = await restart(leader, 5000)
  world.realMs += 7
  expect(applier.now() - time).toBe(7)
})

test('a wrong time is forgotten if its entry is only buffered, or is rejected', async () => {
  const [wrong, follower] = [await openMember(), await openMember()]
  await elect(wrong)
  await propose(wrong, { errorMs: yearMs })
  await propose(wrong)
  expect(await follower.acceptor.accept(read(wrong, 0, { maxEntries: 1 }))).toMatchObject({ from: 1 })
  expect(follower.applier.now()).toBe(trueTime())
  follower.failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  await expect(follower.acceptor.accept(read(wrong, 1))).rejects.toMatchObject({ inDoubt: false })
  expect(follower.applier.now()).toBe(trueTime())
})

test.each(['a new round', 'a snapshot'])('a wrong time is forgotten if %s replaces its entry', async (by) => {
  const [wrong, next] = [await openMember(), await openMember()]
  await next.acceptor.prepare(await elect(wrong))
  await propose(wrong, { errorMs: yearMs })
  await elect(next)
  await commit(next, ['lock'])
  if (by === 'a new round') await replicate(next, wrong)
  else {
    await compact(next)
    const { info, data } = await snapshotOf(next)
    await wrong.acceptor.installSnapshot(info, data)
  }
  expect(wrong.applier.now()).toBe(trueTime())
})

test('an installation forgets a wrong time, whichever of its reads fails', async () => {
  for (let reads = 0, hasFailed = true; hasFailed; reads++) {
    hasFailed = false
    const observer = { onFailure: () => (hasFailed = true) }
    const [wrong, next] = [await openMember({ observer }), await openMember()]
    await next.acceptor.prepare(await elect(wrong))
    await propose(wrong, { errorMs: yearMs })
    await elect(next)
    await commit(next, ['lock'])
    await compact(next)
    const { info, data } = await snapshotOf(next)
    wrong.failpoints.arm('log.read', `${'1*off->'.repeat(reads)}1*return`)
    const install = () => wrong.acceptor.installSnapshot(info, data)
    await install().catch(install)
    expect(wrong.applier.now(), `read ${reads}`).toBe(trueTime())
    await wrong.applier.close()
  }
})

test('an installation keeps the time of the entries after its snapshot, whichever of its reads fails', async () => {
  for (let reads = 0, hasFailed = true; hasFailed; reads++) {
    hasFailed = false
    const observer = { onFailure: () => (hasFailed = true) }
    const [leader, follower] = [await openMember(), await openMember({ observer })]
    const ballot = await elect(leader, follower)
    await propose(leader)
    const { time } = await propose(leader, { errorMs: yearMs })
    await replicate(leader, follower)
    leader.acceptor.decide(ballot, new Map([[1, { kind: 'accepted', ballot, length: 1 }]]), 1)
    await compact(leader)
    const { info, data } = await snapshotOf(leader)
    follower.failpoints.arm('log.read', `${'1*off->'.repeat(reads)}1*return`)
    const install = () => follower.acceptor.installSnapshot(info, data)
    const installed = await install().catch(() => undefined)
    expect(installed === undefined, `read ${reads} is reported`).toBe(hasFailed)
    expect(installed ?? (await install()), `read ${reads}`).toMatchObject({ upTo: 1 })
    expect(follower.applier.now(), `read ${reads}`).toBe(time)
    await follower.applier.close()
  }
})

test.each(['adds', 'replaces'])(
  'an installation allows for a wrong time that its observer %s',
  async (change) => {
    let onOperation = () => {}
    const follower = await openMember({ observer: { onOperation: () => onOperation() } })
    const [leader, next] = [await openMember(), await openMember()]
    await elect(leader, follower, next)
    await commit(leader, ['lock'], next)
    await propose(leader, { errorMs: yearMs })
    if (change === 'replaces') {
      await follower.acceptor.accept({ ...read(leader, 0), decided: 0 })
      await elect(next)
      await propose(next)
    }
    const message = read(change === 'adds' ? leader : next, 1)
    await compact(leader)
    const { info, data } = await snapshotOf(leader)
    let reply: Promise<unknown> | undefined
    onOperation = () => {
      if (follower.acceptor.logStore.firstIndex === 0) return
      onOperation = () => {}
      reply = follower.acceptor.accept(message)
    }
    await follower.acceptor.installSnapshot(info, data)
    expect(await reply).toMatchObject({ kind: 'accepted', length: 2 })
    expect(follower.applier.now() - trueTime()).toBe(change === 'adds' ? yearMs : 0)
  },
)

test('the time runs on from an applied entry that a replaced one was hiding during an installation', async () => {
  let onOperation = () => {}
  const old = await openMember({ observer: { onOperation: () => onOperation() } })
  const leader = await openMember()
  await leader.acceptor.prepare(await elect(old))
  await propose(old, { errorMs: 2 * yearMs })
  await elect(leader)
  await commit(leader, ['lock'])
  await compact(leader)
  const { time } = await propose(leader, { errorMs: yearMs })
  await commit(leader, [])
  const { info, data } = await snapshotOf(leader)
  let reply: Promise<unknown> | undefined
  onOperation = () => {
    if (old.acceptor.logStore.firstIndex === 0) return
    onOperation = () => {}
    reply = old.acceptor.accept(read(leader, 1))
  }
  await old.acceptor.installSnapshot(info, data)
  expect(await reply).toMatchObject({ kind: 'accepted', length: 2 })
  await elect(old)
  await old.applier.apply()
  world.realMs += 7
  expect(old.applier.now() - time).toBe(7)
})
