/** Runs the node of `examples/embed` under ordinary conditions that break no safety rule, so no simulation sees them. */
import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest'
import type * as Example from '../../../examples/embed/node.ts'
import { createRandom, FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { installExample } from './embed-example.ts'

let example: typeof Example

beforeAll(async () => {
  await installExample()
  example = await import('../../../examples/embed/node.ts')
}, 600_000)

const beforeSync = 'snapshot.finish.before_sync'

class Host {
  readonly id: number
  disk = new SimulatedDisk()
  readonly failpoints = new FailpointRegistry()
  storage!: RaftStorage<Example.EntryData>
  node!: Awaited<ReturnType<typeof Example.startNode>>
  isCutOff = false

  constructor(id: number) {
    this.id = id
  }

  /** Includes those that are being written or deleted. */
  get snapshotsOnDisk(): string[] {
    return this.disk.readdirSync('/node/snapshots').map(({ name }) => name)
  }

  stop() {
    this.node.close()
    this.storage.close()
  }
}

/** A cluster whose clock is driven by the test. Any node that stops fails the test. */
async function startCluster(size: number, snapshotAfterEntries: number) {
  const ids = Array.from({ length: size }, (_, at) => at + 1)
  const hosts = ids.map((id) => new Host(id))
  let failure: Error | undefined
  // The engine draws its election timeouts from it.
  vi.spyOn(Math, 'random').mockImplementation(createRandom(testSeed, 'elections'))

  async function start(host: Host) {
    const { id, disk: fileSystem, failpoints } = host
    const options = { create: true, fileSystem, failpoints, segmentBytes: 65_536, codec: example.codec }
    host.storage = RaftStorage.open('/node', options)
    host.node = await example.startNode({
      id,
      ids,
      storage: host.storage,
      snapshotAfterEntries,
      onFailed: (error) => (failure ??= error),
      send(to, message) {
        const target = hosts[to - 1] as Host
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
    if (failure) throw failure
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

  async function commit(leader: Host, count: number, command = 'command') {
    for (let at = 0; at < count; at++) {
      await leader.node.propose(command).catch((error) => assert.fail(failure ?? error))
      await settle()
    }
  }

  for (const host of hosts) await start(host)
  onTestFinished(() => {
    for (const host of hosts) host.stop()
  })
  const leader = await elect()
  const followers = hosts.filter((host) => host !== leader)
  const terms = () => hosts.map(({ node }) => node.status().term)
  return { hosts, leader, followers, start, settle, tick, until, elect, commit, terms }
}

const appliedBy = ({ node }: Host) => node.status().applied.length

test('a leader whose snapshot is held keeps its term, and keeps committing', async () => {
  const { leader, tick, commit, terms } = await startCluster(3, 10)
  const before = terms()
  leader.failpoints.arm(beforeSync, 'pause')
  await commit(leader, 9)
  await leader.failpoints.whenHeld(beforeSync)
  await tick(100)
  expect(terms()).toEqual(before)
  await commit(leader, 30)
  expect(leader.snapshotsOnDisk).toHaveLength(1)
})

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
  leader.node.propose('command').catch((error) => (rejection = error))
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
      follower.stop()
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
    await commit(host, 1, 'x'.repeat(2_000_000))
    await commit(host, 30)
    await until(() => host.storage.snapshots.usable()[0]?.index === 30)
    const [newest, older] = host.storage.snapshots.usable()
    expect(older?.index).toBe(20)
    host.disk.flipBit(`/node/snapshots/${newest?.id}/data`, 1000)
    host.disk.capacityBytes = host.disk.usedBytes + 1_000_000

    if (state === 'is stopped') {
      host.stop()
      await start(host)
      await elect()
    }
    expect(appliedBy(host)).toBe(31)
    await commit(host, 30)
    await until(() => (host.storage.snapshots.usable()[1]?.index ?? 0) > 30)
  },
)

test('a snapshot of a new term that was published just before a stop is installed by the restart', async () => {
  const { leader: host, start, settle } = await startCluster(3, 10)
  host.isCutOff = true
  host.failpoints.arm('snapshot.finish.after_publish', 'pause')
  const term = host.node.status().term + 1
  const metadata = { index: 50, term, confState: { voters: ['1', '2', '3'] } }
  const { MessageType } = await import('../../../examples/embed/engine.ts')
  const from = `${(host.id % 3) + 1}`
  const message = { type: MessageType.MsgSnap, from, term, snapshot: { data: ['a'], metadata } }
  void host.node.receive(message as Parameters<typeof host.node.receive>[0])
  await host.failpoints.whenHeld('snapshot.finish.after_publish')
  const killed = host.disk.kill()
  host.stop()
  host.disk = killed
  await start(host)
  await settle()
  expect(host.node.status().applied).toEqual(['a'])
})

test.for<[string, unknown, RegExp]>([
  ['half an emoji', 'Thanks 😀'.slice(0, 8), /surrogate/],
  ['a value that no snapshot could hold', 1n, /must be a string/],
  ['a command that is too large as JSON', '\0'.repeat(40_000_000), /would exceed/],
])('a leader rejects %s, and keeps working', async ([, command, message]) => {
  const { leader, commit } = await startCluster(3, 10)
  const rejection = await leader.node.propose(command as string).catch((error) => error)
  expect(rejection.message).toMatch(message)
  expect(rejection).not.toBeInstanceOf(example.NotLeaderError)
  await commit(leader, 20)
})

test('a node limits its pending commands, and refuses those beyond its quota again after a restart', async () => {
  const { leader, start, elect, commit } = await startCluster(1, 10_000)
  const command = '\0'.repeat(17_000_000)
  const propose = () => leader.node.propose(command).catch(({ message }) => message)
  // The second passes the checks of a proposal, and is refused when it is applied.
  expect(await Promise.all([propose(), propose(), propose()])).toEqual([
    undefined,
    expect.stringContaining('quota'),
    expect.stringContaining('pending'),
  ])
  const { lastIndex } = leader.storage.log
  expect(await propose()).toContain('quota')
  expect(leader.storage.log.lastIndex).toBe(lastIndex)
  await commit(leader, 1)
  leader.stop()
  await start(leader)
  await elect()
  expect(appliedBy(leader)).toBe(2)
})

test('a quiet node compacts before its table of terms needs a file of its own', async () => {
  const { leader: host, start, elect } = await startCluster(1, 10_000)
  for (let election = 0; election < 350; election++) {
    host.stop()
    await start(host)
    await elect()
    expect(host.disk.readdirSync('/node').filter(({ name }) => name.startsWith('value-'))).toEqual([])
  }
})
