/** Runs the appliers of several nodes on fake clocks, and compares the life of each lock with the real time. */
import { buffer } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { Applier, type StateMachine } from '../../src/state/index.ts'
import { type RaftEntry, RaftStorage } from '../../src/storage/raft/index.ts'
import { assertReaching, propertyParameters } from '../support/property-parameters.ts'

const yearMs = 365 * 86_400_000
const epochMs = 1e12

/** The real time since the start of the test, and what the clocks of the current process make of it. */
const world = { realMs: 0, systemErrorMs: 0, monotonicRate: 1 }
const trueTime = () => Math.floor(epochMs + world.realMs)

beforeEach(() => {
  Object.assign(world, { realMs: 0, systemErrorMs: 0, monotonicRate: 1 })
  const originals = [Date.now, performance.now]
  // A spy would record each of the many calls.
  Date.now = () => trueTime() + world.systemErrorMs
  performance.now = () => world.realMs * world.monotonicRate
  onTestFinished(() => {
    ;[Date.now, performance.now] = originals as [() => number, () => number]
  })
})

const stateless = (): StateMachine<string, undefined> => ({
  applyBatch: (commands) => commands.map(() => undefined),
  snapshot: () => ({ data: Buffer.of(0) }),
  restore: async (data) => void (await buffer(data)),
})

/** An entry with what only the test knows of it. */
interface Stamped {
  readonly entry: RaftEntry
  readonly time: number
  readonly encodedAtMs: number
}

class Node {
  readonly failpoints = new FailpointRegistry()
  readonly #fileSystem = new SimulatedDisk()
  storage!: RaftStorage
  applier!: Applier<string, undefined>
  /** The whole log, including what is purged. */
  log: Stamped[] = []

