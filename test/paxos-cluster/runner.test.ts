import assert from 'node:assert/strict'
import { expect, onTestFinished } from 'vitest'
import { bytesCodec } from '../../src/codec/index.ts'
import { PaxosStorage } from '../../src/paxos/index.ts'
import { MalformedMessageError, MemberRemovedError, NoQuorumError } from '../../src/paxos-cluster/index.ts'
import { decodePacket, encodePacket, type Packet } from '../../src/paxos-cluster/packet.ts'
import { reduceRoster } from '../../src/paxos-cluster/roster.ts'
import { storedPromise } from '../../src/paxos-cluster/store.ts'
import { ControlState, decodeControlRecord } from '../../src/replica/control-state.ts'
import { decodeEnvelope, encodeEnvelope } from '../../src/replica/envelope.ts'
import { paxosLog } from '../../src/replica/index.ts'
import { writeChunk } from '../../src/snapshots/index.ts'
import { paxosTest as test } from '../engines/engine-test.ts'
import { SimulatedPaxosCluster } from './simulated-cluster.ts'

/** Starts members 1 to 3, of which 3 leads, and applies the command `first` on all of them. */
async function started({ isOnDisk = false } = {}) {
  const cluster = new SimulatedPaxosCluster(1)
  cluster.isOnDisk = isOnDisk
  onTestFinished(() => cluster.close())
  const [one, two, three] = [await cluster.start(1), await cluster.start(2), await cluster.start(3)]
  const propose = (id: number, command: string) => cluster.settle(cluster.get(id).runner.propose(command))
  await propose(1, 'first')
  await cluster.until(() => two.commands.length === 1 && cluster.leader === three)
  return { cluster, one, two, three, propose }
}

const add = { id: 9, address: '9' }

test('a member outlives a failed flush, and applies no command twice without a snapshot', async () => {
  const { cluster, one, propose } = await started()
  one.disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'error', code: 'EIO' } : undefined)
  await propose(2, 'second')
  await cluster.until(() => one.events.filter(({ kind }) => kind === 'failed').length === 2)
  expect(one.supervisor.status).toMatchObject({ state: 'failed', failure: { reason: 'io' } })
  one.disk.onCall = undefined
  await cluster.until(() => one.supervisor.status.state === 'ready')
  expect(one.storage.snapshots.list()).toEqual([])
  expect(await propose(1, 'third')).toBe(3)
  expect(one.commands).toEqual(['first', 'second', 'third'])
})

test('a leader task is restarted after an error, and close() waits for its step', async () => {
  const { cluster, one, three } = await started()
  let calls = 0
  let finishStep: (() => void) | undefined
  three.supervisor.whileLeading(async () => {
    if (++calls === 1) throw new Error('bug')
    await new Promise<void>((resolve) => {
      finishStep = resolve
    })
    await three.runner.propose('last step')
  })
  await cluster.until(() => finishStep)
  const closed = three.supervisor.close()
  for (let ticks = 0; ticks < 40; ticks++) await cluster.tick()
  expect(one.runner.status.leader).toBe(3)
  finishStep?.()
  await cluster.settle(closed)
  expect(three.commands).toEqual(['first', 'last step'])
  expect(calls).toBe(2)
})

test('close() times out on a disk that hangs', async () => {
  const { cluster, one, propose } = await started()
  one.disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'hang' } : undefined)
  await propose(2, 'second')
  const closed = one.supervisor.close()
  await expect(cluster.settle(closed)).rejects.toMatchObject({ code: 'HOLDFAST_MEMBER_TIMEOUT' })
})

test('an isolated leader steps down, aborts its task and serves no read', async () => {
  const { cluster, one, three, propose } = await started()
  const signals: AbortSignal[] = []
  three.supervisor.whileLeading(({ signal }) => signals.push(signal))
  await cluster.until(() => signals.length > 0)
  const { term } = three.runner.status
  cluster.network.isolate(3)
  await expect(cluster.settle(three.runner.read(() => 0))).rejects.toThrow(NoQuorumError)
  expect(signals.map(({ aborted }) => aborted)).toEqual([true])
  expect(three.events).toEqual([
    { kind: 'leader', leader: 3, term },
    { kind: 'leader', leader: undefined, term },
  ])
  expect(await propose(1, 'second')).toBe(2)
  expect(one.runner.status.term).toBeGreaterThan(term)
})

