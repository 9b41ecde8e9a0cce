/** The simulator's cluster, which follows the script of a test instead of a random schedule. */
import assert from 'node:assert/strict'
import type { Protocol } from 'holdfast/internal'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import type { Environment } from '../../src/simulation/hosts/host.ts'
import { type OwnEvent, SimulatedCluster } from '../../src/simulation/hosts/simulated-cluster.ts'
import { stepsPerTick, Timeline } from '../../src/simulation/hosts/timeline.ts'
import { formatEvent } from '../../src/simulation/schedule/fault-schedule.ts'
import type { MemberChange } from '../src/context/membership.ts'
import type { RunningMember } from '../src/member/running-member.ts'
import { generateSchedule } from '../src/simulation/member-schedule.ts'
import { type Put, Puts } from './puts.ts'
import { type NodeSettings, TestNode } from './test-node.ts'

/** Returns a member list in which each address is the id. */
export function addressesOf(...ids: readonly number[]): Map<number, string> {
  return new Map(ids.map((id) => [id, `${id}`]))
}

/** Simulated time advances only while a test waits. */
export class TestCluster extends SimulatedCluster<TestNode, Environment<TestNode>> {
  readonly #settings: NodeSettings
  #isFrozen = false

  constructor(protocol: Protocol, founders: readonly number[], settings: NodeSettings = {}) {
    const schedule = generateSchedule(0, { protocol, commands: () => undefined, faults: [] })
    const world = {
      schedule: { ...schedule, events: [], maxSkewMs: 0, turnsPerStep: 1 },
      timeline: new Timeline(),
      network: new MemoryNetwork({ manual: true }),
      history: { failure: undefined, fail: (message: string) => assert.fail(message) },
      report: { messages: 0, crashes: 0, crashesInWrites: 0 },
      hosts: new Map<number, TestNode>(),
    }
    super(world, 'member')
    this.#settings = { protocol, members: addressesOf(...founders), ...settings }
  }

  get network(): MemoryNetwork {
    return this.world.network
  }

  get nodes(): Map<number, TestNode> {
    return this.world.hosts
  }

  override get leader(): TestNode | undefined {
    const leaders = [...this.nodes.values()].filter(
      (node) => node.process && node.member?.status.role === 'leader',
    )
    return leaders.sort((a, b) => b.member.status.term - a.member.status.term)[0]
  }

  static async start(protocol: Protocol, ...ids: readonly number[]): Promise<TestCluster> {
    const cluster = new TestCluster(protocol, ids)
    for (const id of ids) await cluster.add(id)
    return cluster
  }

  /** Starts a new node. `overrides` apply to its first run only. */
  async add(id: number, overrides?: NodeSettings): Promise<RunningMember<Put, number>> {
    this.nodes.set(id, new TestNode(this.world, id, () => ({ ...this.#settings, machine: new Puts() })))
    return await this.node(id).start(overrides)
  }

  node(id: number): TestNode {
    return this.nodes.get(id) as TestNode
  }

  member(id: number): RunningMember<Put, number> {
    return this.node(id).member
  }

  machine(id: number): Puts {
    return this.node(id).machine
  }

  write(id: number, value = 'a'): Promise<number> {
    return this.until(this.member(id).propose({ key: 'a', value }))
  }

  change(id: number, change: MemberChange): Promise<void> {
    return this.until(this.member(id).change(change))
  }

  /** Waits until all nodes are ready, and returns them with the leader first. */
  async ready(): Promise<[TestNode, TestNode, TestNode, ...TestNode[]]> {
    const nodes = [...this.nodes.values()] as [TestNode, TestNode, TestNode]
    await this.while(() => nodes.some(({ supervisor }) => supervisor.status.state !== 'ready'))
    const { leader } = this
    return nodes.sort((a, b) => Number(b === leader) - Number(a === leader))
  }

  async ticks(count: number): Promise<void> {
    for (let steps = 0; steps < stepsPerTick * count; steps++) await this.step()
  }

  /** Advances the simulation until `work` settles. */
  async until<T>(work: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    work.then(settle, settle)
    await this.while(() => !isSettled)
    return await work
  }

  while(predicate: () => boolean): Promise<void> {
    return this.advanceUntil('The test waited in vain', () => !predicate(), 10_000)
  }

  /** Delivers messages until `work` settles, while the members' timers stand still. */
  withoutTicks<T>(work: Promise<T>): Promise<T> {
    return this.#frozen(() => this.until(work))
  }

  /** Delivers the messages of one step, while the members' timers stand still. */
  deliver(): Promise<void> {
    return this.#frozen(() => this.step())
  }

  protected override stepHosts(): void {
    if (!this.#isFrozen) super.stepHosts()
  }

  protected override performOwn(_: TestNode, event: OwnEvent): void {
    assert.fail(`Call the member instead of scheduling this event: ${formatEvent(event, 'member')}`)
  }

  async #frozen<T>(advance: () => Promise<T>): Promise<T> {
    this.#isFrozen = true
    try {
      return await advance()
    } finally {
      this.#isFrozen = false
    }
  }
}

/** Returns the rejection reason of `work`, or `undefined` if it resolves. */
export function caught(work: Promise<unknown> | undefined): Promise<unknown> {
  return Promise.resolve(work).then(
    () => undefined,
    (error) => error,
  )
}
