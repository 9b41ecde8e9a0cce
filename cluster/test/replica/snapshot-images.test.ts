/** How a replica reads a machine's image. One that is on disk and repeatable is sent without being written. */
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { CorruptionError } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import type { MachineSnapshot } from 'holdfast/state-machine'
import { expect, test } from 'vitest'
import { MachineSnapshotError, type OutgoingSnapshot } from '../../src/replica/index.ts'
import { takeImage } from '../../src/replica/machine-output.ts'
import { ListMachine, openLeader, openTestReplica } from './test-replica.ts'

class RepeatableMachine extends ListMachine {
  pins = 0
  /** Called at the start of each pass over an image. */
  onRead = (bytes: Buffer): Buffer => bytes

  override snapshot() {
    const bytes = Buffer.from(JSON.stringify(this.list))
    const read = () => [this.onRead(bytes)].values()
    this.pins += 1
    const release = (): void => {
      this.pins -= 1
    }
    return {
      data: { [Symbol.iterator]: read } as unknown as Buffer<ArrayBuffer>[],
      isRepeatable: true,
      release,
    }
  }
}

async function pinned() {
  const machine = new RepeatableMachine(new SimulatedDisk())
  const leader = await openLeader({ machine })
  await leader.run('a')
  await leader.replica.prepareSnapshot()
  return { ...leader, machine, outgoing: leader.replica.sendSnapshot() as OutgoingSnapshot }
}

test('sends a point-in-time image that was never written, and can resume', async () => {
  const { run, storage, outgoing } = await pinned()
  await run('b')
  const follower = await openTestReplica()
  const whole = await buffer(outgoing.read(0))
  await follower.replica.receiveSnapshot(outgoing.offer).write(whole.subarray(0, 5))
  const incoming = follower.replica.receiveSnapshot(outgoing.offer)
  for await (const chunk of outgoing.read(incoming.offset)) await incoming.write(chunk)
  await incoming.finish()
  follower.storage.saveSync({ hardState: { currentTerm: incoming.term, votedFor: 1 } })
  await follower.replica.install(incoming)
  expect([incoming.offset, follower.machine.commands, storage.snapshots.list()]).toEqual([5, ['a'], []])
})

test('keeps an image for a stalled transfer, and releases it three seconds after the last one', async () => {
  const { replica, advance, machine, outgoing, logDisk } = await pinned()
  advance(2000)
  const chunks = outgoing.read(0)[Symbol.asyncIterator]()
  await chunks.next()
  advance(20_000)
  expect((await chunks.next()).done).toBe(true)
  advance(2000)
  expect(replica.sendSnapshot()).toBe(outgoing)
  advance(1000)
  await logDisk.idle()
  expect([replica.sendSnapshot(), machine.pins]).toEqual([undefined, 0])
  await expect(buffer(outgoing.read(0))).rejects.toMatchObject({ kind: 'closed' })
})

test('a peer that keeps retrying does not keep an image pinned', async () => {
  const { replica, advance, machine, logDisk } = await pinned()
  for (let seconds = 0; seconds < 100; seconds += 2) {
    const outgoing = replica.sendSnapshot()
    if (outgoing) await buffer(outgoing.read(0))
    advance(2000)
  }
  await logDisk.idle()
  expect(machine.pins).toBe(0)
})

test('closing ends a transfer that waits for its peer, and releases the image', async () => {
  const { replica, machine, outgoing } = await pinned()
  const chunks = outgoing.read(0)[Symbol.asyncIterator]()
  await chunks.next()
  await replica.close()
  expect(machine.pins).toBe(0)
  await expect(chunks.next()).rejects.toMatchObject({ kind: 'closed' })
})

test('withdraws an image that changes between two passes', async () => {
  const { replica, machine, outgoing, failures } = await pinned()
  machine.onRead = (bytes) => Buffer.from(bytes).reverse()
  await expect(buffer(outgoing.read(0))).rejects.toThrow(MachineSnapshotError)
  expect([replica.sendSnapshot(), failures]).toEqual([undefined, []])
})

test('refuses a chunk whose length is overridden, as by getBinaryFast of lmdb-js', async () => {
  const machine = new RepeatableMachine(new SimulatedDisk())
  const { replica, run } = await openLeader({ machine })
  await run('a')
  machine.onRead = (bytes) =>
    Object.defineProperty(Buffer.from(`${bytes} old`), 'length', { value: bytes.length })
  await expect(replica.prepareSnapshot()).rejects.toThrow(/length is overridden/)
})

test('corruption stops the sender before it offers anything', async () => {
  const machine = new RepeatableMachine(new SimulatedDisk())
  const { replica, run, failures } = await openLeader({ machine })
  await run('a')
  const cause = new CorruptionError({ log: 'state' }, 'a row fails its checksum')
  machine.onRead = () => {
    throw cause
  }
  await expect(replica.prepareSnapshot()).rejects.toMatchObject({ cause })
  expect([failures.length, machine.pins]).toEqual([1, 0])
})

