/**
 * Tests `PaxosStorage` under the real OmniPaxos engine. Snapshots are disabled, because OmniPaxos itself
 * loses decided entries when they are used.
 */
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { createRandom, type Random } from '../../failpoints/random.ts'
import { openLog } from '../../src/log/index.ts'
import { PaxosStorage } from '../../src/paxos/index.ts'
import { propertyParameters } from '../property-parameters.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { buildOmniPaxos, OmniPaxosNode } from './omnipaxos-node.ts'

const module = buildOmniPaxos()
const pids = [1, 2, 3]

interface Message {
  readonly to: number
  readonly text: string
}

class Cluster {
  readonly #directory = temporaryDirectory()
  readonly #nodes = new Map<number, { storage: PaxosStorage<string>; engine: OmniPaxosNode }>()
  #inFlight: Message[] = []
  /** Messages held back until the current batch is durable. */
  #outgoing: Message[] = []
  /** Longest decided prefix reported by any node. */
  readonly decided: string[] = []

  start(pid: number): void {
    const log = openLog(join(this.#directory, `${pid}`), { create: true })
    const storage = new PaxosStorage<string>(log)
    const send = (to: number, text: string) => this.#outgoing.push({ to, text })
    const engine = new OmniPaxosNode(module as object, { pid, nodes: pids.length }, storage, send)
    for (const other of this.#nodes.values()) other.engine.reconnected(pid)
    this.#nodes.set(pid, { storage, engine })
  }

  /** Simulates SIGKILL and drops the messages addressed to the node. */
  kill(pid: number): void {
    this.#nodes.get(pid)?.storage.log.simulateCrash()
    this.#nodes.delete(pid)
    this.#inFlight = this.#inFlight.filter(({ to }) => to !== pid)
  }

  /** Delivers messages, ticks, and proposes `command`. If `isKilled`, kills the node before the flush. */
  async step(pid: number, command?: string, isKilled = false): Promise<void> {
    const node = this.#nodes.get(pid)
    if (node === undefined) return
    const { storage, engine } = node
    const inbox = this.#inFlight.filter(({ to }) => to === pid)
    this.#inFlight = this.#inFlight.filter(({ to }) => to !== pid)
    this.#outgoing = []
    const handled = storage.batch(() => {
      for (const { text } of inbox) engine.receive(text)
      engine.tick()
      if (command !== undefined) engine.propose(command)
    })
    if (isKilled) {
      this.kill(pid)
      await handled.catch(() => undefined)
      return
    }
    await handled
    this.#inFlight.push(...this.#outgoing.filter(({ to }) => this.#nodes.has(to)))
    this.#compare(storage)
  }

  get isUp(): boolean {
    return this.#nodes.size === pids.length
  }

  isDown(pid: number): boolean {
    return !this.#nodes.has(pid)
  }

  has(command: string): boolean {
    return [...this.#nodes.values()].every(({ storage }) =>
      storage.getEntries(0, storage.getDecidedIdx()).includes(command),
    )
  }

  #compare(storage: PaxosStorage<string>): void {
    const found = storage.getEntries(0, storage.getDecidedIdx())
    expect(found.length).toBe(storage.getDecidedIdx())
    this.decided.push(...found.slice(this.decided.length))
    expect(found).toStrictEqual(this.decided.slice(0, found.length))
  }
}

async function runFaultPhase(cluster: Cluster, random: Random): Promise<number> {
  let kills = 0
  for (let step = 0; step < 600; step++) {
    const pid = pids[Math.floor(random() * pids.length)] as number
    if (cluster.isDown(pid)) {
      if (random() < 0.2) cluster.start(pid)
      continue
    }
    const isKilled = random() < 0.05
    if (isKilled) kills += 1
    await cluster.step(pid, `${step}`, isKilled)
  }
  return kills
}

const name = 'OmniPaxos on PaxosStorage keeps all decided entries across repeated crashes'

if (module === undefined) test.skip(`${name}: needs cargo and \`rustup target add wasm32-unknown-unknown\``)
else
  test(name, async () => {
    const { seed = Math.floor(Math.random() * 2 ** 31), numRuns } = propertyParameters(5)
    for (let run = seed; run < seed + numRuns; run++) {
      const cluster = new Cluster()
      onTestFinished(() => pids.forEach((pid) => void cluster.kill(pid)))
      for (const pid of pids) cluster.start(pid)
      try {
        expect(await runFaultPhase(cluster, createRandom(run, 'omnipaxos'))).toBeGreaterThan(5)
        for (const pid of pids) if (cluster.isDown(pid)) cluster.start(pid)
        for (let step = 0; !cluster.has('last'); step++) {
          if (step === 1000)
            throw new Error('The nodes did not converge within 1000 steps after faults stopped')
          // Repeat the proposal, because a node may not know the leader yet.
          for (const pid of pids) await cluster.step(pid, step % 100 === 0 ? 'last' : undefined)
        }
        expect(cluster.decided.length).toBeGreaterThan(50)
      } catch (error) {
        throw new Error(`With HOLDFAST_SEED=${run}: ${(error as Error).message}`, { cause: error })
      }
    }
  })
