/**
 * Histories that are too rare to generate. The oracle checks them like the others, and they end in the same
 * way.
 */
import assert from 'node:assert/strict'
import { Cluster, type Envelope } from './cluster.ts'
import { finish, repair } from './history.ts'
import type { Node } from './node.ts'
import { withSeededGlobals } from './seeded-globals.ts'
import { sizeOf } from './stored-state.ts'

type Scenario = (script: Script, nodes: readonly [Node, Node, Node]) => Promise<void>

const commandBytes = 5
/** `maxUndecidedBytes` in entries. */
const maxUndecided = 6

/** Each message has one entry. */
class Script {
  readonly cluster: Cluster
  /** Selects further messages for {@link drain} to lose. */
  loses: (envelope: Envelope) => boolean = () => false

  constructor(cluster: Cluster) {
    this.cluster = cluster
    cluster.limit = () => ({ maxEntries: 1 })
  }

  /** Exchanges all messages among `nodes`, and loses the others. */
  drain(...nodes: Node[]): Promise<void> {
    const isAmong = (address: number) => nodes.includes(this.cluster.node(address))
    return this.cluster.drain((sent) => isAmong(sent.from) && isAmong(sent.to) && !this.loses(sent))
  }

  /** Makes `candidate` the leader. Only `others` hear of it. */
  async elect(candidate: Node, ...others: Node[]): Promise<void> {
    // The first ballot may be below one that the candidate has not heard of.
    for (let attempt = 0; attempt === 0 || !candidate.acceptor.isLeader; attempt++) {
      assert(attempt < 5, 'a candidate is not elected')
      this.cluster.campaign(candidate)
      await this.drain(candidate, ...others)
    }
  }

  /** Proposes `count` commands, one at a time. Only `others` hear of them. */
  async propose(count: number, leader: Node, ...others: Node[]): Promise<void> {
    for (let left = count; left > 0; left--) {
      this.cluster.propose(leader, [commandBytes])
      await this.drain(leader, ...others)
    }
  }

  /** Returns the message for `to` with the entry at `index`, under the promise of `from`. */
  async read(from: Node, to: Node, index: number): Promise<Envelope> {
    this.cluster.sendLog(from, to.settings.address, from.state.promise, index)
    await this.cluster.settle()
    return this.cluster.inFlight.pop() ?? assert.fail('nothing was sent')
  }

  /** Returns the reply, which goes no further. */
  async deliver(envelope: Envelope): Promise<Envelope['message'] | undefined> {
    this.cluster.deliver(envelope)
    await this.cluster.settle()
    return this.cluster.inFlight.splice(0)[0]?.message
  }

  async send(from: Node, to: Node, index: number): Promise<Envelope['message'] | undefined> {
    return await this.deliver(await this.read(from, to, index))
  }

  /** Sends `to` the log of `leader` for as long as it asks. Returns the most entries that it has buffered. */
  async catchUp(leader: Node, to: Node): Promise<number> {
    let most = 0
    for (let reply = await this.send(leader, to, to.state.decided); reply?.kind === 'behind';) {
      most = Math.max(most, reply.from - to.state.decided)
      reply = await this.send(leader, to, reply.from)
    }
    return most
  }
}

