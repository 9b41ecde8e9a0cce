/**
 * Generates histories of a cluster with faults, and runs them. Once the faults end, the cluster must agree.
 */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { createRandom } from 'holdfast/internal'
import { Cluster, type ClusterSettings, type Envelope } from './cluster.ts'
import type { Node, RareState } from './node.ts'
import { isAtLeast } from './oracle.ts'
import { withSeededGlobals } from './seeded-globals.ts'
import { sizeOf } from './stored-state.ts'

const weights = {
  /** Delivers all that the partition allows, a few times over. */
  exchange: 14,
  /** Delivers a few messages out of order, and does not wait for their answers. */
  deliver: 8,
  lose: 1,
  /** Delivers a few messages of any age again. */
  repeat: 6,
  partition: 3,
  campaign: 2,
  /** A node campaigns in a new partition, and gets somewhere between no promise and a working round. */
  elect: 4,
  propose: 8,
  /** The leader proposes and decides several times. */
  load: 4,
  heartbeat: 5,
  /** Any node sends any part of its log, as if a request had come late. */
  sendLog: 2,
  /** The leader compacts, and its snapshot reaches a node across any partition. */
  sendSnapshot: 2,
  /** The leader is cut off with entries that only some nodes have, and another node takes over. */
  failover: 2,
  apply: 4,
  compact: 2,
  crash: 2,
  crashLater: 1,
  failLater: 1,
  rejectWrite: 1,
  fillDisk: 1,
  stall: 2,
  repair: 3,
  neighbor: 1,
}

interface Step {
  readonly kind: keyof typeof weights
  readonly node: number
  /** Seeds the other choices of the step, so that removing a step leaves the later ones as they are. */
  readonly seed: number
}

export interface History extends ClusterSettings {
  /** Each message draws one of these for `maxEntries`, or for `maxBytes` if it is negative. */
  readonly limits: readonly number[]
  readonly steps: readonly Step[]
}

const kinds = Object.entries(weights).flatMap(([kind, weight]) =>
  Array<Step['kind']>(weight).fill(kind as Step['kind']),
)

export function histories(size: 3 | 5, maxSteps = 250): fc.Arbitrary<History> {
  const majority = (size + 1) / 2
  const node = fc.record({ isShared: fc.boolean(), hasMachineOnDisk: fc.boolean(), isHalf: fc.boolean() })
  const step = fc.record({ kind: fc.constantFrom(...kinds), node: fc.nat(size - 1), seed: fc.nat() })
  const history = fc.record({
    seed: fc.nat(),
    nodes: fc.array(node, { minLength: size, maxLength: size }),
    maxUndecidedBytes: fc.constantFrom(1300, 1300, 2600, 8000, 2 ** 26),
    acceptQuorum: fc.constantFrom(majority, majority, majority, majority, majority - 1, majority + 1),
    hasOneNodeId: fc.boolean(),
    delayTicks: fc.constantFrom(0, 1, 3),
    limits: fc.constantFrom([1], [1], [1, 2], [-1, 3], [1, 2, 3, -1, -400, 100], [100]),
    steps: fc.array(step, { maxLength: maxSteps, size: 'max' }),
  })
  return fc.noBias(history).map(({ nodes, maxUndecidedBytes, ...others }) => ({
    ...others,
    nodes: nodes.map(({ isHalf, ...settings }) => ({
      ...settings,
      maxUndecidedBytes: maxUndecidedBytes * (isHalf ? 0.75 : 1),
    })),
  }))
}

/** Returns the digest of all that has happened. */
export function runHistory(history: History, reached: Set<RareState>): Promise<string> {
  return withSeededGlobals(history.seed, async () => {
    const cluster = new Cluster(history, reached)
    const run = new Run(cluster, history.limits)
    await cluster.open()
    await run.step({ kind: 'elect', node: 0, seed: 0 })
    for (const step of history.steps) await run.step(step)
    await finish(cluster)
    return cluster.digest
  })
}

class Run {
  readonly #cluster: Cluster
  #random = createRandom(0)
  /** The nodes on one side of the partition. */
  #cutOff = new Set<number>()

  constructor(cluster: Cluster, limits: readonly number[]) {
    this.#cluster = cluster
    cluster.limit = () => {
      const limit = this.#pick(limits)
      return limit > 0 ? { maxEntries: limit } : { maxBytes: -limit }
    }
  }

