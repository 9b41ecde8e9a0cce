/** A simulated member with an in-memory store that survives crashes. */
import { FailpointRegistry } from '../../failpoints/index.ts'
import type { SimpleMachine } from '../cluster/index.ts'
import type { RunningMember } from '../cluster/internal.ts'
import { type MemberSettings, startMember } from '../cluster/internal.ts'
import { EtcdRaftFactory } from '../engines/index.ts'
import { MemoryLog } from '../log/index.ts'
import { MemorySnapshotStore, RaftStorage } from '../raft/index.ts'
import type { Transport } from '../transport/index.ts'
import type { MemoryNetwork } from './memory-network.ts'

export interface NodeOptions<C, R, M extends SimpleMachine<C, R>> {
  readonly id: number
  readonly members: ReadonlyMap<number, string>
  readonly network: MemoryNetwork
  readonly machine: () => M
  /** Returns a random number in [0, 1). */
  readonly random: () => number
  readonly snapshotAfterBytes: number
  /** Engine factory. Reusing the factory of a stopped node speeds up startup. */
  readonly engines?: EtcdRaftFactory | undefined
  /** Called on a fatal error, which is also stored in {@link SimulatedNode.failure}. */
  readonly onFailed?: (error: unknown) => void
}

export class SimulatedNode<C, R, M extends SimpleMachine<C, R> = SimpleMachine<C, R>> {
  readonly id: number
  /** Failpoints of the log and the snapshot store. */
  readonly failpoints: FailpointRegistry = new FailpointRegistry({ seed: 0 })
  readonly #options: NodeOptions<C, R, M>
  readonly #engines: EtcdRaftFactory
  #log = new MemoryLog({ failpoints: this.failpoints })
  #snapshots = new MemorySnapshotStore({ failpoints: this.failpoints })
  storage: RaftStorage = new RaftStorage({ log: this.#log, snapshots: this.#snapshots })
  #now = 0
  #transport: Transport | undefined
  machine: M
  /** The running member, or `undefined` while the node is down. */
  member: RunningMember<C, R> | undefined
  /** The last fatal error, if any. */
  failure: unknown

  constructor(options: NodeOptions<C, R, M>) {
    this.id = options.id
    this.#options = options
    this.#engines = options.engines ?? new EtcdRaftFactory()
    this.machine = options.machine()
  }

  async start(overrides: Partial<MemberSettings<C, R>> = {}): Promise<RunningMember<C, R>> {
    const { id, members, network, machine, random, snapshotAfterBytes, onFailed } = this.#options
    this.storage = new RaftStorage({ log: this.#log, snapshots: this.#snapshots })
    this.machine = machine()
    this.#transport = network.transport()
    this.member = await startMember({
      id,
      members,
      storage: this.storage,
      snapshotAfterBytes,
      startEngine: (options) => this.#engines.start({ ...options, now: () => 0 }),
      cluster: 'simulated',
      address: `${id}`,
      machine: this.machine,
      transport: this.#transport,
      runtime: {
        // The generator yields 32 bits. A larger scale would zero the low bits, which seed the engine.
        random: () => Math.floor(random() * 2 ** 32),
        now: () => this.#now,
        wallTime: () => this.#now,
      },
      onFailed: (error) => {
        this.failure = error
        onFailed?.(error)
      },
      ...overrides,
    })
    return this.member
  }

  tick(): void {
    this.#now += 100
    this.member?.tick()
  }

  /** Crashes the node and discards unflushed writes. */
  crash(): void {
    void this.#transport?.close()
    this.member?.simulateCrash()
    this.member = undefined
    this.storage.simulateCrash()
    this.failpoints.disarmAll()
    this.#log = this.#log.crash({ failpoints: this.failpoints })
    this.#snapshots = this.#snapshots.crash()
  }
}
