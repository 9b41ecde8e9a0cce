/** One simulated member: its disk outlives it. */
import { FailpointRegistry } from '../../failpoints/index.ts'
import type { Machine } from '../cluster/index.ts'
import type { RunningMember } from '../cluster/running-member.ts'
import { type MemberSettings, startMember } from '../cluster/start-member.ts'
import { EtcdRaftStarter } from '../engines/index.ts'
import { MemoryLog } from '../log/index.ts'
import { MemorySnapshotStore, RaftStorage } from '../raft/index.ts'
import type { Network } from './network.ts'

export interface NodeOptions<C, R, M extends Machine<C, R>> {
  readonly id: number
  readonly members: ReadonlyMap<number, string>
  readonly network: Network
  readonly machine: () => M
  /** From 0 to below 1. */
  readonly random: () => number
  readonly snapshotAfterBytes: number
  /** Those of an earlier node, which has ended, start faster. */
  readonly engines?: EtcdRaftStarter | undefined
  /** It has stopped by itself. Default: it is in {@link SimulatedNode.failure}, and nothing else. */
  readonly onFailed?: (error: unknown) => void
}

const timeoutTicks = 100

export class SimulatedNode<C, R, M extends Machine<C, R> = Machine<C, R>> {
  readonly id: number
  /** Of its disk. */
  readonly failpoints: FailpointRegistry = new FailpointRegistry({ seed: 0 })
  readonly #options: NodeOptions<C, R, M>
  readonly #engines: EtcdRaftStarter
  #log = new MemoryLog({ failpoints: this.failpoints })
  #snapshots = new MemorySnapshotStore({ failpoints: this.failpoints })
  storage: RaftStorage = new RaftStorage({ log: this.#log, snapshots: this.#snapshots })
  machine: M
  /** While it runs. */
  member: RunningMember<C, R> | undefined
  /** Why it has stopped by itself. */
  failure: unknown

  constructor(options: NodeOptions<C, R, M>) {
    this.id = options.id
    this.#options = options
    this.#engines = options.engines ?? new EtcdRaftStarter()
    this.machine = options.machine()
  }

  async start(changed: Partial<MemberSettings<C, R>> = {}): Promise<RunningMember<C, R>> {
    const { id, members, network, machine, random, snapshotAfterBytes, onFailed } = this.#options
    this.storage = new RaftStorage({ log: this.#log, snapshots: this.#snapshots })
    this.machine = machine()
    // Some disks are fast, others take ten milliseconds for each write.
    const writeMs = random() < 0.5 ? 0 : 10
    let now = 0
    this.member = await startMember({
      id,
      members,
      storage: this.storage,
      snapshotAfterBytes,
      timeoutTicks,
      startEngine: (options) => this.#engines.start({ ...options, now: () => 0 }),
      cluster: 'simulated',
      address: `${id}`,
      machine: this.machine,
      transport: network.connect(),
      random: () => Math.floor(random() * 2 ** 48),
      now: () => (now += writeMs),
      onFailed: (error) => {
        this.failure = error
        onFailed?.(error)
      },
      ...changed,
    })
    return this.member
  }

  /** What was not flushed is lost. */
  crash(): void {
    this.#options.network.disconnect(this.id)
    this.member?.abandon()
    this.member = undefined
    this.storage.abandon()
    this.failpoints.disarmAll()
    this.#log = this.#log.crash({ failpoints: this.failpoints })
    this.#snapshots = this.#snapshots.crash()
  }
}