test('a restart makes room for a verified snapshot by discarding a state that the log has left behind', async () => {
  const leader = await pinned()
  const stateDisk = new SimulatedDisk()
  const follower = await openTestReplica({ machine: new ListMachine(stateDisk) })
  await follower.follow(leader)
  await follower.logDisk.idle()
  await leader.run('b')
  const id = await follower.receive(leader)
  follower.machine.restore = () => Promise.reject(Object.assign(new Error('full'), { code: 'ENOSPC' }))
  await expect(follower.replica.install(id)).rejects.toThrow('full')
  const machine = new ListMachine(stateDisk)
  const discarded: string[][] = []
  Object.assign(machine.disk ?? {}, {
    discard() {
      discarded.push(machine.commands)
      stateDisk.unlinkSync('/state')
    },
  })
  await openTestReplica({ logDisk: follower.logDisk.crash(), machine })
  expect([discarded, machine.commands]).toEqual([[['a']], ['a', 'b']])
})

test('a lack of descriptors postpones a compaction, and does not stop the replica', async () => {
  const { run, logDisk, failures, storage, advance } = await openLeader({ snapshotAfterBytes: 1 })
  let refusals = 0
  logDisk.onCall = ({ syscall }) =>
    syscall === 'readdir' && ++refusals ? { kind: 'error', code: 'EMFILE' } : undefined
  for (const command of ['a', 'b', 'c']) await run(command)
  expect([refusals > 0, failures]).toEqual([true, []])
  logDisk.onCall = undefined
  advance(60_000)
  for (const command of ['d', 'e', 'f']) await run(command.repeat(1000))
  expect(storage.log.firstIndex).toBeGreaterThan(1)
})

test.each<[string, blocks: boolean, (live: Buffer[]) => MachineSnapshot]>([
  ['live bytes', false, ([data]) => ({ data: data as Buffer })],
  ['a live array', false, (data) => ({ data })],
  ['a live iterator', true, (live) => ({ data: live.values() })],
  ['a live Node stream', true, (live) => ({ data: Readable.from(live) })],
  ['a live Web stream', true, (live) => ({ data: Readable.toWeb(Readable.from(live)) })],
  ['a pinned iterator', false, (live) => ({ data: structuredClone(live).values(), isPinned: true })],
])('a snapshot of %s has no later command, and blocks apply: %s', async (_, blocks, capture) => {
  const live = [Buffer.of(0), Buffer.of(0)]
  class LiveMachine extends ListMachine {
    override applyBatch(...batch: Parameters<ListMachine['applyBatch']>) {
      for (const chunk of live) chunk.fill(this.list.length + batch[0].length)
      return super.applyBatch(...batch)
    }
  }
  const machine = Object.assign(new LiveMachine(), { snapshot: () => capture(live) })
  const { replica, run, storage, logDisk } = await openLeader({ machine })
  await run('a')
  const isSnapshot = (path: string) => path.includes('.staging')
  logDisk.onCall = ({ syscall, path }) =>
    syscall === 'write' && isSnapshot(path) ? { kind: 'hang' } : undefined
  const taken = replica.takeSnapshot()
  await setImmediate()
  const later = run('b')
  for (let turn = 0; turn < 20; turn++) await setImmediate()
  expect(machine.commands).toEqual(blocks ? ['a'] : ['a', 'b'])
  logDisk.onCall = undefined
  logDisk.resume()
  const [{ id }] = await Promise.all([taken, later])
  expect(new Set(await buffer(storage.snapshots.open(id)))).toEqual(new Set([1]))
})

test('copies an array before it applies the next batch', async () => {
  const live = [Buffer.of(1)]
  const machine = Object.assign(new ListMachine(), { snapshot: () => ({ data: live }) })
  const image = await takeImage(machine, { index: 0, term: 0, time: 0, revision: 0, version: 1 })
  live[0]?.fill(2)
  live.push(Buffer.of(3))
  expect(image).toMatchObject({ data: [Uint8Array.of(1)], isPinned: true })
})

test.each<[string, () => MachineSnapshot['data']]>([
  ['an iterator without chunks', () => [].values()],
  [
    'a stream that has lost a chunk',
    () => {
      const stream = Readable.from([Buffer.of(1), Buffer.of(2)])
      return stream.on('data', () => stream.pause())
    },
  ],
])('refuses %s as a snapshot', async (_, create) => {
  const data = create()
  const { replica, run, storage } = await openLeader({
    machine: Object.assign(new ListMachine(), { snapshot: () => ({ data }) }),
  })
  await run('a')
  await expect(replica.takeSnapshot()).rejects.toThrow(/Pass a new (source|stream)/)
  expect(storage.snapshots.list()).toEqual([])
})
