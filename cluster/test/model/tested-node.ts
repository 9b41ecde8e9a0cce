/** Test nodes of every kind, for `verify` and `dump`. Each log entry puts two new keys. */

import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { bytesCodec, type FileSystem, type LogStore, openLog } from 'holdfast'
import { type Command, FileStateMachine } from 'holdfast/kv'
import { PaxosStorage } from 'holdfast/paxos'
import { RaftStorage, SnapshotStore } from 'holdfast/raft'
import type { StateMachine } from 'holdfast/state-machine'
import { expect } from 'vitest'
import { decodeCommand, encodeCommand } from '../../../src/state/kv/index.ts'
import { writeReserved } from '../../../src/storage/log/index.ts'
import { stampEnvelope } from '../../src/replica/envelope.ts'
import {
  controlRecordKey,
  decodeControlRecord,
  paxosLog,
  Replica,
  type ReplicaLog,
  raftLog,
  replicaStoreIdKey,
} from '../../src/replica/index.ts'
import { replicaEntry } from '../cli/replica-entry.ts'

export const nodeShape = fc.record({
  engine: fc.constantFrom('raft', 'paxos'),
  /**
   * `none` uses the storage without a replica. `database` is an on-disk machine that the tools cannot read.
   */
  machine: fc.noBias(fc.constantFrom('keyValue', 'keyValue', 'memory', 'database', 'none')),
})

export type NodeShape = typeof nodeShape extends fc.Arbitrary<infer Shape> ? Shape : never

export const actions = ['append', 'overwrite', 'largeValue', 'purge', 'snapshot', 'apply'] as const
export type Action = (typeof actions)[number]

function entryAt(index: number, label = 'value'): Uint8Array {
  const value = Buffer.from(`${label} ${index};`.padEnd(300))
  const puts = ['a', 'b'].map((name) => encodeCommand({ kind: 'put', key: Buffer.from(name + index), value }))
  return replicaEntry(index, puts)
}

type CountingMachine = StateMachine<Command, unknown> & { size(): { readonly keys: number } }

/**
 * Creates a machine that counts commands. With `isDatabase`, it acts as an on-disk machine that always opens
 * empty, as if the node had been restored without its database.
 */
function countingMachine(isDatabase: boolean): CountingMachine {
  let keys = 0
  return {
    codec: { encode: encodeCommand, decode: decodeCommand },
    disk: isDatabase ? { open: () => ({ index: 0, term: 0, time: 0 }), flush() {}, close() {} } : undefined,
    applyBatch: (commands) => commands.map(() => ++keys),
    snapshot: () => ({ data: [Buffer.from(`${keys}`)] }),
    async restore(data) {
      keys = Number(await text(data))
    },
    size: () => ({ keys }),
  }
}

export class TestedNode {
  readonly log: LogStore
  readonly #storage: RaftStorage | PaxosStorage<Uint8Array>
  readonly #replicaLog: ReplicaLog
  readonly #snapshots: SnapshotStore
  readonly #machine: CountingMachine | undefined
  #replica: Replica<Command, unknown> | undefined
  #term = 0
  #clockSkewMs = 0
  #snapshotIndex = 0