  async step({ kind, node, seed }: Step): Promise<void> {
    this.#random = createRandom(seed)
    await this.#actions[kind](this.#cluster.node(node))
    await this.#cluster.wait(this.#pick([0, 0, 1, 2, 5]))
    await this.#cluster.restartEnded()
  }

  readonly #actions: Record<Step['kind'], (node: Node) => unknown> = {
    exchange: () => this.#exchange(this.#pick([1, 1, 2, 3, 6])),
    deliver: () => {
      for (const envelope of this.#takeSome()) this.#cluster.deliver(envelope)
    },
    lose: () => this.#takeSome(),
    repeat: ({ settings }) => {
      const sent = this.#cluster.sent.slice(-this.#pick([20, 100, 1000]))
      const own = sent.filter(({ to }) => to === settings.address)
      const from = this.#below(own.length)
      for (const envelope of own.slice(from, from + this.#pick([1, 2, 5]))) this.#cluster.deliver(envelope)
    },
    partition: () => this.#partition(),
    campaign: (node) => this.#cluster.campaign(node, this.#pick([true, false])),
    elect: async (node) => {
      this.#partition(node)
      this.#cluster.campaign(node)
      await this.#exchange(this.#pick([3, 5, 7, 10, 16]))
    },
    propose: (node) => this.#propose(this.#pick([node, this.#leaderFrom(node), this.#leaderFrom(node)])),
    load: async (node) => {
      for (let count = this.#pick([2, 4, 8]); count > 0; count--) {
        this.#propose(this.#leaderFrom(node))
        await this.#exchange(3)
      }
    },
    heartbeat: (node) => this.#cluster.heartbeat(this.#pick([node, this.#leaderFrom(node)])),
    sendLog: (node) => {
      const { promise, length } = node.state
      this.#cluster.sendLog(
        node,
        this.#below(this.#cluster.nodes.length),
        promise,
        length - this.#below(Math.min(6, length + 1)),
      )
    },
    sendSnapshot: async (node) => {
      const [cluster, leader] = [this.#cluster, this.#leaderFrom(node)]
      this.#actions.compact(leader)
      await cluster.settle()
      cluster.sendSnapshot(leader, this.#pick([...this.#cutOff, this.#below(cluster.nodes.length)]))
      await cluster.settle()
      const at = cluster.inFlight.findLastIndex(({ message }) => message.kind === 'snapshot')
      if (at >= 0) cluster.deliver(cluster.inFlight.splice(at, 1)[0] as Envelope)
    },
    failover: async (node) => {
      const leader = this.#leaderFrom(node)
      const { address } = leader.settings
      for (let count = 0; count < 3; count++) this.#propose(leader)
      await this.#exchange(this.#pick([0, 0, 1]))
      this.#cutOff = new Set([address])
      const next = this.#cluster.node(address + 1 + this.#below(this.#cluster.nodes.length - 1))
      this.#cluster.campaign(next)
      await this.#exchange(10)
      await this.#actions.load(next)
    },
    apply: () => {
      for (const node of this.#cluster.nodes) this.#cluster.start(node, () => node.apply())
    },
    compact: (node) => {
      this.#cluster.start(node, () => node.apply())
      this.#cluster.compact(node, this.#pick([true, false, false]))
    },
    crash: (node) => {
      for (const each of this.#pick([[node], [node], [node], this.#cluster.nodes]))
        each.end(this.#pick(['crash', 'crash', 'kill']), this.#pick([true, false, false]))
    },
    crashLater: (node) => {
      node.pending = { calls: this.#below(12), event: 'crash' }
    },
    failLater: (node) => {
      node.hasFaults = true
      node.pending = { calls: this.#below(6), event: 'error' }
    },
    rejectWrite: (node) => {
      node.hasFaults = true
      node.failpoints.arm('log.commit.before', `${this.#pick([1, 1, 3])}*return(ENOSPC)`)
    },
    fillDisk: (node) => {
      node.hasFaults = true
      node.disk.capacityBytes = node.disk.usedBytes
    },
    stall: (node) => {
      node.isStalled = true
    },
    repair: () => this.#cluster.nodes.forEach(repair),
    neighbor: (node) => this.#cluster.start(node, () => node.writeNeighbor()),
  }

  async #exchange(rounds: number): Promise<void> {
    await this.#cluster.settle()
    for (let round = 0; round < rounds; round++) {
      await this.#cluster.exchange(({ from, to }) => this.#cutOff.has(from) === this.#cutOff.has(to))
      const node = this.#pick(this.#cluster.nodes)
      // A write that hangs is the moment at which a machine could overtake it.
      for (const each of this.#cluster.nodes)
        if (each === node || each.isStalled) this.#cluster.start(each, () => each.apply())
    }
  }

  #propose(node: Node): void {
    const sizes = Array.from({ length: this.#pick([1, 1, 2, 3]) }, () =>
      this.#pick([0, 5, 5, 5, 5, 40, 600, 3000]),
    )
    const fits = () => sizeOf(sizes.map((size) => '.'.repeat(size))) <= node.settings.maxUndecidedBytes
    while (!fits()) sizes.pop()
    this.#cluster.propose(node, sizes, this.#pick([node.ballot, node.ballot, node.state.promise]))
  }

  /** Cuts off a minority, which may be empty, but not `spared`. */
  #partition(spared?: Node): void {
    const others = [...this.#cluster.nodes.keys()].filter((address) => address !== spared?.settings.address)
    const count = this.#pick([0, 1, 1, (this.#cluster.nodes.length - 1) / 2])
    this.#cutOff = new Set(Array.from({ length: count }, () => this.#pick(others)))
  }

  /** Returns the first node from `node` on that believes that it leads. */
  #leaderFrom(node: Node): Node {
    const nodes = this.#cluster.nodes.map((_, at) => this.#cluster.node(node.settings.address + at))
    return nodes.find(leads) ?? node
  }

  #takeSome(): Envelope[] {
    const { inFlight } = this.#cluster
    return Array.from({ length: this.#pick([1, 2, 4]) }).flatMap(() =>
      inFlight.splice(this.#below(inFlight.length), 1),
    )
  }

  #below(count: number): number {
    return Math.floor(this.#random() * count)
  }

  #pick<const T>(values: readonly T[]): T {
    return values[this.#below(values.length)] as T
  }
}

const leads = (node: Node): boolean => node.state && node.isUp && node.acceptor.isLeader

export function repair(node: Node): void {
  node.isStalled = false
  node.pending = undefined
  node.failpoints.disarmAll()
  for (const disk of [node.disk, node.remains?.disk]) if (disk) disk.capacityBytes = Number.POSITIVE_INFINITY
  node.disk.resume()
}

/**
 * Ends the faults. The node with the highest promise must then lead after at most one more campaign, and
 * every machine must apply a new command. A power failure of all nodes must not change that.
 */
export async function finish(cluster: Cluster): Promise<void> {
  cluster.nodes.forEach(repair)
  await cluster.drain()
  // Reading the state ends a process whose store is poisoned.
  for (const node of cluster.nodes) void node.state
  await cluster.restartEnded()
  await agree(cluster)
  for (const node of cluster.nodes) node.end('crash')
  await cluster.restartEnded()
  await agree(cluster)
}

async function agree(cluster: Cluster): Promise<void> {
  const { nodes, oracle } = cluster
  const highest = nodes.reduce((a, b) => (isAtLeast(a.state.promise, b.state.promise) ? a : b))
  const { promise } = highest.state
  const candidate = nodes.find(({ ballot }) => ballot && isAtLeast(ballot, promise))
  const beat = async (node: Node) => {
    for (let count = 0; count < 3; count++) {
      cluster.heartbeat(node)
      await cluster.drain()
    }
  }
  const leader = candidate ?? highest
  if (candidate === undefined) cluster.campaign(leader)
  await beat(leader)
  assert(leader.acceptor.isLeader, 'no node leads once the faults have ended')
  const length = leader.acceptor.length + 1
  cluster.propose(leader, [5])
  await beat(leader)
  for (const node of nodes) await node.apply()
  assert.deepEqual(
    [oracle.chosen.length, ...nodes.map(({ applier }) => applier.applied.index)],
    Array(nodes.length + 1).fill(length),
    'a node does not catch up once the faults have ended',
  )
  await cluster.wait(0)
}