export const scenarios: Readonly<Record<string, Scenario>> = {
  'a long run of decided entries passes a few stale ones': async (script, [a, b, c]) => {
    await script.elect(a, b, c)
    await script.propose(maxUndecided, a)
    await script.elect(b, c)
    await script.propose(5 * maxUndecided, b, c)
    assert.equal(await script.catchUp(b, a), 0, 'decided entries are buffered')
  },

  'a buffer reaches its bound, behind undecided entries that turn out to be chosen': async (
    script,
    [a, b, c],
  ) => {
    await script.elect(a, b, c)
    script.loses = ({ message }) => message.kind === 'accepted'
    await script.propose(maxUndecided, a, b, c)
    await script.elect(b, c)
    // The new leader decides all of them but one, and fills its own limit.
    const ballot = b.state.promise
    for (const address of [1, 2])
      b.replies.set(address, { kind: 'accepted', ballot, length: maxUndecided - 1 })
    b.decide(ballot, 2)
    await script.propose(maxUndecided - 1, b)
    assert.equal(await script.catchUp(b, a), 2 * maxUndecided - 2, 'the buffer is not at its bound')
  },

  'a full disk rejects a new round again and again': async (script, [a, b, c]) => {
    await script.elect(b, c)
    // These fill more than the segments that the third node has.
    for (let count = 0; count < 60; count++) {
      script.cluster.propose(b, [1200])
      await script.drain(b, c)
    }
    a.hasFaults = true
    a.disk.capacityBytes = a.disk.usedBytes
    for (let index = 0; index < 60; index++) await script.send(b, a, index)
    assert(a.state.decided < 50, 'the disk is not full')
    const expected = { kind: 'behind', ballot: b.ballot, from: a.state.decided }
    assert.deepEqual(await script.send(b, a, 60), expected, 'a full disk leaves entries in the buffer')
  },

  'a new round decides equal entries while its write hangs': async (script, [a, b, c]) => {
    await script.elect(a, b, c)
    await script.propose(1, a)
    await script.send(a, b, 0)
    await script.elect(b, c)
    a.isStalled = true
    await script.send(b, a, 0)
    assert.equal(a.state.decided, 1)
    script.cluster.start(a, () => a.apply())
    await script.cluster.wait(10)
  },

  'a heartbeat overtakes the entries of a new round': async (script, [a, b, c]) => {
    await script.elect(a, b)
    await script.propose(1, a)
    const late = await script.read(a, c, 0)
    script.cluster.heartbeat(a)
    await script.drain(a, b)
    await script.send(a, c, 1)
    await script.deliver(late)
    assert.equal(c.state.decided, 1, 'a late message hides what is decided')
  },

  'a candidate hears of a better log while it pulls one': async (script, [a, b, c]) => {
    await script.elect(a, b, c)
    await script.propose(2, a)
    script.loses = ({ to, message }) => message.kind === 'entries' && to === c.settings.address
    await script.elect(b, c)
    await script.propose(2, b)
    script.loses = ({ message }) => message.kind === 'behind' && message.from === 1
    script.cluster.campaign(c)
    await script.drain(a, c)
    assert(!c.acceptor.isLeader)
    script.loses = () => false
    script.cluster.heartbeat(c)
    await script.drain(b, c)
    assert.deepEqual(c.state.entries, script.cluster.oracle.chosen.slice(c.state.from))
    assert(c.acceptor.isLeader)
  },

  'a longer log of the adopted round is offered to the leader': async (script, [a, b, c]) => {
    await script.elect(a, b, c)
    await script.propose(2, a)
    await script.elect(b, c)
    await a.prepare(b.state.promise)
    assert.deepEqual(await script.send(a, b, 0), { kind: 'accepted', ballot: b.ballot, length: 0 })
  },

  'a heartbeat arrives during a write': async (script, [a, b, c]) => {
    await script.elect(a, b, c)
    await script.propose(1, a, b, c)
    script.cluster.limit = () => ({})
    await script.propose(1, a)
    const { flushes } = b.disk
    b.isStalled = true
    await script.send(a, b, 1)
    await script.catchUp(a, c)
    script.cluster.heartbeat(a)
    await script.drain(a, c)
    await script.send(a, b, 2)
    assert.equal(b.state.decided, 2)
    repair(b)
    await script.cluster.settle()
    await b.disk.idle()
    assert.equal(b.disk.flushes - flushes, 1, 'a heartbeat costs a flush')
  },
}

export function runScenario(scenario: Scenario, isShared = false): Promise<void> {
  const maxUndecidedBytes = maxUndecided * sizeOf(['.'.repeat(commandBytes)])
  const nodes = Array(3).fill({ isShared, hasMachineOnDisk: true, maxUndecidedBytes })
  const cluster = new Cluster(
    { seed: 0, nodes, acceptQuorum: 2, hasOneNodeId: false, delayTicks: 0 },
    new Set(),
  )
  return withSeededGlobals(0, async () => {
    await cluster.open()
    await scenario(new Script(cluster), [cluster.node(0), cluster.node(1), cluster.node(2)])
    await finish(cluster)
  })
}