  constructor(fileSystem: FileSystem, root: string, { engine, machine }: NodeShape, create: boolean) {
    const options = { fileSystem, segmentBytes: 4096 }
    this.log = openLog(root, { ...options, create })
    this.#snapshots = SnapshotStore.open(`${root}/snapshots`, { fileSystem })
    // With a replica, the node trims up to its covered index, as cluster/docs/replica.md says.
    const allowUncoveredTrims = machine !== 'none'
    this.#storage =
      engine === 'raft'
        ? new RaftStorage({ log: this.log, snapshots: this.#snapshots })
        : new PaxosStorage({ log: this.log }, { entryCodec: bytesCodec, allowUncoveredTrims })
    this.#replicaLog = this.#storage instanceof RaftStorage ? raftLog(this.#storage) : paxosLog(this.#storage)
    if (machine === 'keyValue') this.#machine = new FileStateMachine(`${root}/state`, options)
    else if (machine !== 'none') this.#machine = countingMachine(machine === 'database')
  }

  /** @param cloneOf A node whose store ID the new one shares. Their entries then differ only in time. */
  static async create(
    fileSystem: FileSystem,
    root: string,
    shape: NodeShape,
    cloneOf?: TestedNode,
  ): Promise<TestedNode> {
    const node = new TestedNode(fileSystem, root, shape, true)
    const storeId = cloneOf?.log.getMeta(replicaStoreIdKey)
    if (storeId) {
      node.log.writeSync([writeReserved(replicaStoreIdKey, storeId)])
      node.#clockSkewMs = 1000
    }
    await node.#openReplica()
    node.actSync('overwrite')
    return node
  }

  /** The number of entries ever committed. */
  get count(): number {
    return this.#replicaLog.lastIndex
  }

  /** Performs `action` if it is synchronous, and otherwise does nothing. */
  actSync(action: Action): void {
    const { count } = this
    if (action === 'append')
      for (let number = count + 1; number <= count + 4; number++) this.#write(number, true)
    if (action === 'largeValue')
      this.log.writeSync([{ kind: 'setMeta', key: 'large', value: Buffer.alloc(5000, count) }])
    if (action === 'overwrite') {
      this.#write(count + 1, false)
      this.#term += 1
      this.#write(count + 1, true)
    }
    if (action === 'purge') this.#purge()
  }

  async act(action: Action): Promise<void> {
    this.actSync(action)
    if (action !== 'snapshot' && action !== 'apply') return
    const [storage, replica, index] = [this.#storage, this.#replica, this.count]
    replica?.committed(index)
    await replica?.read(index, () => undefined)
    // Only the key-value store can be purged without a snapshot and still start.
    if (action === 'apply' && this.#machine instanceof FileStateMachine) {
      await this.#machine.checkpoint()
      return
    }
    if (replica) await replica.takeSnapshot()
    else if (storage instanceof RaftStorage) {
      await storage.snapshots.write({ index, term: storage.log.term(index) }, Buffer.from(`${index}`))
      await storage.snapshots.retain(1)
    } else
      storage.writeAtomically([
        { kind: 'setSnapshot', snapshot: index },
        { kind: 'setCompactedIdx', index },
      ])
    this.#snapshotIndex = index
  }

  /** Starts the node as an engine would, verifies all committed data, and returns the commit index. */
  async start(): Promise<number> {
    const [storage, log] = [this.#storage, this.#replicaLog]
    const record = this.log.getMeta(controlRecordKey)
    if (record) expect(decodeControlRecord(record, 'log').position.index).toBeLessThanOrEqual(this.count)
    await this.#openReplica()
    if (this.#replica) {
      const index = log.committedIndex
      expect(this.#replica.applied).toMatchObject({ index, time: index, revision: 2 * index })
      expect(this.#machine?.size().keys).toBe(2 * index)
    } else if (storage instanceof RaftStorage) {
      const { snapshot } = await storage.recover()
      if (snapshot) expect(await text(storage.snapshots.open(snapshot.id))).toBe(`${snapshot.index}`)
    }
    if (storage instanceof PaxosStorage) expect(storage.getDecidedIdx()).toBeLessThanOrEqual(this.count)
    for (let index = log.purgeBoundary.index + 1; index <= log.committedIndex; index++) {
      const [entry] = log.entries(index, index + 1, 1)
      expect(Buffer.from(entry?.data ?? []).toString('latin1')).toBe(
        Buffer.from(entryAt(index)).toString('latin1'),
      )
    }
    expect(this.log.audit()).toEqual([])
    return log.committedIndex
  }

  /**
   * Closes the stores without a final control record, so that the state can be ahead of the last one.
   */
  async close(): Promise<void> {
    this.#replica?.abort()
    await this.#machine?.disk?.close()
    this.#storage.close()
  }

  async #openReplica(): Promise<void> {
    const [log, snapshots, machine] = [this.#replicaLog, this.#snapshots, this.#machine]
    if (machine)
      this.#replica = await Replica.open({ log, snapshots, machine, controlRecordAfterEntries: 10 })
  }

  #purge(): void {
    const [storage, replica] = [this.#storage, this.#replica]
    const index =
      replica && this.#machine instanceof FileStateMachine ? replica.coveredIndex : this.#snapshotIndex
    if (storage instanceof PaxosStorage)
      storage.writeAtomically([
        { kind: 'trim', upTo: index },
        { kind: 'setCompactedIdx', index },
      ])
    else if (replica) replica.purge(index)
    else storage.log.purge({ index, term: storage.log.term(index) })
    storage.flushSync()
  }

  #write(index: number, isCommitted: boolean): void {
    const data = entryAt(index, isCommitted ? 'value' : 'stale')
    stampEnvelope(data, { time: index + this.#clockSkewMs, agreedVersion: 0 })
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
