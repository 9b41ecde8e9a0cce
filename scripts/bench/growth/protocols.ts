// Raft storage, Paxos storage, the acceptor, the applier and snapshots.
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { bytesCodec } from 'holdfast'
import { Acceptor, type PaxosMessage, PaxosStorage } from 'holdfast/paxos'
import { type RaftEntry, RaftStorage, SnapshotStore } from 'holdfast/raft'
import { Applier, type StateMachine } from 'holdfast/state-machine'
import { backends, drawValue, forEach, type Input, type OpenLog, type Rows, times } from './row.ts'

const idleMachine = (): StateMachine<Uint8Array, undefined> => ({
  codec: bytesCodec,
  applyBatch: (commands) => commands.map(() => undefined),
  snapshot: () => ({ data: [new Uint8Array(1)] }),
  restore() {},
})

const openParts = (open: OpenLog, directory: string) => ({
  log: open(directory),
  snapshots: SnapshotStore.open(join(directory, 'snapshots')),
})

const toEntry = (data: Uint8Array, at: number): RaftEntry => ({
  index: at + 1,
  term: 1,
  kind: 'command',
  data,
})
const drawEntries = ({ size, random }: Input): RaftEntry[] =>
  times(size, (at) => toEntry(drawValue(random), at))
const hardState = { currentTerm: 1, votedFor: 1 }

const raft = forEach('Raft', backends, (open) => ({
  'saves in flight': {
    size: 10_000,
    prepare(input) {
      const [storage, entries] = [new RaftStorage(openParts(open, input.directory)), drawEntries(input)]
      return () => Promise.all(entries.map((entry) => storage.save({ hardState, entries: [entry] })))
    },
  },
  'entries to save, repeat and read': {
    size: 20_000,
    prepare(input) {
      const [storage, entries] = [new RaftStorage(openParts(open, input.directory)), drawEntries(input)]
      return async () => {
        await storage.save({ hardState, entries })
        await storage.save({ entries })
        for (let from = 1; from < input.size; from += 1000) storage.log.entries(from, from + 1000)
      }
    },
  },
  'terms in one save': {
    size: 2000,
    prepare(input) {
      const storage = new RaftStorage(openParts(open, input.directory))
      const entries = drawEntries(input).map((entry) => ({ ...entry, term: entry.index }))
      return async () => {
        await storage.save({ hardState: { ...hardState, currentTerm: input.size }, entries })
        for (const { index } of entries) storage.log.term(index)
      }
    },
  },
}))

const paxos = forEach('PaxosStorage', backends, (open) => ({
  'batches in flight': {
    size: 10_000,
    prepare({ size, directory, random }) {
      const storage = new PaxosStorage<Uint8Array>({ log: open(directory) })
      return () => Promise.all(times(size, () => storage.batch(() => storage.appendEntry(drawValue(random)))))
    },
  },
  'appends and decisions in one batch': {
    size: 5000,
    prepare({ size, directory, random }) {
      const storage = new PaxosStorage<Uint8Array>({ log: open(directory) })
      return async () => {
        await storage.batch(() =>
          times(size, () => storage.setDecidedIdx(storage.appendEntry(drawValue(random)))),
        )
        storage.getSuffix(0)
      }
    },
  },
}))

async function openNode(open: OpenLog, directory: string) {
  const acceptor = new Acceptor(openParts(open, directory))
  return { acceptor, ...(await Applier.open(acceptor, idleMachine())) }
}

/** Opens the leader of a cluster of one node. `propose` resolves when its commands are decided. */
async function openLeader(open: OpenLog, directory: string) {
  const { acceptor, applier } = await openNode(open, directory)
  const { ballot } = await acceptor.campaign(1)
  const alone = (reply: PaxosMessage) => new Map([[1, reply]])
  const promises = alone(await acceptor.prepare(ballot))
  const read = (from: number) => {
    const message = acceptor.read(ballot, from, { maxEntries: 10 })
    assert(message.kind === 'entries')
    return message
  }
  const pull = acceptor.adopt(ballot, promises, 1)
  if (pull !== undefined) await acceptor.accept(read(pull.request.from))
  const append = (commands: Uint8Array[]) =>
    acceptor.append(
      ballot,
      commands.map((command) => applier.encode(command).data),
    )
  const propose = async (commands: Uint8Array[]) => acceptor.decide(ballot, alone(await append(commands)), 1)
  return { applier, read, append, propose }
}

const acceptors = forEach('Acceptor', backends, (open) => ({
  'appends in flight': {
    size: 5000,
    async prepare({ size, directory, random }) {
      const { propose } = await openLeader(open, directory)
      return () => Promise.all(times(size, () => propose([drawValue(random)])))
    },
  },
  'undecided entries to catch up on, 10 in a message': {
    size: 5000,
    async prepare({ size, directory, random }) {
      const leader = await openLeader(open, join(directory, 'leader'))
      await leader.append(times(size, () => drawValue(random)))
      const { acceptor } = await openNode(open, join(directory, 'follower'))
      return async () => {
        await Promise.all(times(size / 10, (at) => acceptor.accept(leader.read(10 * at))))
        assert.equal(acceptor.length, size)
      }
    },
  },
}))

/** Each stores the commands, and returns a function that applies at least the first `count` of them. */
const appliers: Record<
  string,
  (directory: string, commands: Uint8Array[]) => Promise<(count: number) => unknown>
> = {
  async Raft(directory, commands) {
    const storage = RaftStorage.open(directory, { create: true })
    const { applier } = await Applier.open(storage, idleMachine())
    await storage.save({
      hardState,
      entries: commands.map((data, at) => toEntry(applier.encode(data).data, at)),
    })
    return (index) => applier.apply({ index, term: 1 })
  },
  async Paxos(directory, commands) {
    const { applier, propose } = await openLeader(backends['journal'] as OpenLog, directory)
    await propose(commands)
    return () => applier.apply()
  },
}

const applying = forEach('Applier', appliers, (open) => ({
  'commands to encode, store and apply': {
    size: 8000,
    prepare({ size, directory, random }) {
      const commands = times(size, () => drawValue(random))
      return async () => (await open(directory, commands))(size)
    },
  },
  'calls of `apply` in flight': {
    size: 8000,
    async prepare({ size, directory, random }) {
      const apply = await open(
        directory,
        times(size, () => drawValue(random)),
      )
      return () => Promise.all(times(size, (at) => apply(at + 1)))
    },
  },
}))

const snapshots: Rows = {
  'Snapshots: chunks of 1 KiB to compact, install and read': {
    size: 10_000,
    async prepare({ size, directory }) {
      const open = (name: string) => RaftStorage.open(join(directory, name), { create: true })
      const [leader, follower] = [open('leader'), open('follower')]
      await leader.save({ hardState, entries: [toEntry(new Uint8Array(1), 0)] })
      await follower.save({ hardState })
      const chunks = Array(size).fill(Buffer.alloc(1024))
      return async () => {
        const info = await leader.compact({ index: 1, term: 1 }, chunks)
        assert(info !== undefined)
        await follower.installSnapshot(info, leader.snapshots.open(info.id))
        await follower.recover()
      }
    },
  },
  'Snapshots: snapshots to write, list and delete': {
    size: 30,
    prepare({ size, directory, random }) {
      const store = SnapshotStore.open(directory)
      return async () => {
        for (let index = 1; index <= size; index++) await store.write({ index, term: 1 }, [drawValue(random)])
        store.list()
        await store.retain(1)
      }
    },
  },
}

export const protocolRows: Rows = { ...raft, ...paxos, ...acceptors, ...applying, ...snapshots }
