/** A member on a simulated disk, network and clock. */
import assert from 'node:assert/strict'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { createRandom } from '../../failpoints/random.ts'
import type { MemberStore } from '../../src/cluster/driver-setup.ts'
import type { MemberEvent } from '../../src/cluster/index.ts'
import { resolveProtocol } from '../../src/cluster/member-tuning.ts'
import { decodeMessage, encodeMessage, type ReceivedMessage } from '../../src/cluster/message.ts'
import { openStore } from '../../src/cluster/open-store.ts'
import type { RunningMember } from '../../src/cluster/running-member.ts'
import { type MemberSettings, startMember } from '../../src/cluster/start-member.ts'
import type { Supervisor } from '../../src/cluster/supervisor.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { EtcdRaftFactory } from '../../src/engines/index.ts'
import { type Machine, toStateMachine } from '../../src/replica/index.ts'
import type { MemoryNetwork } from '../../src/simulation/memory-network.ts'
import type { Transport } from '../../src/transport/index.ts'
import type { Put, Puts } from './puts.ts'

export type NodeSettings = Partial<
  Omit<MemberSettings<Put, number>, 'machine'> & { machine: Machine<Put, number> }
>

export class TestNode {
  readonly id: number
  readonly failpoints: FailpointRegistry = new FailpointRegistry({ seed: 0 })
  readonly events: MemberEvent[] = []
  disk: SimulatedDisk = new SimulatedDisk()
  /** The parts of the latest run. */
  store!: MemberStore
  machine!: Puts
  supervisor!: Supervisor<Put, number>
  /** The last fatal error, if any. */
  failure: unknown
  clockOffsetMs = 0
  readonly #network: MemoryNetwork
  readonly #settings: () => NodeSettings & { machine: Puts }
  readonly #random: () => number
  readonly #engines = new EtcdRaftFactory()
  #transport: Transport | undefined
  #now = 0

  constructor(id: number, network: MemoryNetwork, settings: () => NodeSettings & { machine: Puts }) {
    this.id = id
    this.#network = network
    this.#settings = settings
    this.#random = createRandom(id, 'member')
  }

  /** The latest run. */
  get member(): RunningMember<Put, number> {
    return this.supervisor?.run as RunningMember<Put, number>
  }

  async start(overrides: NodeSettings = {}): Promise<RunningMember<Put, number>> {
    const { id, failpoints, disk } = this
    const settings = this.#settings()
    this.machine = settings.machine
    const transport = this.#network.transport()
    this.supervisor = await startMember({
      id,
      cluster: 'simulated',
      address: `${id}`,
      members: new Map(),
      openStore: () => {
        const options = { name: 'node', fileSystem: disk, create: true, segmentBytes: 65_536, failpoints }
        this.store = openStore(resolveProtocol(overrides.protocol ?? settings.protocol), '/node', options)
        return this.store
      },
      transport,
      snapshotAfterBytes: 10_000,
      startRaft: (options) => this.#engines.start({ ...options, now: () => 0 }),
      runtime: {
        // The generator yields 32 bits. A larger scale would zero the low bits, which seed the engine.
        random: () => Math.floor(this.#random() * 2 ** 32),
        now: () => this.#now,
        wallTime: () => this.#now + this.clockOffsetMs,
      },
      onEvent: (event) => this.events.push(event),
      onFailed: (error) => {
        this.failure = error
      },
      ...settings,
      ...overrides,
      machine: toStateMachine(overrides.machine ?? settings.machine),
    })
    this.#transport = transport
    return this.member
  }

  /** Until the next crash, replaces the body of each outgoing message. `undefined` drops the message. */
  intercept(filter: (message: ReceivedMessage, to: number) => Uint8Array | undefined): void {
    const transport = this.#transport ?? assert.fail(`member ${this.id} is down`)
    const send = transport.send.bind(transport)
    transport.send = (recipients, chunks) => {
      for (const to of recipients) {
        const message = decodeMessage(Buffer.concat(chunks))
        assert(message?.kind !== undefined, 'a member sends well-formed messages')
        const body = filter(message, to)
        if (body) send([to], [encodeMessage({ kind: message.kind, runId: message.runId, body })])
      }
    }
  }

  /** Keeps the messages to `peer` without copying them, as a congested socket does. Returns a function that sends them. */
  holdMessages(peer: number): () => void {
    const transport = this.#transport ?? assert.fail(`member ${this.id} is down`)
    const send = transport.send.bind(transport)
    const held: (readonly Uint8Array[])[] = []
    transport.send = (to, chunks) => {
      if (to.includes(peer)) held.push(chunks)
      send(
        to.filter((id) => id !== peer),
        chunks,
      )
    }
    return () => {
      transport.send = send
      for (const chunks of held) send([peer], chunks)
    }
  }

  tick(): void {
    this.#now += 100
    if (this.#transport) this.supervisor?.tick()
  }

  /** Simulates a power failure. The next start uses `disk`, by default the current disk after a crash. */
  crash(disk: SimulatedDisk = this.disk.crash()): void {
    void this.#transport?.close()
    this.#transport = undefined
    this.supervisor.simulateCrash()
    this.failpoints.disarmAll()
    this.disk = disk
  }

  async restart(disk?: SimulatedDisk): Promise<void> {
    this.crash(disk)
    await this.start()
  }

  count(kind: MemberEvent['kind']): number {
    return this.events.filter((event) => event.kind === kind).length
  }
}
