/** A simulated host whose member a test starts, configures and tampers with. */
import assert from 'node:assert/strict'
import type { SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import type { Transport } from 'holdfast/internal/simulation'
import { resolveProtocol } from '../../src/base/index.ts'
import { type Environment, Host, type HostProcess } from '../../src/simulation/hosts/host.ts'
import { forever } from '../../src/simulation/hosts/simulated-cluster.ts'
import { stepMs, tickMs } from '../../src/simulation/hosts/timeline.ts'
import { decodeMessage, encodeMessage, type ReceivedMessage } from '../src/context/message.ts'
import { EtcdRaftFactory } from '../src/engines/index.ts'
import type { MemberEvent } from '../src/index.ts'
import { openStore } from '../src/member/open-store.ts'
import type { RunningMember } from '../src/member/running-member.ts'
import { type MemberSettings, startMember } from '../src/member/start-member.ts'
import type { Supervisor } from '../src/member/supervisor.ts'
import { type Machine, toStateMachine } from '../src/replica/index.ts'
import type { MemberStore } from '../src/replication/driver-setup.ts'
import type { Put, Puts } from './puts.ts'

export type NodeSettings = Partial<
  Omit<MemberSettings<Put, number>, 'machine'> & { machine: Machine<Put, number> }
>

export class TestNode extends Host {
  readonly failpoints: FailpointRegistry = new FailpointRegistry({ seed: 0 })
  readonly events: MemberEvent[] = []
  /** The parts of the latest run. */
  store!: MemberStore
  machine!: Puts
  supervisor!: Supervisor<Put, number>
  /** The last fatal error, if any. */
  failure: unknown
  readonly #settings: () => NodeSettings & { machine: Puts }
  readonly #engines = new EtcdRaftFactory()
  #transport: Transport | undefined
  #nowMs = 0

  constructor(world: Environment, id: number, settings: () => NodeSettings & { machine: Puts }) {
    super(world, id)
    this.#settings = settings
    // The test decides when the member starts.
    this.inject('down', forever)
  }

  get disk(): SimulatedDisk {
    return this.volume.disk
  }

  set disk(disk: SimulatedDisk) {
    this.volume.disk = disk
  }

  /** The latest run. */
  get member(): RunningMember<Put, number> {
    return this.supervisor?.run as RunningMember<Put, number>
  }

  async start(overrides: NodeSettings = {}): Promise<RunningMember<Put, number>> {
    const process = this.createProcess(overrides)
    await process.start()
    this.process = process
    return this.member
  }

  override describe(): string {
    return this.process ? JSON.stringify(this.supervisor.status) : 'down'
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

  /** Simulates a power failure. The next start uses `disk`, by default the current disk after the failure. */
  powerOff(disk?: SimulatedDisk): void {
    this.halt(true)
    this.failpoints.disarmAll()
    if (disk) this.disk = disk
  }

  async restart(disk?: SimulatedDisk): Promise<void> {
    this.powerOff(disk)
    await this.start()
  }

  count(kind: MemberEvent['kind']): number {
    return this.events.filter((event) => event.kind === kind).length
  }

  protected override createProcess(overrides: NodeSettings = {}): HostProcess {
    return {
      start: () => this.#open(overrides),
      step: () => {
        this.#nowMs += stepMs
        this.disk.advanceTime(stepMs)
        if (this.isTickDue) this.supervisor.tick()
      },
      advanceClock: (ticks) => {
        for (let tick = 0; tick < ticks; tick++) {
          this.#nowMs += tickMs
          this.supervisor.tick()
        }
      },
      shutDown: () => this.supervisor.close(),
      abandon: () => {
        void this.#transport?.close()
        this.#transport = undefined
        this.supervisor.abort()
      },
    }
  }

  async #open(overrides: NodeSettings): Promise<void> {
    const { id, failpoints, disk } = this
    const settings = this.#settings()
    this.machine = settings.machine
    const transport = this.world.network.transport()
    this.supervisor = await startMember({
      id,
      cluster: 'simulated',
      address: `${id}`,
      members: new Map(),
      openStore: () => {
        const options = { name: 'node', fileSystem: disk, create: true, segmentBytes: 65_536, failpoints }
        const { protocol, observer } = { ...settings, ...overrides }
        this.store = openStore(resolveProtocol(protocol ?? settings.protocol), '/node', {
          ...options,
          observer,
        })
        return this.store
      },
      transport,
      snapshotAfterBytes: 10_000,
      startRaft: (options) => this.#engines.start({ ...options, now: () => 0 }),
      runtime: {
        random: () => this.random.integer(0, 2 ** 32 - 1),
        now: () => this.#nowMs,
        wallTime: () => this.wallTime,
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
  }
}
