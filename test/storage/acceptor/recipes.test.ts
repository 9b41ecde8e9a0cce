/** Follows docs/paxos.md, on the schedules that have lost entries under a hand-written accept rule. */
import { buffer, json } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { Applier, type StateMachine } from '../../../src/state/index.ts'
import {
  Acceptor,
  type PaxosLeaderSnapshot,
  type PaxosMessage,
  zeroBallot,
} from '../../../src/storage/paxos/index.ts'

/** Starts a node whose machine lists its commands. It ignores those between `end` and the next `begin`. */
async function start(disk = new SimulatedDisk({ seed: 1 })) {
  let state = { commands: [] as string[], hasEnded: false }
  const machine: StateMachine<string, boolean> = {
    applyBatch: (commands) =>
      commands.map(({ command }) => {
        if (state.hasEnded && command !== 'begin') return false
        state.hasEnded = command === 'end'
        return state.commands.push(command) > 0
      }),
    snapshot: () => ({ data: [Buffer.from(JSON.stringify(state))] }),
    async restore(data) {
      state = (await json(data)) as typeof state
    },
  }
  const acceptor = Acceptor.open('/node', { create: true, fileSystem: disk })
  const { applier } = await Applier.open(acceptor, machine)
  return { acceptor, applier, disk, applied: () => applier.apply().then(() => state.commands) }
}

type Node = Awaited<ReturnType<typeof start>>

function send(from: Node, to: Node, index: number) {
  const message = from.acceptor.read(from.acceptor.promise, index, { maxEntries: 100 })
  if (message.kind !== 'entries') throw new Error(`Expected entries, got ${message.kind}`)
  return to.acceptor.accept(message)
}

/** Sends the whole log, and returns the last reply. */
async function sync(from: Node, to: Node, index = from.acceptor.length): Promise<PaxosMessage> {
  const reply = await send(from, to, index)
  if (reply.kind === 'behind') return sync(from, to, reply.from)
  return reply.kind === 'accepted' && reply.length < from.acceptor.length
    ? sync(from, to, reply.length)
    : reply
}

async function elect(candidate: Node, voter: Node) {
  await candidate.acceptor.prepare(voter.acceptor.promise)
  const { ballot } = await candidate.acceptor.campaign(1)
  const nodes = [candidate, voter]
  const replies = new Map((await Promise.all(nodes.map((node) => node.acceptor.prepare(ballot)))).entries())
  const pull = candidate.acceptor.adopt(ballot, replies, 2)
  if (pull) await sync(nodes[pull.source] as Node, candidate, pull.request.from)
  return candidate.acceptor.isLeader
}

async function commit(leader: Node, follower: Node, commands: string[]) {
  const { acceptor, applier } = leader
  const entries = commands.map((command) => applier.encode(command).data)
  const replies = [await acceptor.append(acceptor.promise, entries), await sync(leader, follower)]
  acceptor.decide(acceptor.promise, new Map(replies.entries()), 2)
  await sync(leader, follower)
}

test('a follower that has only the first message of a new leader does not win the next election', async () => {
  const [a, b, c] = [await start(), await start(), await start()]
  const old = Array.from({ length: 300 }, (_, index) => `old ${index}`)
  await elect(a, b)
  await commit(a, b, old)
  await elect(b, c)
  expect(await send(b, c, 0)).toMatchObject({ kind: 'behind', from: 100 })
  await elect(c, a)
  await commit(c, a, ['new'])
  expect([await a.applied(), await c.applied()]).toEqual(Array(2).fill([...old, 'new']))
})

test.for(Array.from({ length: 20 }, (_, delay) => delay))(
  'a reply claims no entry of a message that arrives %i steps later',
  async (delay) => {
    const [leader, follower] = [await start(), await start()]
    await elect(leader, follower)
    await commit(leader, follower, [])
    async function replicate(index: number) {
      void leader.acceptor.append(leader.acceptor.promise, [leader.applier.encode('a').data])
      const reply = await send(leader, follower, index)
      const kept = Acceptor.open('/node', { fileSystem: follower.disk.crash({ unsynced: 'lost' }) })
      expect(reply).toMatchObject({ kind: 'accepted', length: index + 1 })
      expect(kept.length).toBeGreaterThan(index)
    }
    const first = replicate(0)
    for (let step = 0; step < delay; step++) await (step < 10 ? undefined : setImmediate())
    await Promise.all([first, replicate(1)])
  },
)

async function takeFinal(node: Node) {
  await node.applied()
  await node.applier.compact()
  const info = node.acceptor.newestSnapshot()
  if (info === undefined) throw new Error('Expected a snapshot')
  return { info, data: await buffer(node.acceptor.snapshots.open(info.id)) }
}

function join(node: Node, { info, data }: { info: PaxosLeaderSnapshot; data: Uint8Array }) {
  return node.acceptor.installSnapshot({ ...info, ballot: { ...zeroBallot, configId: info.upTo } }, data)
}

async function endedCluster() {
  const [a, b] = [await start(), await start()]
  await elect(a, b)
  await commit(a, b, ['first', 'end', 'ignored'])
  return { a, b, final: await takeFinal(a) }
}

test('the next configuration continues from the final snapshot, also after a power failure', async () => {
  const { a, b, final } = await endedCluster()
  await commit(a, b, ['too late'])
  const [x, crashed] = [await start(), await start()]
  for (const node of [x, crashed]) await join(node, final)
  const y = await start(crashed.disk.crash({ unsynced: 'lost' }))
  expect(await join(y, final)).toBeUndefined()

  expect(await elect(x, y)).toBe(true)
  await commit(x, y, ['begin', 'second'])
  expect([await x.applied(), await y.applied()]).toEqual(Array(2).fill(['first', 'end', 'begin', 'second']))
  expect(await a.applied()).toEqual(['first', 'end'])
})

test('old members, empty stores and members with another snapshot stay out of a configuration', async () => {
  const { a, b, final } = await endedCluster()
  await commit(a, b, ['too late'])
  const later = await takeFinal(a)
  const [member, mistaken, empty] = [await start(), await start(), await start()]
  await join(member, final)
  await join(mistaken, later)

  for (const other of [a, mistaken, empty])
    expect([await elect(member, other), await elect(other, member)]).toEqual([false, false])
  await expect(member.acceptor.installSnapshot(later.info, later.data)).rejects.toThrow(InvalidArgumentError)
  await expect(join(member, later)).rejects.toThrow('Only a new store can join')
  await expect(join(b, later)).rejects.toThrow('Only a new store can join')
  expect(member.acceptor.length).toBe(final.info.upTo)
})
