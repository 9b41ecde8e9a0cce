/** A node with Raft and Paxos groups, for `groups.model.slow.ts`. It tracks what a crash may leave of each group. */
import assert from 'node:assert/strict'
import { text } from 'node:stream/consumers'
import { createCborCodec, listSharedLogs, removeSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { FileStateMachine } from '../../../src/api/kv.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { Path } from '../../../src/base/files/index.ts'
import type { SimulatedDisk } from '../../../src/disk/index.ts'

export const directory = '/node'

/** One life of a name. */
interface Life {
  /** Unique in a history. All entries, snapshots and keys of the group contain it. */
  readonly tag: string
  /** False while the creation or the removal may or may not have happened. */
  readonly mustExist: boolean
  readonly acknowledgedEntries: number
  readonly acknowledgedState: number
}

export type Lives = ReadonlyMap<string, Life>
type Storage = RaftStorage<string> | PaxosStorage<string>

const codec = createCborCodec<string>()
const key = Buffer.from('tag')
const lengthOf = (storage: Storage): number =>
  storage instanceof RaftStorage ? storage.log.lastIndex : storage.nextIndex
let tags = 0

export class GroupNode {
  readonly lives: Map<string, Life>
  readonly #disk: SimulatedDisk
  readonly #storages = new Map<string, Storage>()
  #opened: SharedJournal | undefined

  constructor(disk: SimulatedDisk, lives: Lives) {
    this.#disk = disk
    this.lives = new Map(lives)
  }

  get #journal(): SharedJournal {
    this.#opened ??= SharedJournal.open(directory, { fileSystem: this.#disk })
    return this.#opened
  }

  async append(name: string): Promise<void> {
    const storage = this.#open(name)
    const index = lengthOf(storage) + 1
    const data = this.#valueAt(name, index)
    if (storage instanceof RaftStorage)
      await storage.save({
        hardState: { currentTerm: 1, votedFor: 1, commit: index },
        entries: [{ index, term: 1, kind: 'command', data }],
      })
    else
      storage.writeAtomically([
        { kind: 'appendEntry', entry: data },
        { kind: 'setDecidedIdx', index },
      ])
    this.#update(name, { acknowledgedEntries: index })
  }

  /** Purges the whole log. If a snapshot already covers it, that one is relied on. */
  async compact(name: string): Promise<void> {
    const storage = this.#open(name)
    const index = lengthOf(storage)
    if (index === 0) return
    const { snapshots } = storage
    // A Raft engine can purge without having read the snapshot.
    const newest =
      storage instanceof RaftStorage ? snapshots.listWithoutFlush()[0] : (await snapshots.latestUsable()).info
    if (newest?.index !== index)
      await snapshots.write({ index, term: 1 }, Buffer.from(this.#valueAt(name, index)))
    if (storage instanceof RaftStorage) storage.log.purge({ index, term: 1 })
    else storage.trim(index)
    await storage.flush()
    await snapshots.retain(1)
  }

  /** Brings the group's key-value store up to the end of its log. */
  async apply(name: string): Promise<void> {
    const storage = this.#open(name)
    const index = lengthOf(storage)
    await using machine = await this.#openState(storage)
    const applied = machine.applied()
    if (applied.index === index) return
    const at = {
      index,
      term: storage instanceof RaftStorage ? 1 : 0,
      time: 0,
      revision: applied.revision + 1,
    }
    await machine.applyBatch(
      [{ ...at, command: { kind: 'put', key, value: Buffer.from(this.#valueAt(name, index)) } }],
      at,
    )
    await machine.flush()
    this.#update(name, { acknowledgedState: index })
  }

  async remove(name: string): Promise<void> {
    const storage = this.#open(name)
    this.#storages.delete(name)
    storage.close()
    // Windows cannot delete the files that are still being closed.
    await this.#disk.idle()
    this.#update(name, { mustExist: false })
    removeSharedLog(this.#journal, name)
    this.lives.delete(name)
  }

  get names(): string[] {
    return listSharedLogs(this.#journal)
  }

  assertNoStrayFiles(): void {
    const homes = this.names.map((name) => new Path(this.#open(name).stateDirectory).parent.absolute)
    const parent = new Path(directory, this.#disk).join('groups')
    for (const found of parent.names())
      assert(homes.includes(parent.join(found).absolute), `the files of ${found} stay`)
  }

  /** Starts every group, and checks that it has all of its own data and none of another. */
  async check(): Promise<void> {
    const { names } = this
    for (const [name, { mustExist }] of this.lives)
      assert(names.includes(name) || !mustExist, `"${name}" is lost`)
    this.assertNoStrayFiles()
    for (const name of names) {
      const [storage, life] = [this.#open(name), this.#lifeOf(name)]
      const snapshot =
        storage instanceof RaftStorage
          ? (await storage.recover()).snapshot
          : (await storage.snapshots.latestUsable()).info
      if (snapshot)
        assert.equal(await text(storage.snapshots.open(snapshot.id)), this.#valueAt(name, snapshot.index))
      assert(lengthOf(storage) >= life.acknowledgedEntries, `"${name}" has lost entries`)
      for (let index = (snapshot?.index ?? 0) + 1; index <= lengthOf(storage); index++) {
        const found =
          storage instanceof RaftStorage
            ? storage.log.entries(index, index + 1)[0]?.data
            : storage.getEntries(index - 1, index)[0]
        assert.equal(found, this.#valueAt(name, index))
      }
      if (life.acknowledgedState === 0 && !new Path(storage.stateDirectory, this.#disk).exists()) continue
      await using machine = await this.#openState(storage)
      const { index } = machine.applied()
      assert(index >= life.acknowledgedState, `"${name}" has lost its state`)
      assert.equal(
        new TextDecoder().decode(machine.get(key)?.value),
        index === 0 ? '' : this.#valueAt(name, index),
      )
    }
  }

  close(): void {
    this.#opened?.close()
  }

  /** Creates the group if it does not exist. */
  #open(name: string): Storage {
    const create = !this.names.includes(name)
    if (create) {
      assert(!this.lives.get(name)?.mustExist, `"${name}" is lost`)
      this.lives.set(name, {
        tag: `${name} ${tags++}`,
        mustExist: false,
        acknowledgedEntries: 0,
        acknowledgedState: 0,
      })
    }
    // The check of a trim would flush the snapshot, and so hide a read that fails to.
    const storage =
      this.#storages.get(name) ??
      (name === 'paxos'
        ? PaxosStorage.openShared<string>(this.#journal, name, { create, allowUncoveredTrims: true })
        : RaftStorage.openShared(this.#journal, name, { create, codec }))
    this.#storages.set(name, storage)
    this.#update(name, { mustExist: true })
    return storage
  }

  async #openState({ stateDirectory, logStore }: Storage): Promise<FileStateMachine> {
    const machine = new FileStateMachine(stateDirectory, { fileSystem: this.#disk, segmentBytes: 4096 })
    await machine.disk.open({ storeId: logStore.id })
    return machine
  }

  #lifeOf(name: string): Life {
    return this.lives.get(name) ?? assert.fail(`the removed group "${name}" is back`)
  }

  #update(name: string, change: Partial<Life>): void {
    this.lives.set(name, { ...this.#lifeOf(name), ...change })
  }

  #valueAt(name: string, index: number): string {
    return `${this.#lifeOf(name).tag} at ${index}`
  }
}
