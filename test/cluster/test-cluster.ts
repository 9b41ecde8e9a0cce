/** An in-process cluster without random faults. Simulated time advances only while a test waits. */
import { setImmediate } from 'node:timers/promises'
import { createRandom } from '../../failpoints/random.ts'
import type { SimpleMachine } from '../../src/cluster/index.ts'
import type { RunningMember } from '../../src/cluster/running-member.ts'
import { MemoryNetwork } from '../../src/simulation/memory-network.ts'
import { SimulatedNode } from '../../src/simulation/node.ts'

export interface Put {
  readonly key: string
  readonly value: string
}

/** Key-value state machine whose `apply` returns the total number of puts. */
export class Puts implements SimpleMachine<Put, number> {
  readonly values = new Map<string, string>()
  count = 0

  apply({ key, value }: Put): number {
    if (value === 'throw') throw new Error('no such value')
    this.values.set(key, value)
    this.count += 1
    return this.count
  }

  save(): Uint8Array[] {
    return [Buffer.from(JSON.stringify([this.count, ...this.values]))]
  }

  async load(data: AsyncIterable<Uint8Array>): Promise<void> {
    const chunks: Uint8Array[] = []
    for await (const chunk of data) chunks.push(chunk)
    const [count, ...values] = JSON.parse(Buffer.concat(chunks).toString())
    this.count = count
    this.values.clear()
    for (const [key, value] of values) this.values.set(key, value)
  }
}

export class TestCluster {
  readonly network = new MemoryNetwork({ manual: true })
  readonly nodes = new Map<number, SimulatedNode<Put, number, Puts>>()
  readonly #members: ReadonlyMap<number, string>

  private constructor(ids: readonly number[]) {
    this.#members = new Map(ids.map((id) => [id, `${id}`]))
  }

  static async start(...ids: readonly number[]): Promise<TestCluster> {
    const cluster = new TestCluster(ids)
    for (const id of ids) await cluster.add(id)
    return cluster
  }

  async add(id: number, snapshotAfterBytes = 10_000): Promise<RunningMember<Put, number>> {
    const node = new SimulatedNode<Put, number, Puts>({
      id,
      members: this.#members,
      network: this.network,
      machine: () => new Puts(),
      random: createRandom(id, 'member'),
      snapshotAfterBytes,
    })
    this.nodes.set(id, node)
    return await node.start()
  }

  member(id: number): RunningMember<Put, number> {
    return this.nodes.get(id)?.member as RunningMember<Put, number>
  }

  machine(id: number): Puts {
    return this.nodes.get(id)?.machine as Puts
  }

  /** Advances the simulation until `work` settles. */
  async until<T>(work: Promise<T>): Promise<T> {
    let isSettled = false
    const settle = (): void => {
      isSettled = true
    }
    work.then(settle, settle)
    for (let steps = 0; !isSettled; steps++) {
      if (steps === 10_000) throw new Error('Timed out after 10,000 steps')
      await this.step(steps % 5 === 4)
    }
    return await work
  }

  async while(predicate: () => boolean): Promise<void> {
    for (let steps = 0; predicate(); steps++) {
      if (steps === 10_000) throw new Error('Timed out after 10,000 steps')
      await this.step(true)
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
