/** Real members, engines and journals on simulated disks, with a manual network and clock. */
import assert from 'node:assert/strict'
import { json } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { bytesCodec } from '../../src/codec/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { PaxosStorage } from '../../src/paxos/index.ts'
import type { PaxosMemberEvent } from '../../src/paxos-cluster/index.ts'
import { startPaxosMember } from '../../src/paxos-cluster/open-paxos-member.ts'
import type { PaxosRunner } from '../../src/paxos-cluster/runner.ts'
import { type Machine, type Supervisor, toStateMachine } from '../../src/replica/index.ts'
import { MemoryNetwork } from '../../src/simulation/index.ts'
import type { Transport } from '../../src/transport/index.ts'
import { ListMachine } from '../replica/test-replica.ts'
import { SeededRandom } from '../seeded-random.ts'

/** One run of a member's process. */
export interface PaxosProcess {
  readonly id: number
  readonly supervisor: Supervisor<PaxosRunner<string, number>>
  /** The latest run and its store. */
  readonly runner: PaxosRunner<string, number>
  readonly storage: PaxosStorage<Uint8Array>
  readonly disk: SimulatedDisk
  readonly transport: Transport
  readonly failpoints: FailpointRegistry
  readonly events: PaxosMemberEvent[]
  readonly commands: string[]
}

export class SimulatedPaxosCluster {
  readonly network = new MemoryNetwork({ manual: true })
  readonly running = new Map<number, PaxosProcess>()
  readonly disks = new Map<number, SimulatedDisk>()
  /** The command that was first applied at each revision, on any member. */
  readonly history: string[] = []
  readonly failures: unknown[] = []
  readonly random: SeededRandom
  readonly founders: readonly number[]
  /** Called after a member has sent a message. */
  onSend: (sender: PaxosProcess, message: Uint8Array) => void = () => undefined
  /**
   * Whether members that start from now on keep their state on disk, and have a deadline after each batch.
   */
  isOnDisk = false
  readonly #closing: Promise<unknown>[] = []
  readonly #resumeAtMs = new Map<SimulatedDisk, number>()
  #nowMs = 0

  constructor(seed: number, founders: readonly number[] = [1, 2, 3]) {
    this.random = new SeededRandom(seed)
    this.founders = founders
  }

  get leader(): PaxosProcess | undefined {
    return [...this.running.values()].find(({ runner }) => runner.status.role === 'leader')
  }

  get(id: number): PaxosProcess {
    return this.running.get(id) ?? assert.fail(`member ${id} is down`)
  }

