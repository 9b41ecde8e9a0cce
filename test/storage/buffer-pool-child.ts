/**
 * The life of two nodes, for `test/support/detach-pool.ts`. Arguments are pooled wherever a store copies
 * them.
 */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type LogStore, openLog, openSharedLog, SharedJournal } from 'holdfast'
import { compareBytes } from 'holdfast/internal'
import { FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { LmdbEnvironment, listLmdbLogs, openLmdbLogIn } from 'holdfast/lmdb'
import { PaxosStorage } from 'holdfast/paxos'
import { RaftStorage, SnapshotStore } from 'holdfast/raft'
import { Applier } from 'holdfast/state-machine'

type OpenLog = (directory: string) => { readonly log: LogStore; close(): void }

const create = true
const segmentBytes = 64 * 1024
const logs = {
  journal(directory) {
    const log = openLog(directory, { create, segmentBytes })
    return { log, close: () => log.close() }
  },
  shared(directory) {
    const journal = SharedJournal.open(directory, { create, segmentBytes })
    return { log: openSharedLog(journal, 'log', { create }), close: () => journal.close() }
  },
  lmdb(directory) {
    const environment = LmdbEnvironment.open(directory, { create })
    const log = openLmdbLogIn(environment, 'log', { create })
    assert.deepEqual(listLmdbLogs(environment), ['log'])
    return { log, close: () => environment.close() }
  },
} satisfies Record<string, OpenLog>
const machines = { file: FileStateMachine, lmdb: LmdbStateMachine }
type Machine = (typeof machines)[keyof typeof machines]

const batchSize = 20
const keyOf = (index: number): Buffer => Buffer.from(`key ${index}`)
const textOf = (index: number): string => `value ${index}`.padEnd(index % 2 === 0 ? 20 : 1000)
const putOf = (index: number) =>
  ({ kind: 'put', key: keyOf(index), value: Buffer.from(textOf(index)) }) as const
const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, at) => from + at)

function checkRows(machine: InstanceType<Machine>, last: number): void {
  for (const index of range(1, last)) assert.equal(machine.get(keyOf(index))?.value.toString(), textOf(index))
}

/** Does what a Web byte stream does to a chunk, where Node.js allows it. */
function detach(chunk: Uint8Array): void {
  try {
    new ReadableStream({ type: 'bytes', start: (controller) => controller.enqueue(chunk as never) })
  } catch {
    // This version protects the memory.
  }
}

async function openNode(directory: string, open: OpenLog, Machine: Machine) {
  const { log, close } = open(`${directory}-log`)
  const storage = new RaftStorage({ log, snapshots: SnapshotStore.open(`${directory}-snapshots`) })
  const machine = new Machine(`${directory}-state`)
  const { applier } = await Applier.open(storage, machine)
  return {
    storage,
    machine,
    applier,
    async write(batches: number) {
      for (let left = batches; left > 0; left--) {
        const from = storage.log.lastIndex + 1
        const entries = range(from, batchSize).map(
          (index) => ({ index, term: 1, kind: 'command', data: applier.encode(putOf(index)).data }) as const,
        )
        await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
        await applier.apply(storage.log.lastLogId)
        // A sequential read copies ahead, so neither the pool nor a detached entry may take that copy along.
        for (const { index, data } of entries) {
          const read = storage.log.entry(index)?.data as Uint8Array
          await Promise.resolve()
          assert.equal(compareBytes(read, data), 0)
          if (index % 5 === 0) detach(read)
        }
      }
    },
    async close() {
      await applier.close()
      close()
    },
  }
}

async function runRaft(directory: string, open: OpenLog, Machine: Machine): Promise<void> {
  const start = (name: string) => openNode(join(directory, name), open, Machine)
  // The first snapshot is small enough for the pool. Each round starts with a reopen.
  for (const batches of [0, 1, 10, 10]) {
    const [leader, follower] = [await start('leader'), await start('follower')]
    for (const { applier, storage, machine } of [leader, follower]) {
      await applier.apply(storage.log.lastLogId)
      checkRows(machine, storage.log.lastIndex)
    }
    await leader.write(batches)
    const info = await leader.applier.compact()
    if (info !== undefined) {
      await follower.storage.save({ hardState: { currentTerm: 1, votedFor: 1 } })
      await follower.storage.installSnapshot(info, leader.storage.snapshots.open(info.id))
      await follower.applier.apply(info)
      checkRows(follower.machine, info.index)
      await leader.write(1)
    }
    await leader.close()
    await follower.close()
  }
  const leader = await start('leader')
  await leader.applier.apply(leader.storage.log.lastLogId)
  checkRows(leader.machine, 24 * batchSize)
  await leader.close()
}

async function runPaxos(directory: string, open: OpenLog): Promise<void> {
  for (let round = 0; round < 3; round++) {
    const { log, close } = open(join(directory, 'paxos'))
    const storage = new PaxosStorage<string, string>({ log })
    const count = round * batchSize
    assert.deepEqual(storage.getSuffix(0), range(0, count).map(textOf))
    assert.equal(storage.getDecidedIdx(), count)
    assert.equal(storage.getSnapshot(), round === 0 ? undefined : textOf(round - 1))
    await storage.batch(() => {
      storage.setPromise({ configId: 1, n: round + 1, priority: 0, pid: 1 })
      storage.appendEntries(range(count, batchSize).map(textOf))
    })
    storage.setDecidedIdx(count + batchSize)
    storage.setSnapshot(textOf(round))
    await Promise.resolve()
    await storage.flush()
    close()
  }
}

async function runKeyValue(directory: string, Machine: Machine): Promise<void> {
  const source = new Machine(join(directory, 'source'), { create })
  const target = new Machine(join(directory, 'target'), { create })
  await source.start()
  await target.start()
  await Promise.all([source.execute([putOf(1)]), source.execute([putOf(2)])])
  await source.checkpoint()
  await source.execute([1, 2].map((index) => ({ kind: 'touch', key: keyOf(index), ttlMs: 1e9 })))
  const snapshot = await source.snapshot()
  const chunks: Uint8Array[] = []
  for await (const chunk of snapshot.data) {
    chunks.push(new Uint8Array(chunk))
    detach(chunk)
  }
  await target.restore(chunks, snapshot.at)
  await snapshot.release()
  await source.close()
  await target.close()
  for (const name of ['source', 'target']) {
    const machine = new Machine(join(directory, name))
    await machine.start()
    checkRows(machine, 2)
    await machine.close()
  }
}

export async function run(
  directory: string,
  log: keyof typeof logs,
  machine: keyof typeof machines,
): Promise<void> {
  await runRaft(directory, logs[log], machines[machine])
  await runPaxos(directory, logs[log])
  await runKeyValue(directory, machines[machine])
}