  async start(): Promise<this> {
    const options = { fileSystem: this.#fileSystem, failpoints: this.failpoints, segmentBytes: 8192 }
    this.storage = RaftStorage.open('/node', { ...options, create: true })
    this.applier = (await Applier.open(this.storage, stateless())).applier
    return this
  }

  async restart(downMs: number): Promise<void> {
    await this.applier.close()
    world.realMs += downMs
    await this.start()
  }

  /** Appends a command as the leader of `term`, `latencyMs` after it has encoded it. */
  propose(term: number, latencyMs = 0): Stamped {
    const time = this.applier.now()
    const { data } = this.applier.encode('lock')
    const entry = { index: this.log.length + 1, term, kind: 'command', data } as const
    const stamped = { entry, time, encodedAtMs: world.realMs }
    world.realMs += latencyMs
    this.save(term, [...this.log, stamped])
    return stamped
  }

  /** Makes `log` the log of this node. */
  save(term: number, log: readonly Stamped[]): void {
    const entries = log.slice(this.storage.log.purgeBoundary.index).map(({ entry }) => entry)
    this.storage.saveSync({ hardState: { currentTerm: term, votedFor: 1 }, entries })
    this.log = [...log]
  }

  async follow(term: number, leader: Node): Promise<void> {
    const [snapshot] = leader.storage.snapshots.list()
    const isMissing = snapshot && this.storage.log.match(snapshot).kind !== 'same'
    if (isMissing && snapshot.index > this.storage.log.purgeBoundary.index) {
      await this.storage.installSnapshot(snapshot, leader.storage.snapshots.open(snapshot.id))
      await this.applier.apply(snapshot)
    }
    this.save(term, leader.log)
  }
}

async function startNodes(count: number): Promise<Node[]> {
  return await Promise.all(Array.from({ length: count }, () => new Node().start()))
}

/** Proposes one command while the system's clock is a year ahead. */
function proposeFromTheFuture(node: Node, term = 1): Stamped {
  world.systemErrorMs = yearMs
  const stamped = node.propose(term)
  world.systemErrorMs = 0
  return stamped
}

const newestTime = (log: readonly Stamped[]) => Math.max(0, ...log.map(({ time }) => time))

const duration = fc.constantFrom(0, 0.25, 1, 1000, 59_000)
const step = fc.record({
  kind: fc.constantFrom('wait', 'propose', 'propose', 'replicate', 'apply', 'compact', 'restart', 'elect'),
  node: fc.nat(2),
  durationMs: duration,
})

/** A leader is cut off with an entry of its own. It follows a node that has just started, and may then lead again. */
const failover = fc
  .tuple(fc.nat(2), fc.nat(2), duration)
  .map(([next, last, durationMs]) => [
    { kind: 'restart', node: next, durationMs },
    ...['propose', 'elect', 'propose'].map((kind) => ({ kind, node: next, durationMs: 0 })),
    ...['replicate', 'elect'].map((kind) => ({ kind, node: last, durationMs: 0 })),
  ])

test('restarts and new leaders shorten no TTL, and the time of a leader keeps running', async () => {
  const unreached = new Set(['leader with unapplied entries', 'replaced entries', 'installed snapshot'])
  const steps = fc.array(fc.oneof({ weight: 8, arbitrary: step }, { weight: 1, arbitrary: failover }), {
    minLength: 10,
    maxLength: 30,
    size: 'max',
  })
  const property = fc.property(fc.boolean(), steps, async (wasWrong, history) => {
    const nodes = await startNodes(3)
    let [leader, term, committed] = [nodes[0] as Node, 1, 1]
    if (wasWrong) proposeFromTheFuture(leader)
    else leader.propose(term)
    for (const node of nodes) if (node !== leader) await node.follow(term, leader)
    let before = { time: leader.applier.now(), realMs: world.realMs }

    for (const { kind, node: number, durationMs } of history.flat()) {
      const node = nodes[number] as Node
      const committedId = (leader.log[committed - 1] as Stamped).entry
      const hasCommitted = node.log[committed - 1]?.entry === committedId
      if (kind === 'wait') world.realMs += durationMs
      else if (kind === 'propose') leader.propose(term, Math.min(durationMs, 1))
      else if (kind === 'restart') await node.restart(durationMs)
      else if (kind === 'replicate' && node !== leader) {
        const { log, applier } = node
        const { index } = applier.applied
        await node.follow(term, leader)
        if (log.some((stamped, at) => stamped !== leader.log[at])) unreached.delete('replaced entries')
        if (applier.applied.index > index) unreached.delete('installed snapshot')
        committed = leader.log.length
      } else if ((kind === 'apply' || kind === 'compact') && hasCommitted) {
        await node.applier.apply(committedId)
        if (kind === 'compact') await node.applier.compact({ keepPrevious: false })
      } else if (kind === 'elect' && hasCommitted && node !== leader) {
        ;[leader, term] = [node, term + 1]
        const entry = { index: node.log.length + 1, term, kind: 'noop' } as const
        node.save(term, [...node.log, { entry, time: 0, encodedAtMs: Number.NEGATIVE_INFINITY }])
        if (node.applier.applied.index < committed) unreached.delete('leader with unapplied entries')
        before = { time: node.applier.now(), realMs: world.realMs }
      }

      const now = leader.applier.now()
      if (kind === 'restart' && node === leader) before = { time: now, realMs: world.realMs }
      // Any entry could have granted a lock. It must not have aged by more than the real time, rounded up.
      leader.log.forEach(({ encodedAtMs }, at) => {
        const ageMs = now - newestTime(leader.log.slice(0, at + 1))
        expect(ageMs).toBeLessThanOrEqual(Math.ceil(world.realMs - encodedAtMs))
      })
      expect(now).toBeGreaterThanOrEqual(newestTime(leader.log))
      expect(now - before.time).toBeGreaterThanOrEqual(Math.floor(world.realMs - before.realMs))
      if (!wasWrong) expect(nodes.map(({ applier }) => applier.now())).toEqual(nodes.map(trueTime))
    }
    for (const { applier } of nodes) await applier.close()
  })
  await assertReaching(property, propertyParameters(100), () => [...unreached])
})

test('a new leader does not end a lock of 60 s that a restarted leader has just granted', async () => {
  const [first, second] = (await startNodes(2)) as [Node, Node]
  proposeFromTheFuture(first)
  await second.follow(1, first)
  await first.restart(59_000)
  const lock = first.propose(2)
  await second.follow(2, first)
  world.realMs += 1000
  expect(second.applier.now() - lock.time).toBe(1000)
})

test('the time of a busy leader runs on after its own clock is corrected', async () => {
  const node = await new Node().start()
  const { time } = proposeFromTheFuture(node)
  for (let count = 0; count < 400; count++) node.propose(1, 0.25)
  expect(node.applier.now() - time).toBe(100)
})

test.each(['saved', 'applied', 'compacted'])('a start counts from an entry that is %s', async (fate) => {
  const node = await new Node().start()
  const { entry, time } = proposeFromTheFuture(node)
  if (fate !== 'saved') await node.applier.apply(entry)
  if (fate === 'compacted') await node.applier.compact({ keepPrevious: false })
  await node.restart(5000)
  world.realMs += 7
  expect(node.applier.now() - time).toBe(7)
})

test('a wrong time is forgotten if its entry is never saved, or is replaced', async () => {
  const [wrong, follower] = (await startNodes(2)) as [Node, Node]
  world.systemErrorMs = yearMs
  wrong.applier.encode('lock')
  world.systemErrorMs = 0
  expect(wrong.applier.now()).toBe(trueTime())

  proposeFromTheFuture(wrong)
  follower.failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  await expect(follower.follow(1, wrong)).rejects.toMatchObject({ inDoubt: false })
  expect(follower.applier.now()).toBe(trueTime())

  follower.propose(2)
  await wrong.follow(2, follower)
  expect(wrong.applier.now()).toBe(trueTime())
})

test.each([0.9999, 1.0001])('a correct clock is followed if the monotonic one runs at %d', async (rate) => {
  world.monotonicRate = rate
  const node = await new Node().start()
  for (let count = 0; count < 200; count++) {
    world.realMs += count % 2 === 0 ? 0.3 : 600_000
    expect(Math.abs(node.propose(1).time - trueTime())).toBeLessThanOrEqual(1)
  }
})

test('a clock that stays an hour behind never sets the time back', async () => {
  const node = await new Node().start()
  const { time } = node.propose(1)
  world.systemErrorMs = -3_600_000
  world.realMs += yearMs
  expect(node.applier.now() - time).toBe(yearMs)
})

test('commands can still be encoded after one with the latest possible time', async () => {
  const { applier, storage } = await new Node().start()
  const { data } = applier.encode('lock', { time: Number.MAX_SAFE_INTEGER })
  storage.saveSync({
    hardState: { currentTerm: 1, votedFor: 1 },
    entries: [{ index: 1, term: 1, kind: 'command', data }],
  })
  world.realMs += 5
  expect(applier.now()).toBe(Number.MAX_SAFE_INTEGER)
  expect(() => applier.encode('lock')).not.toThrow()
})