  async start(id: number): Promise<PaxosProcess> {
    const random = () => this.random.integer(0, 2 ** 32 - 1)
    const disk = this.disks.get(id) ?? new SimulatedDisk({ seed: random(), delayTicks: random() % 2 })
    const failpoints = new FailpointRegistry()
    const options = { fileSystem: disk, segmentBytes: 8192, failpoints, entryCodec: bytesCodec }
    let create = !this.disks.has(id)
    let storage!: PaxosStorage<Uint8Array>
    this.disks.set(id, disk)
    const isAlive = () => this.disks.get(id) === disk
    const [events, commands]: [PaxosMemberEvent[], string[]] = [[], []]
    const transport = this.network.transport()
    const send = transport.send.bind(transport)
    transport.send = (to, message) => {
      send(to, message)
      if (isAlive()) this.onSend(this.get(id), message)
    }
    // A dead process must not return to the network, even if it was in the middle of a recovery.
    const start = transport.start.bind(transport)
    transport.start = (self, receiver) =>
      isAlive() ? start(self, receiver) : Promise.reject(new Error('The process has died'))
    const supervisor = await startPaxosMember({
      id,
      openStorage() {
        storage = PaxosStorage.open('/node', { ...options, create })
        create = false
        return storage
      },
      transport,
      failpoints,
      cluster: 'simulated',
      address: `${id}`,
      founders: { members: new Map(this.founders.map((founder) => [founder, `${founder}`])), removed: [] },
      machine: toStateMachine(this.isOnDisk ? this.#diskMachine(commands, disk) : this.#machine(commands)),
      snapshotAfterBytes: 1500,
      runtime: { now: () => this.#nowMs, wallTime: () => this.#nowMs, random },
      onEvent: (event) => events.push(event),
      onFailed: (error) => isAlive() && this.failures.push(error),
    })
    this.running.set(id, {
      id,
      supervisor,
      get runner() {
        return supervisor.run
      },
      get storage() {
        return storage
      },
      disk,
      transport,
      failpoints,
      events,
      commands,
    })
    return this.get(id)
  }

  /** Cuts the power. The process winds down on the abandoned disk, without a network. */
  crash(id: number): void {
    const { disk, supervisor } = this.get(id)
    this.disks.set(id, disk.crash())
    this.running.delete(id)
    disk.onCall = () => undefined
    disk.resume()
    this.#closing.push(supervisor.close().catch(() => undefined))
  }

  /** Makes each asynchronous flush of the running members take `ticks`. */
  slowDownFlushes(ticks: number): void {
    for (const { disk } of this.running.values())
      disk.onCall = ({ syscall }) => {
        if (syscall !== 'fsync') return undefined
        this.#resumeAtMs.set(disk, this.#nowMs + 100 * ticks)
        return { kind: 'hang' }
      }
  }

  /** Advances by one tick. Throws if a member has failed. */
  async tick(): Promise<void> {
    this.#nowMs += 100
    for (const [disk, atMs] of this.#resumeAtMs) if (atMs <= this.#nowMs) disk.resume()
    for (const { supervisor } of this.running.values()) supervisor.tick()
    for (let step = 0; step < 3; step++) {
      this.network.step()
      for (let turn = 0; turn < 3; turn++) await setImmediate()
    }
    if (this.failures.length > 0) throw this.failures.shift()
  }

  async until(condition: () => unknown): Promise<void> {
    for (let ticks = 0; !condition(); ticks++) {
      if (ticks === 500) {
        const statuses = [...this.running.values()].map(({ runner }) => JSON.stringify(runner.status))
        assert.fail(`No progress: ${condition}\n${statuses.join('\n')}`)
      }
      await this.tick()
    }
  }

  async settle<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false
    void Promise.allSettled([promise]).then(() => {
      isSettled = true
    })
    await this.until(() => isSettled)
    return await promise
  }

  async close(): Promise<void> {
    for (const id of this.running.keys()) this.crash(id)
    await Promise.all(this.#closing)
  }

  #record(commands: string[], command: string): number {
    if (commands.length === this.history.length) {
      assert(!this.history.includes(command), 'a command was applied twice')
      this.history.push(command)
    }
    assert.equal(command, this.history[commands.length], `disagreement at revision ${commands.length + 1}`)
    return commands.push(command)
  }

  #diskMachine(commands: string[], disk: SimulatedDisk): Machine<string, number> {
    const stored = new ListMachine(disk)
    const lifecycle = stored.disk ?? assert.fail('the machine has a disk')
    let deadline = 0
    const observe = <T>(result: T, time: number): T => {
      for (const command of stored.commands.slice(commands.length)) this.#record(commands, command.trimEnd())
      assert.deepEqual(
        stored.commands.map((command) => command.trimEnd()),
        commands,
      )
      deadline = time + 1000
      return result
    }
    return {
      applyBatch: async (batch, through) => observe(await stored.applyBatch(batch, through), through.time),
      restore: async (data, at) => observe(await stored.restore(data, at), at.time),
      snapshot: () => stored.snapshot(),
      nextDeadline: () => deadline,
      disk: {
        ...lifecycle,
        async open(owner) {
          commands.length = 0
          const position = await lifecycle.open(owner)
          return observe(position, position.time)
        },
      },
    }
  }

  #machine(commands: string[]): Machine<string, number> {
    const record = (command: string): number => this.#record(commands, command)
    return {
      // Commands may be padded with spaces, to make entries large without making snapshots large.
      apply: (command) => record(command.trimEnd()),
      save: () => [Buffer.from(JSON.stringify(commands))],
      async load(data) {
        const loaded = (await json(data)) as string[]
        commands.length = 0
        loaded.forEach(record)
      },
    }
  }
}