test('elects a leader although a round trip takes longer than a heartbeat round', async () => {
  const { cluster, propose } = await started()
  cluster.network.inject({ kind: 'delay', delaySteps: 10 })
  cluster.crash(3)
  await cluster.until(() => cluster.leader)
  expect(await propose(1, 'second')).toBe(2)
})

test('elects a leader although a flush takes longer than a session may be silent', async () => {
  const { cluster, one } = await started()
  cluster.crash(3)
  cluster.slowDownFlushes(25)
  await cluster.until(() => cluster.leader)
  // A proposal times out after only four such flushes, so retry it once.
  const propose = () => one.runner.propose('second', { idempotencyKey: 'second' })
  expect(await cluster.settle(propose().catch(propose))).toBe(2)
})

test('concurrent proposals and reads share one flush', async () => {
  const { cluster, three } = await started()
  let flushes = 0
  three.disk.onCall = ({ syscall }) => {
    if (syscall === 'fsync') flushes += 1
    return undefined
  }
  await cluster.settle(
    Promise.all(
      [...'abcdef'].flatMap((command) => [three.runner.propose(command), three.runner.read(() => 0)]),
    ),
  )
  expect(flushes).toBe(1)
})

test('a dead member blocks trimming until it is replaced', async () => {
  const { cluster, two, three, propose } = await started()
  cluster.crash(1)
  await propose(2, 'large'.padEnd(100_000))
  await cluster.until(() => three.runner.status.trimBlockedBy.length > 0)
  expect(three.events.at(-1)).toEqual({ kind: 'trim-blocked', ids: [1] })
  expect([two.storage.log.firstIndex, three.storage.log.firstIndex]).toEqual([0, 0])
  await cluster.settle(two.runner.change({ remove: 1, add }))
  await propose(2, 'before the new member starts'.padEnd(5000))
  const nine = await cluster.start(9)
  await cluster.until(() => two.storage.log.firstIndex > 0 && nine.runner.status.state === 'ready')
  expect(three.events).toContainEqual({ kind: 'trim-blocked', ids: [] })
  cluster.crash(3)
  expect(await propose(9, 'last')).toBe(4)
})

test('a proposal behind a stop sign moves to the next configuration, unless its member was removed', async () => {
  const { cluster, one, three, propose } = await started()
  const changed = three.runner.change({ remove: 3, add })
  await cluster.until(() => three.storage.getStopsign())
  expect(await propose(1, 'second')).toBe(2)
  await changed
  expect(one.runner.status.configurationId).toBe(2)
  await expect(propose(3, 'third')).rejects.toThrow(MemberRemovedError)
  await cluster.settle(one.runner.change({ remove: 3, add }))
  await expect(cluster.settle(one.runner.change({ add: { id: 3, address: '3' } }))).rejects.toThrow(
    'has been used',
  )
  expect(one.runner.status.configurationId).toBe(2)
})

test('requests behind the stop sign that removes their member fail without a timeout', async () => {
  const { cluster, one, three } = await started()
  const changed = three.runner.change({ remove: 1 })
  await cluster.until(() => three.storage.getStopsign())
  const requests = Promise.allSettled([one.runner.propose('second'), one.runner.read(() => 0)])
  const removed = expect.any(MemberRemovedError)
  expect(await cluster.settle(requests)).toMatchObject([
    { reason: { code: 'HOLDFAST_OUTCOME_UNKNOWN', cause: removed } },
    { reason: removed },
  ])
  await changed
})

