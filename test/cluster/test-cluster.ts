/** An in-process cluster without random faults. Simulated time advances only while a test waits. */
import { setImmediate } from 'node:timers/promises'
import type { Protocol } from '../../src/cluster/index.ts'
import type { MemberChange } from '../../src/cluster/membership.ts'
import type { RunningMember } from '../../src/cluster/running-member.ts'
import { MemoryNetwork } from '../../src/simulation/memory-network.ts'
import { type Put, Puts } from './puts.ts'
import { type NodeSettings, TestNode } from './test-node.ts'

/** Returns a member list in which each address is the id. */
export function addressesOf(...ids: readonly number[]): Map<number, string> {
  return new Map(ids.map((id) => [id, `${id}`]))
}

export class TestCluster {
  readonly network = new MemoryNetwork({ manual: true })
  readonly nodes = new Map<number, TestNode>()
  readonly #settings: NodeSettings

  constructor(protocol: Protocol, founders: readonly number[], settings: NodeSettings = {}) {
    this.#settings = { protocol, members: addressesOf(...founders), ...settings }
  }

  static async start(protocol: Protocol, ...ids: readonly number[]): Promise<TestCluster> {
    const cluster = new TestCluster(protocol, ids)
    for (const id of ids) await cluster.add(id)
    return cluster
  }

  /** Starts a new node. `overrides` apply to its first run only. */
  async add(id: number, overrides?: NodeSettings): Promise<RunningMember<Put, number>> {
    this.nodes.set(id, new TestNode(id, this.network, () => ({ ...this.#settings, machine: new Puts() })))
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
    const rank = ({ member }: TestNode): number => Number(member.status.role !== 'leader')
    return nodes.sort((a, b) => rank(a) - rank(b))
  }

  async ticks(count: number): Promise<void> {
    for (let steps = 0; steps < 5 * count; steps++) await this.step(steps % 5 === 4)
  }

  /** Delivers messages until `work` settles, while the clock stands still. */
  withoutTicks<T>(work: Promise<T>): Promise<T> {
    return this.until(work, false)
  }

  /** Advances the simulation until `work` settles. */
  async until<T>(work: Promise<T>, isTicking = true): Promise<T> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    work.then(settle, settle)
    await this.while(() => !isSettled, isTicking)
    return await work
  }

  /** A tick takes five steps. Otherwise, messages and flushes would be slow enough to cause elections. */
  async while(predicate: () => boolean, isTicking = true): Promise<void> {
    for (let steps = 0; predicate(); steps++) {
      if (steps === 10_000) throw new Error('Timed out after 10,000 steps')
      await this.step(isTicking && steps % 5 === 4)
    }
  }

  async step(isTick: boolean): Promise<void> {
    if (isTick) for (const node of this.nodes.values()) node.tick()
    this.network.step()
    await setImmediate()
  }
}

/** Returns the rejection reason of `work`, or `undefined` if it resolves. */
export function caught(work: Promise<unknown> | undefined): Promise<unknown> {
  return Promise.resolve(work).then(
    () => undefined,
    (error) => error,
  )
}
