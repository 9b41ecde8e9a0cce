/** A replica on simulated disks, driven by the test instead of a consensus engine. */
import { json } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import { type RaftEntry, RaftStorage } from 'holdfast/raft'
import type {
  CommittedCommand,
  MachineDisk,
  Position,
  StateMachine,
  StoredPosition,
} from 'holdfast/state-machine'
import { createRandom } from '../../../failpoints/index.ts'
import { flushDirectorySync, Path, readFileSync } from '../../../src/base/files/index.ts'
import { createFileSync } from '../../../test/support/create-file.ts'
import { type OutgoingSnapshot, Replica, type ReplicaOptions, raftLog } from '../../src/replica/index.ts'

/**
 * Records every command with its position, and returns its revision. With a disk, it is an on-disk machine.
 */
export class ListMachine implements StateMachine<string, number> {
  list: CommittedCommand<string>[] = []
  restores = 0
  readonly disk: MachineDisk | undefined
  readonly #file: Path | undefined

  constructor(disk?: SimulatedDisk) {
    const file = disk && new Path('/state', disk)
    this.#file = file
    this.disk = file && {
      open: () => this.#load(file),
      flush: () => flushDirectorySync(file.parent),
      close() {},
    }
  }

  get commands(): string[] {
    return this.list.map(({ command }) => command)
  }

  async applyBatch(commands: readonly CommittedCommand<string>[], through: Position): Promise<number[]> {
    this.list.push(...commands)
    this.#store(through)
    return commands.map(({ revision }) => revision)
  }

  snapshot() {
    return { data: [Buffer.from(JSON.stringify(this.list))] }
  }

  async restore(data: AsyncIterable<Uint8Array>, at: Position): Promise<void> {
    this.restores += 1
    this.list = (await json(data)) as CommittedCommand<string>[]
    this.#store(at)
    await this.disk?.flush()
  }

  #load(file: Path): StoredPosition {
    this.list = []
    if (!file.exists()) return { index: 0, term: 0, time: 0 }
    const { list, at } = JSON.parse(Buffer.from(readFileSync(file)).toString())
    this.list = list
    return at
  }

  /** Replaces the file atomically. Until `sync`, a power failure may undo the rename. */
  #store(at: Position): void {
    if (this.#file === undefined) return
    const temporary = this.#file.parent.join(`state-${random()}`)
    createFileSync(temporary, Buffer.from(JSON.stringify({ list: this.list, at })))
    temporary.renameTo(this.#file)
  }
}

const random = createRandom(1)

export interface TestReplicaOptions extends Partial<ReplicaOptions<string, number>> {
  readonly machine?: ListMachine
  readonly logDisk?: SimulatedDisk
}

export type TestReplica = Awaited<ReturnType<typeof openTestReplica>>

export async function openTestReplica({
  logDisk = new SimulatedDisk(),
  machine = new ListMachine(),
  observer,
  ...options
}: TestReplicaOptions = {}) {
  const storage = RaftStorage.open('/node', {
    fileSystem: logDisk,
    create: true,
    segmentBytes: 8192,
    observer,
  })
  const time = { now: 0, wall: 1000 }
  const failpoints = new FailpointRegistry()
  const runtime = { now: () => time.now, wallTime: () => time.wall, random: () => random() * 2 ** 32 }
  const replica = await Replica.open({
    log: raftLog(storage),
    snapshots: storage.snapshots,
    machine,
    runtime,
    failpoints,
    ...options,
  })
  const failures: unknown[] = []
  replica.listen({ onFailed: (error) => failures.push(error) })
  const node = {
    replica,
    storage,
    machine,
    logDisk,
    time,
    failpoints,
    failures,
    /** Every entry that this replica appended as leader, including purged ones. */
    appended: [] as RaftEntry[],
    /** Makes this replica the leader of a new term. */
    lead(): void {
      storage.saveSync({ hardState: { currentTerm: (storage.hardState?.currentTerm ?? 0) + 1, votedFor: 1 } })
      replica.leaderChanged(true)
    },
    /** Removes the entries that are due from the replica's queue. */
    drain(): Uint8Array[] {
      const entries: Uint8Array[] = []
      replica.sendProposals((entry) => entries.push(entry) > 0)
      return entries
    },
    append(data: Uint8Array): boolean {
      const term = storage.hardState?.currentTerm ?? 0
      const entry = {
        index: storage.log.lastIndex + 1,
        term,
        kind: 'command',
        data: Buffer.from(data),
      } as const
      storage.log.appendSync([entry])
      return node.appended.push(entry) > 0
    },
    /** Admits `entries`, by default this replica's own, and commits the entire log. */
    async commit(entries?: readonly Uint8Array[]): Promise<void> {
      for (const entry of entries ?? node.drain()) replica.admit(entry, node.append)
      replica.committed(storage.log.lastIndex)
      await logDisk.idle()
    },
    async run(command: string, idempotencyKey?: string): Promise<number> {
      const [result] = await Promise.all([replica.propose(command, { idempotencyKey }), node.commit()])
      return result
    },
    /** Copies the leader's new entries, and reports them as committed before they are durable here. */
    async follow(leader: { readonly appended: readonly RaftEntry[] }): Promise<void> {
      const entries = leader.appended.filter(({ index }) => index > storage.log.lastIndex)
      const last = entries.at(-1)
      const saving = last && storage.save({ hardState: { currentTerm: last.term, votedFor: 1 }, entries })
      replica.committed(storage.log.lastIndex)
      await saving
      await setImmediate()
    },
    /** Transfers a new snapshot from `leader` and saves its term, without installing it. */
    async receive(leader: { readonly replica: Replica<string, number> }) {
      await leader.replica.takeSnapshot()
      const { offer, read } = leader.replica.sendSnapshot() as OutgoingSnapshot
      const incoming = replica.receiveSnapshot(offer)
      for await (const chunk of read(incoming.offset)) await incoming.write(chunk)
      await incoming.finish()
      storage.saveSync({ hardState: { currentTerm: incoming.term, votedFor: 1 } })
      return { index: incoming.index, term: incoming.term }
    },
    advance(ms: number): void {
      time.now += ms
      time.wall += ms
      replica.tick()
    },
  }
  return node
}

export async function openLeader(options?: TestReplicaOptions): Promise<TestReplica> {
  const node = await openTestReplica(options)
  node.lead()
  return node
}