test('a member that joins late starts at the stop sign, because a lagging peer may need later entries', async () => {
  const { cluster, two, three, propose } = await started()
  await cluster.settle(two.runner.change({ add }))
  await propose(1, 'second')
  const { applied } = two.runner.status
  for (const command of 'abc') await propose(1, command.padEnd(5000))
  const nine = await cluster.start(9)
  await cluster.until(() => nine.runner.status.configurationId === 2)
  expect(nine.storage.log.firstIndex).toBeLessThanOrEqual(applied)
  await cluster.until(() => three.storage.log.firstIndex > applied)
})

test('a new member may take the address of the member that it replaces, but of no other', async () => {
  const { cluster, two } = await started()
  cluster.crash(1)
  const replace = (address: string) =>
    cluster.settle(two.runner.change({ remove: 1, add: { id: 9, address } }))
  await expect(replace('3')).rejects.toThrow('members 3 and 9 have the same address')
  await replace('1')
})

test('a member that was removed while it was down learns of its removal', async () => {
  const { cluster, two, propose } = await started()
  cluster.crash(1)
  await cluster.settle(two.runner.change({ remove: 1 }))
  const { applied } = two.runner.status
  await propose(2, 'large'.padEnd(5000))
  await cluster.until(() => two.storage.log.firstIndex > applied)
  const { runner } = await cluster.start(1)
  await cluster.until(() => runner.status.state === 'removed')
})

test('decides a stop sign that every member accepted before a power failure', async () => {
  const { cluster, three, propose } = await started()
  cluster.onSend = ({ id, storage }) =>
    id !== 3 && storage.getStopsign() && cluster.running.has(3) && cluster.crash(3)
  await expect(cluster.settle(three.runner.change({ remove: 3 }))).rejects.toThrow('unknown')
  expect(await propose(1, 'second')).toBe(2)
  expect([...cluster.get(1).runner.status.members.keys()]).toEqual([1, 2])
})

test('continues past index 2^32, which does not fit the engine', async () => {
  const { cluster, propose } = await started()
  const index = 2 ** 32 - 10
  for (const { id, runner, storage } of [...cluster.running.values()]) {
    await cluster.settle(runner.snapshot())
    const record = decodeControlRecord(storage.snapshots.list()[0]?.control ?? new Uint8Array(), 'log')
    cluster.crash(id)
    using stored = PaxosStorage.open('/node', { fileSystem: cluster.disks.get(id), entryCodec: bytesCodec })
    const control = new ControlState(
      { ...record, name: 'log', initialMembership: undefined, reduceMembership: reduceRoster },
      record,
    )
    control.skipTo({ ...record.position, index })
    const writer = stored.snapshots.create({ index, term: 0, control: control.encode() })
    await writeChunk(writer, Buffer.from('["first"]'))
    await writer.finish()
    paxosLog(stored).install({ index, term: 0 })
  }
  for (const id of [1, 2]) await cluster.start(id)
  for (let revision = 2; revision < 15; revision++) expect(await propose(1, `${revision}`)).toBe(revision)
  await cluster.start(3)
  expect(await propose(3, 'large'.padEnd(5000))).toBe(15)
  await cluster.until(() =>
    [...cluster.running.values()].every(({ storage }) => storage.log.firstIndex > 2 ** 32),
  )
  expect(cluster.get(3).runner.status.configurationId).toBe(2)
})

test('an on-disk machine restarts and joins although its deadline has passed', async () => {
  const { cluster, two, propose } = await started({ isOnDisk: true })
  cluster.crash(1)
  await cluster.settle(two.runner.change({ remove: 1, add }))
  cluster.crash(2)
  for (let tick = 0; tick < 20; tick++) await cluster.tick()
  await cluster.start(2)
  await cluster.start(9)
  expect([await propose(2, 'second'), await propose(9, 'third')]).toEqual([2, 3])
})

test('a candidate that crashed before announcing its ballot rejoins', async () => {
  const { cluster, one, propose } = await started()
  one.storage.setPromise({ ...storedPromise(one.storage), n: 5, pid: 1 })
  cluster.crash(1)
  await cluster.start(1)
  expect(await propose(1, 'second')).toBe(2)
})

