/** Nodes of every kind and layout for the tools to copy. Entry `n`, counted from 1, puts the key `n`. */
import { buffer } from 'node:stream/consumers'
import fc from 'fast-check'
import { expect } from 'vitest'
import { bytesCodec, type FileSystem, type LogStore, openLog } from '../../src/index.ts'
import {
  encodeCommand,
  FileStateMachine,
  paxosReplicatedLog,
  Replica,
  raftReplicatedLog,
} from '../../src/kv/index.ts'
import { PaxosStorage } from '../../src/paxos/index.ts'
import { RaftStorage, SnapshotStore } from '../../src/raft/index.ts'

export const nodeShape = fc.record({
  engine: fc.constantFrom('raft', 'paxos'),
  hasState: fc.boolean(),
  layout: fc.constantFrom(
    { log: '.', state: 'state', snapshots: 'snapshots' },
    { log: 'wal', state: 'data', snapshots: 'data/snapshots' },
    { log: '.holdfast/a/b/log', state: '.', snapshots: 'holdfast-snapshots' },
  ),
})

export type NodeShape = typeof nodeShape extends fc.Arbitrary<infer Shape> ? Shape : never

export const actions = ['append', 'overwrite', 'largeValue', 'purge', 'snapshot', 'checkpoint'] as const
export type Action = (typeof actions)[number]

const command = (number: number, text = 'value') =>
  encodeCommand({
    command: {
      kind: 'put',
      key: Buffer.from(`${number}`),
      value: Buffer.from(`${text} ${number};`.padEnd(700)),
    },
  })

export class TestedNode {
  readonly log: LogStore
  readonly #storage: RaftStorage | PaxosStorage<Uint8Array>
  readonly #machine: FileStateMachine | undefined
  #term = 0
  #covered = 0

  constructor(
    fileSystem: FileSystem,
    root: string,
    { engine, hasState, layout }: NodeShape,
    create: boolean,
  ) {
    const options = { fileSystem, create, segmentBytes: 4096 }
    this.log = openLog(`${root}/${layout.log}`, options)
    const snapshots = SnapshotStore.open(`${root}/${layout.snapshots}`, { fileSystem })
    this.#storage =
      engine === 'raft'
        ? new RaftStorage({ log: this.log, snapshots })
        : new PaxosStorage(this.log, { entryCodec: bytesCodec })
    // A state that salvage could not copy is rebuilt from a snapshot and the log.
    this.#machine = hasState
      ? new FileStateMachine(`${root}/${layout.state}`, { ...options, create: true, snapshots })
      : undefined
    if (this.#storage instanceof RaftStorage && this.#machine !== undefined)
      this.#storage.attachStateMachine(this.#machine)
  }

  static async create(fileSystem: FileSystem, root: string, shape: NodeShape): Promise<TestedNode> {
    const node = new TestedNode(fileSystem, root, shape, true)
    await node.#machine?.start()
    node.actSync('overwrite')
    return node
  }

  /** The number of entries ever committed. */
  get count(): number {
    return this.#storage instanceof RaftStorage ? this.#storage.log.lastIndex : this.log.nextIndex
  }

  /** Ignores the asynchronous actions. */
  actSync(action: Action): void {
    const { count } = this
    const storage = this.#storage
    if (action === 'append')
      for (let number = count + 1; number <= count + 4; number++) this.#write(number, true)
    if (action === 'largeValue')
      this.log.commit([{ kind: 'setMeta', key: 'large', value: Buffer.alloc(5000, count) }])
    if (action === 'overwrite') {
      this.#write(count + 1, false)
      this.#term += 1
      this.#write(count + 1, true)
    }
    if (action !== 'purge') return
    const index = this.#covered
    if (storage instanceof RaftStorage) storage.log.purge({ index, term: storage.log.term(index) })
    else
      storage.writeAtomically([
        { kind: 'trim', upTo: index },
        { kind: 'setCompactedIdx', index },
      ])
    storage.flush()
  }

  async act(action: Action): Promise<void> {
    this.actSync(action)
    if (action !== 'snapshot' && action !== 'checkpoint') return
    const [storage, machine, index] = [this.#storage, this.#machine, this.count]
    if (machine !== undefined) {
      const limit = { entries: index, bytes: 2 ** 30 }
      await machine.applyBatch(this.#replicatedLog().entries(machine.applied().index + 1, index, limit))
      await (action === 'snapshot' ? machine.createSnapshot() : machine.checkpoint())
    } else if (storage instanceof RaftStorage) {
      await storage
        .createSnapshot({ index, term: storage.log.term(index) })
        .end(`${index}`)
        .finish()
      await storage.snapshots.retain(1)
    } else storage.setSnapshot(index)
    this.#covered = index
  }

  /** Starts the node as an engine would, verifies all committed data, and returns the commit index. */
  async start(): Promise<number> {
    const [storage, machine] = [this.#storage, this.#machine]
    const replicated = this.#replicatedLog()
    if (machine !== undefined) {
      const replica = await Replica.open(replicated, machine, { snapshots: false })
      replica.committed(replicated.committedIndex)
      await replica.settled()
      expect(machine.size().keys).toBe(replicated.committedIndex)
    } else if (storage instanceof RaftStorage) {
      const { snapshot } = await storage.recover()
      if (snapshot)
        expect(String(await buffer(storage.snapshots.open(snapshot.id)))).toBe(`${snapshot.index}`)
    }
    if (storage instanceof PaxosStorage) expect(storage.getDecidedIdx()).toBeLessThanOrEqual(this.count)
    const { purgeBoundary, committedIndex } = replicated
    for (let index = purgeBoundary.index + 1; index <= committedIndex; index++) {
      const [entry] = replicated.entries(index, index, { entries: 1, bytes: 1 })
      expect(Buffer.from(entry?.command as Uint8Array).toString()).toBe(
        Buffer.from(command(index)).toString(),
      )
    }
    expect(this.log.audit()).toEqual([])
    return committedIndex
  }

  async close(): Promise<void> {
    await this.#machine?.close()
    this.#storage.close()
  }

  #replicatedLog() {
    return this.#storage instanceof RaftStorage
      ? raftReplicatedLog(this.#storage)
      : paxosReplicatedLog(this.#storage)
  }

  #write(index: number, isCommitted: boolean): void {
    const data = command(index, isCommitted ? 'value' : 'stale')
    const commit = isCommitted ? index : index - 1
    const term = this.#term
    if (this.#storage instanceof RaftStorage)
      this.#storage.saveSync({
        hardState: { currentTerm: term, votedFor: 1, commit },
        entries: [{ index, term, kind: 'command', data }],
      })
    else
      this.#storage.writeAtomically([
        { kind: 'appendOnPrefix', from: index - 1, entries: [data] },
        { kind: 'setDecidedIdx', index: commit },
      ])
  }
}
