/** Runs the node of `examples/embed` under ordinary conditions that break no safety rule, so no simulation sees them. */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import type * as Engine from '../../../examples/embed/engine.ts'
import type { Message } from '../../../examples/embed/engine.ts'
import type * as Example from '../../../examples/embed/node.ts'
import { createRandom, FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { type ApplyResult, type Command, FileStateMachine } from '../../../src/api/kv.ts'
import { RaftStorage, type SnapshotInfo } from '../../../src/api/raft.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { installExample } from './embed-example.ts'

let example: typeof Example
let MessageType: typeof Engine.MessageType

beforeAll(async () => {
  await installExample()
  example = await import('../../../examples/embed/node.ts')
  MessageType = (await import('../../../examples/embed/engine.ts')).MessageType
}, 600_000)

const beforeSync = 'snapshot.finish.before_sync'

class Host {
  readonly id: number
  disk = new SimulatedDisk()
  readonly failpoints = new FailpointRegistry()
  storage!: RaftStorage
  machine!: FileStateMachine
  node!: Example.RaftNode<Command, ApplyResult>
  isCutOff = false

  constructor(id: number) {
    this.id = id
  }

  /** Includes those that are being written or deleted. */
  get snapshotsOnDisk(): string[] {
    return this.disk.readdirSync('/node/snapshots').map(({ name }) => name)
  }
}

const put = (key: string, value = Buffer.alloc(0)): Command => ({ kind: 'put', key: Buffer.from(key), value })
/** It replaces one key, so the state stays small. Its entry counts as a little more than {@link entryBytes}. */
const usualCommand = put('key', Buffer.alloc(1000))
const entryBytes = 1100

/**
 * A cluster whose clock is driven by the test. A node that stops or warns fails the test, unless the test
 * takes the error.
 *
 * @param compactAfter The number of usual commands between two compactions, while the state is smaller than them.
 */
async function startCluster(size: number, compactAfter: number) {
  const ids = Array.from({ length: size }, (_, at) => at + 1)
  const hosts = ids.map((id) => new Host(id))
  const errors: Error[] = []
  const warnings: Error[] = []
  const sent: Message[] = []
  // The engine draws its election timeouts from it.
  vi.spyOn(Math, 'random').mockImplementation(createRandom(testSeed, 'elections'))

  async function start(host: Host) {
    const { id, disk: fileSystem, failpoints } = host
    const options = { create: true, fileSystem, failpoints, segmentBytes: 65_536 }
    host.storage = RaftStorage.open('/node', options)
    host.machine = new FileStateMachine(host.storage, { segmentBytes: 65_536 })
    host.node = await example.startNode({
      id,
      ids,
      storage: host.storage,
      minCompactionBytes: compactAfter * entryBytes,
      machine: host.machine,
      onFailed: (error) => errors.push(error),
      onWarning: (error) => warnings.push(error),
      send(to, message) {
        const target = hosts[to - 1] as Host
        if (!host.isCutOff) sent.push(message)
        if (!host.isCutOff && !target.isCutOff) void setImmediate().then(() => target.node.receive(message))
      },
    })
  }

  /** Lets the nodes work, without advancing their clocks. */
  async function settle() {
    for (let turn = 0; turn < 5; turn++) {
      await Promise.all(hosts.map(({ disk }) => disk.idle()))
      await setImmediate()
    }
    if (errors[0]) throw errors[0]
  }

  async function tick(count: number, isDone = () => false) {
    for (let at = 0; at < count && !isDone(); at++) {
      for (const { node } of hosts) void node.tick()
      await settle()
    }
  }

  async function until(isDone: () => boolean) {
    await tick(1000, isDone)
    assert(isDone(), `${isDone} stayed false`)
  }

  async function elect(): Promise<Host> {
    const isLeader = ({ node, isCutOff }: Host) => node.status().isLeader && !isCutOff
    await until(() => hosts.some(isLeader))
    await settle()
    return hosts.find(isLeader) as Host
  }

  async function commit(leader: Host, count: number, command = usualCommand) {
    for (let at = 0; at < count; at++) {
      await leader.node.propose(command).catch((error) => assert.fail(errors[0] ?? error))
      await settle()
    }
  }

  for (const host of hosts) await start(host)
  onTestFinished(async () => {
    for (const { node } of hosts) await node.close()
    expect(warnings).toEqual([])
  })
  const leader = await elect()
  const followers = hosts.filter((host) => host !== leader)
  const terms = () => hosts.map(({ node }) => node.status().term)
  return {
    hosts,
    leader,
    followers,
    start,
    settle,
    tick,
    until,
    elect,
    commit,
    terms,
    errors,
    warnings,
    sent,
  }
}

const appliedBy = ({ machine }: Host) => machine.applied().revision

test('a leader whose snapshot is held keeps its term, and keeps committing', async () => {
  const { leader, tick, commit, terms } = await startCluster(3, 10)
  const before = terms()
  leader.failpoints.arm(beforeSync, 'pause')
  await commit(leader, 10)
  await leader.failpoints.whenHeld(beforeSync)
  await tick(100)
  expect(terms()).toEqual(before)
  await commit(leader, 30)
  expect(leader.snapshotsOnDisk).toHaveLength(1)
})

test('a leader whose snapshot blocks apply keeps its term, and answers its commands even once it is deposed', async () => {
  const { leader, followers, tick, until, commit, terms } = await startCluster(3, 10)
  const before = terms()
  const snapshot = leader.machine.snapshot.bind(leader.machine)
  Object.assign(leader.machine, { snapshot: async () => ({ ...(await snapshot()), isPinned: false }) })
  leader.failpoints.arm(beforeSync, 'pause')
  await commit(leader, 10)
  await leader.failpoints.whenHeld(beforeSync)
  const results = Promise.all([1, 2, 3].map(() => leader.node.propose(usualCommand)))
  await tick(100)
  expect([terms(), [leader, ...followers].map(appliedBy)]).toEqual([before, [10, 13, 13]])
  leader.isCutOff = true
  await until(() => !leader.node.status().isLeader)
  leader.failpoints.disarm(beforeSync)
  await until(() => appliedBy(leader) === 13)
  expect(await results).toHaveLength(3)
})

test('a deposed leader answers a committed command that it applies together with a long backlog', async () => {
  const { leader, settle, tick, until, elect, commit } = await startCluster(3, 10_000)
  const applyBatch = leader.machine.applyBatch.bind(leader.machine)
  const held: (() => void)[] = []
  vi.spyOn(leader.machine, 'applyBatch').mockImplementation((...batch) =>
    new Promise<void>((resume) => held.push(resume)).then(() => applyBatch(...batch)),
  )
  const outcomes: Promise<unknown>[] = []
  for (const key of ['a', 'b']) {
    outcomes.push(leader.node.propose(put(key)).catch((error) => error))
    await settle()
  }
  leader.isCutOff = true
  await commit(await elect(), 4, put('large', Buffer.alloc(200_000)))
  await until(() => !leader.node.status().isLeader)
  leader.isCutOff = false
  await tick(20)
  // Heartbeats arrive between the batches.
  for (; appliedBy(leader) < 6; await tick(2)) held.shift()?.()
  expect(await Promise.all(outcomes)).toMatchObject([{ code: 'OK' }, { code: 'OK' }])
})

test('a follower whose machine was held up applies its backlog in one batch', async () => {
  const { leader, followers, until, commit } = await startCluster(3, 1000)
  const [slow] = followers as [Host]
  const applyBatch = slow.machine.applyBatch.bind(slow.machine)
  let resume = (): void => undefined
  const resumed = new Promise<void>((resolve) => (resume = resolve))
  const batches = vi
    .spyOn(slow.machine, 'applyBatch')
    .mockImplementation((...batch) => resumed.then(() => applyBatch(...batch)))
  await commit(leader, 50)
  resume()
  await until(() => appliedBy(slow) === 50)
  expect(batches).toHaveBeenCalledTimes(2)
})

test.for([170, 210])(
  'a follower on a slow link that was down for %i ticks needs at most two snapshots',
  async (downTicks) => {
    const { leader, followers, tick, commit } = await startCluster(3, 20)
    const [slow] = followers as [Host]
    await commit(leader, 1, put('large', Buffer.alloc(400_000)))
    // The link carries five times what the leader appends, and a snapshot takes it 16 ticks.
    const bytesPerTick = 25_000
    const inFlight: { arrival: number; message: Message }[] = []
    let [now, busyUntil, snapshots] = [0, 0, 0]
    const { receive } = slow.node
    slow.node.receive = async (message) => {
      const isSnapshot = message.type === MessageType.MsgSnap
      if (!isSnapshot && busyUntil > now + 2) return // The send buffer is full.
      if (isSnapshot) snapshots += 1
      const bytes = isSnapshot ? message.snapshot.data.bytes.length : message.entries.length * 1000
      busyUntil = Math.max(busyUntil, now) + bytes / bytesPerTick
      inFlight.push({ arrival: busyUntil, message })
    }
    for (; now < downTicks + 150; now++) {
      slow.isCutOff = now < downTicks
      while (inFlight[0] && inFlight[0].arrival <= now) void receive(inFlight.shift()?.message as Message)
      await Promise.all(Array.from({ length: 5 }, () => leader.node.propose(usualCommand)))
      await tick(1)
    }
    expect(appliedBy(leader) - appliedBy(slow)).toBeLessThanOrEqual(15)
    expect([1, 2]).toContain(snapshots)
  },
)

test('a follower that was cut off deposes no leader, and a leader that is cut off gives up its proposals', async () => {
  const { leader, followers, tick, terms } = await startCluster(3, 10)
  const [follower] = followers as [Host]
  const before = terms()
  follower.isCutOff = true
  await tick(50)
  follower.isCutOff = false
  await tick(50)
  expect(terms()).toEqual(before)

  leader.isCutOff = true
  let rejection: unknown
  leader.node.propose(put('key')).catch((error) => (rejection = error))
  await tick(50)
  expect(rejection).toBeInstanceOf(example.NotLeaderError)
})

test('a received snapshot waits for the local one, and changes no term while it is held', async () => {
  const { leader, followers, tick, until, commit, terms } = await startCluster(3, 10)
  const [slow] = followers as [Host]
  const before = terms()
  await commit(leader, 15)
  slow.failpoints.arm(beforeSync, 'pause')
  await commit(leader, 10)
  await slow.failpoints.whenHeld(beforeSync)
  slow.isCutOff = true
  await commit(leader, 40)
  slow.isCutOff = false
  await tick(100)
  expect(slow.snapshotsOnDisk).toHaveLength(2)
  expect(appliedBy(slow)).toBe(25)

  slow.failpoints.disarm(beforeSync)
  await until(() => appliedBy(slow) === 65)
  expect(terms()).toEqual(before)
})

test(`no disk ever holds three snapshots, while followers fall behind and restart (seed ${testSeed})`, async () => {
  const { hosts, leader, followers, start, until, commit } = await startCluster(3, 10)
  const random = createRandom(testSeed, 'load')
  const most = new Map<Host, number>()
  for (const host of hosts) {
    const { disk } = host
    disk.onCall = function count() {
      disk.onCall = undefined // Listing the directory is a call too.
      most.set(host, Math.max(most.get(host) ?? 0, host.snapshotsOnDisk.length))
      disk.onCall = count
      return undefined
    }
  }
  for (let round = 0; round < 30; round++) {
    const follower = followers[Math.floor(2 * random())] as Host
    follower.isCutOff = random() < 0.6
    await commit(leader, Math.floor(50 * random()))
    if (random() < 0.3) {
      await follower.node.close()
      await start(follower)
    }
    follower.isCutOff = false
    await until(() => appliedBy(follower) === appliedBy(leader))
  }
  expect([...most.values()]).toEqual([2, 2, 2])
})

test.for(['is stopped', 'runs'])(
  'a node on a disk with room for two snapshots loses nothing if the newer is damaged while it %s',
  async (state) => {
    const { leader: host, start, elect, until, commit } = await startCluster(1, 10)
    await commit(host, 31)
    await until(() => host.storage.snapshots.usable()[0]?.index === 31)
    const [newest, older] = host.storage.snapshots.usable()
    expect(older?.index).toBe(21)
    host.disk.flipBit(`/node/snapshots/${newest?.id}/data`, 1000)
    host.disk.onCall = function refuseThird({ syscall, path }) {
      if (syscall !== 'write' || !path.endsWith('.staging/data')) return undefined
      host.disk.onCall = undefined // Listing the directory is a call too.
      const isFull = host.snapshotsOnDisk.length > 2
      host.disk.onCall = refuseThird
      return isFull ? { kind: 'error', code: 'ENOSPC' } : undefined
    }

    if (state === 'is stopped') {
      await host.node.close()
      await start(host)
      await elect()
    }
    expect(appliedBy(host)).toBe(31)
    await commit(host, 30)
    await until(() => (host.storage.snapshots.usable()[1]?.index ?? 0) > 31)
  },
)

/** Returns a message with a snapshot of a later term, which a node of another cluster has taken. */
async function snapshotFor(host: Host): Promise<Message> {
  const { leader: donor, start, elect, commit, until } = await startCluster(1, 10)
  while (donor.node.status().term <= host.node.status().term) {
    await donor.node.close()
    await start(donor)
    await elect()
  }
  await commit(donor, 10)
  await until(() => donor.storage.snapshots.list().length > 0)
  const [info] = donor.storage.snapshots.list() as [SnapshotInfo]
  const { term } = info
  const data = { info, bytes: await buffer(donor.storage.snapshots.open(info.id)) }
  return {
    type: MessageType.MsgSnap,
    from: `${(host.id % 3) + 1}`,
    term,
    snapshot: { data, metadata: { ...info, confState: { voters: ['1', '2', '3'] } } },
  } as unknown as Message
}

test('a snapshot of a new term that was published just before a stop is installed by the restart', async () => {
  const { leader: host, start, settle } = await startCluster(3, 10)
  host.isCutOff = true
  host.failpoints.arm('snapshot.finish.after_publish', 'pause')
  const message = await snapshotFor(host)
  void host.node.receive(message)
  await host.failpoints.whenHeld('snapshot.finish.after_publish')
  const killed = host.disk.kill()
  void host.node.close().catch(() => undefined)
  host.disk = killed
  await start(host)
  await settle()
  expect(host.machine.applied().index).toBe(message.snapshot.metadata.index)
})

test.for(['is cut short', 'does not fit'])('a snapshot that %s is never acknowledged', async (fault) => {
  const { leader, followers, start, settle, until, commit, errors, sent } = await startCluster(3, 10)
  const [follower] = followers as [Host]
  follower.isCutOff = true
  await commit(leader, 40)
  const { lastIndex } = follower.storage.log
  const { receive } = follower.node
  if (fault === 'does not fit') follower.failpoints.arm('snapshot.write', '1*return(ENOSPC)')
  else
    follower.node.receive = (message) => {
      if (message.type === MessageType.MsgSnap)
        message.snapshot.data.bytes = message.snapshot.data.bytes.subarray(0, -1)
      return receive(message)
    }
  follower.isCutOff = false
  sent.length = 0
  await expect(until(() => false)).rejects.toThrow(/SHA-256|no_space/)
  errors.length = 0
  await settle()
  const accepted = sent.filter(
    ({ type, from, reject }) => type === MessageType.MsgAppResp && from === `${follower.id}` && !reject,
  )
  expect(accepted.filter(({ index }) => index > lastIndex)).toEqual([])

  await follower.node.close()
  await start(follower)
  await until(() => appliedBy(follower) === 40)
})

test('nodes whose snapshots are rejected keep committing, and compact once there is room', async () => {
  const { hosts, leader, commit, until, warnings } = await startCluster(3, 10)
  for (const { failpoints } of hosts) failpoints.arm('snapshot.write', 'return(ENOSPC)')
  await commit(leader, 35)
  // Each node has tried again after every ten entries, and not after each one.
  expect(warnings.splice(0)).toMatchObject(Array(9).fill({ reason: 'no_space' }))
  for (const { failpoints } of hosts) failpoints.disarm('snapshot.write')
  await commit(leader, 10)
  await until(() => hosts.every(({ storage }) => storage.snapshots.list().length === 1))
})

test('a leader whose snapshots are corrupt takes another for the follower that needs one', async () => {
  const { leader, followers, commit, until, warnings } = await startCluster(3, 10)
  const [follower] = followers as [Host]
  follower.isCutOff = true
  await commit(leader, 35)
  for (const id of leader.snapshotsOnDisk) leader.disk.flipBit(`/node/snapshots/${id}/data`, 100)
  follower.isCutOff = false
  await until(() => appliedBy(follower) === 35)
  expect(warnings.splice(0)).toMatchObject([{ kind: 'corrupt' }, { kind: 'corrupt' }])
})

test.for<[string, unknown, RegExp]>([
  ['a TTL that is a string', { ...put('key'), ttlMs: '500' }, /ttlMs must be a number/],
  ['a string in place of a command', 'put', /kind must be one of/],
  ['a command that would block it', put('key', Buffer.alloc(5 * 2 ** 20)), /would exceed/],
])('a leader rejects %s, and keeps working', async ([, command, message]) => {
  const { leader, commit } = await startCluster(3, 10)
  const rejection = await leader.node.propose(command as Command).catch((error) => error)
  expect(rejection.message).toMatch(message)
  expect(rejection).not.toBeInstanceOf(example.NotLeaderError)
  await commit(leader, 20)
})

test('a leader limits a burst, and gives each command that it accepts its own result', async () => {
  const { leader } = await startCluster(1, 10_000)
  // Every second command finds that the key of the one before it exists.
  const create = (at: number) =>
    leader.node.propose({
      kind: 'cas',
      key: Buffer.from(`${at >> 1}`),
      expected: null,
      value: Buffer.alloc(1),
    })
  const outcomes = await Promise.all(
    Array.from({ length: 3000 }, (_, at) =>
      create(at).then(
        ({ code }) => code,
        ({ name }) => name,
      ),
    ),
  )
  expect(outcomes).toEqual(
    outcomes.map((_, at) => (at >= 1000 ? 'RangeError' : at % 2 === 0 ? 'OK' : 'CAS_MISMATCH')),
  )
  expect(await create(3000)).toMatchObject({ code: 'OK' })
})

test('a quiet node compacts before its table of terms needs a file of its own', async () => {
  const { leader: host, start, elect } = await startCluster(1, 10_000)
  for (let election = 0; election < 350; election++) {
    await host.node.close()
    await start(host)
    await elect()
    expect(host.disk.readdirSync('/node').filter(({ name }) => name.startsWith('value-'))).toEqual([])
  }
})