function toInvalidChange(entry: Uint8Array): Uint8Array {
  const proposals = [{ key: undefined, payload: Uint8Array.of(0xff) }]
  return encodeEnvelope({ ...decodeEnvelope(entry, 'log'), isConfig: true, proposals })
}

test.for<[string, (packet: Packet) => Uint8Array]>([
  ['header', (packet) => encodePacket(packet).subarray(0, 20)],
  ['OmniPaxos message', (packet) => encodePacket({ ...packet, kind: 'paxos' })],
  ['proposal', (packet) => encodePacket({ ...packet, payload: packet.payload.subarray(0, -1) })],
  ['membership change', (packet) => encodePacket({ ...packet, payload: toInvalidChange(packet.payload) })],
  ['other members', (packet) => encodePacket({ ...packet, fingerprint: 1 })],
])('reports and survives a malformed message: %s', async ([detail, corrupt]) => {
  const { one, three, propose } = await started()
  const { send } = one.transport
  one.transport.send = (to, bytes) => {
    const packet = decodePacket(bytes)
    if (packet?.kind !== 'proposal') return send(to, bytes)
    one.transport.send = send
    send(to, corrupt(packet))
  }
  expect(await propose(1, 'second')).toBe(2)
  const [error] = three.events.flatMap((event) => (event.kind === 'message-rejected' ? [event.error] : []))
  expect(error).toBeInstanceOf(MalformedMessageError)
  expect(error).toMatchObject({ from: 1, message: expect.stringContaining(detail) })
})

test('a member that returns with an empty store does not count toward a quorum', async () => {
  const { cluster, two } = await started()
  cluster.crash(1)
  cluster.crash(3)
  cluster.disks.delete(1)
  await cluster.start(1)
  await expect(cluster.settle(two.runner.read(() => 0))).rejects.toThrow(NoQuorumError)
  expect(two.events.find(({ kind }) => kind === 'message-rejected')).toMatchObject({
    id: 1,
    error: { code: 'HOLDFAST_MALFORMED_MESSAGE' },
  })
})

test('installs no snapshot from a member that runs on the store of another cluster', async () => {
  const other = new SimulatedPaxosCluster(2)
  const [{ runner }] = [await other.start(2), await other.start(3)]
  await other.settle(runner.propose('first'))
  await other.settle(runner.change({ add }))
  await other.close()
  const { cluster, one, propose } = await started()
  await propose(1, 'second')
  cluster.crash(2)
  cluster.disks.set(2, other.disks.get(2) ?? assert.fail('member 2 has a disk'))
  await cluster.start(2)
  for (let tick = 0; tick < 40; tick++) await cluster.tick()
  expect(one.events).toContainEqual(expect.objectContaining({ kind: 'message-rejected', id: 2 }))
  expect(one.runner.status.configurationId).toBe(1)
  expect(await propose(1, 'third')).toBe(3)
})

test('reopens its store after a write that had no effect', async () => {
  const { cluster, three, propose } = await started()
  three.failpoints.arm('paxos.append_entries', '1*return(ENOSPC)')
  await expect(propose(3, 'rejected')).rejects.toMatchObject({ code: 'HOLDFAST_OUTCOME_UNKNOWN' })
  expect(three.supervisor.status).toMatchObject({ state: 'failed', failure: { reason: 'no_space' } })
  await cluster.until(() => three.supervisor.status.state === 'ready')
  expect(await propose(3, 'second')).toBe(2)
})

test('stops after a failed flush, without having sent the entry', async () => {
  const { cluster, three, propose } = await started()
  three.disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'error', code: 'EIO' } : undefined)
  await expect(propose(3, 'lost')).rejects.toMatchObject({ code: 'HOLDFAST_OUTCOME_UNKNOWN' })
  await expect(propose(3, 'rejected')).rejects.toMatchObject({ code: 'HOLDFAST_MEMBER_FAILED', reason: 'io' })
  await propose(1, 'second')
  cluster.crash(3)
  await cluster.start(3)
  await propose(3, 'third')
  expect(cluster.get(3).commands).toEqual(['first', 'second', 'third'])
})
