/** Elections under adverse timing, flushes, and malformed input. */
import assert from 'node:assert/strict'
import { expect } from 'vitest'
import { stepsPerTick } from '../../../src/simulation/hosts/timeline.ts'
import { encodeMessage, type MessageKind } from '../../src/context/message.ts'
import { encodeControl } from '../../src/paxos/control.ts'
import { decodePacket, encodePacket } from '../../src/paxos/packet.ts'
import { paxosTest as test } from '../engines/engine-test.ts'
import type { TestNode } from '../test-node.ts'
import { startThree, storageOf } from './three-members.ts'

const isLeader = ({ member }: TestNode): boolean => member.status.role === 'leader'

test('elects a leader although a round trip takes longer than a heartbeat round', async () => {
  const { cluster, leader, follower, other } = await startThree()
  // A round trip takes eight ticks, and a round initially four.
  cluster.network.inject({ kind: 'delay', delaySteps: 4 * stepsPerTick - 1 })
  leader.powerOff()
  await cluster.while(() => ![follower, other].some(isLeader))
  expect(await cluster.write(follower.id)).toBe(2)
})

test('elects a leader although a flush takes longer than a session may be silent', async () => {
  const { cluster, leader, follower, other } = await startThree({ timeoutMs: 60_000 })
  const flushTicks = 25
  const survivors = [follower, other]
  const resumeAt = new Map<TestNode, number>()
  let ticks = 0
  leader.powerOff()
  for (const node of survivors)
    node.disk.onCall = ({ syscall }) => {
      if (syscall !== 'fsync') return undefined
      resumeAt.set(node, ticks + flushTicks)
      return { kind: 'hang' }
    }
  const written = follower.member.propose({ key: 'a', value: 'a' })
  for (; follower.machine.count < 2; ticks++) {
    assert(ticks < 500, 'the put is applied within 20 flushes')
    for (const [node, at] of resumeAt) if (at === ticks) node.disk.resume()
    await cluster.ticks(1)
  }
  expect(await written).toBe(2)
})

test('a candidate that crashed before announcing its ballot rejoins', async () => {
  const { cluster, follower } = await startThree()
  const ballot = storageOf(follower).getPromise() ?? assert.fail('it has promised')
  storageOf(follower).setPromise({ ...ballot, n: ballot.n + 5, pid: follower.id })
  await follower.restart()
  expect(await cluster.write(follower.id)).toBe(2)
})

test('a successor campaigns even if it is not synchronized with its leader yet', async () => {
  const { cluster, leader, follower, other } = await startThree()
  const { term } = leader.member.status
  const campaign = encodeControl({ kind: 'campaign', term })
  const { n } = storageOf(follower).getPromise() ?? assert.fail('it has promised')
  leader.intercept(({ kind, body }) => (kind === 'engine' ? undefined : body))
  await follower.restart()
  await cluster.ticks(2)
  expect(follower.member.status.leader).toBeUndefined()
  other.powerOff()
  leader.intercept(({ kind, body }) => (kind === 'engine' ? undefined : kind === 'control' ? campaign : body))
  await cluster.ticks(2)
  expect(storageOf(follower).getPromise()?.n).toBeGreaterThan(n)
})

test('concurrent proposals and reads share one flush', async () => {
  const { cluster, leader } = await startThree()
  let flushes = 0
  leader.disk.onCall = ({ syscall }) => {
    if (syscall === 'fsync') flushes += 1
    return undefined
  }
  const calls = [...'abcdef'].flatMap((key) => [
    leader.member.propose({ key, value: key }),
    leader.member.read(() => 0),
  ])
  await cluster.withoutTicks(Promise.all(calls))
  expect(flushes).toBe(1)
})

test('a leader whose flush fails has not sent the entry', async () => {
  const { cluster, leader, follower } = await startThree()
  leader.disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'error', code: 'EIO' } : undefined)
  await expect(cluster.write(leader.id, 'lost')).rejects.toMatchObject({ code: 'HOLDFAST_OUTCOME_UNKNOWN' })
  expect(await cluster.write(follower.id)).toBe(2)
  await leader.restart()
  expect(await cluster.write(leader.id)).toBe(3)
})

test('reopens its store after a write that had no effect', async () => {
  const { cluster, leader } = await startThree()
  leader.failpoints.arm('paxos.append_entries', '1*return(ENOSPC)')
  await expect(cluster.write(leader.id)).rejects.toMatchObject({ code: 'HOLDFAST_OUTCOME_UNKNOWN' })
  expect(leader.supervisor.status).toMatchObject({ state: 'failed', failure: { reason: 'no_space' } })
  await cluster.ready()
  expect(await cluster.write(leader.id)).toBe(2)
})

test('starts a new session after a malformed engine message, so that nothing is lost', async () => {
  const { cluster, leader, follower } = await startThree()
  const epochs = new Set<number>()
  let isCorrupted = false
  leader.intercept(({ kind, body }, to) => {
    const packet = kind === 'engine' ? decodePacket(body) : undefined
    if (to !== follower.id || packet?.kind !== 'paxos') return body
    epochs.add(packet.receiverEpoch)
    if (isCorrupted) return body
    isCorrupted = true
    return Buffer.concat(encodePacket({ ...packet, chunks: [Uint8Array.of(0xff)] }))
  })
  expect(await cluster.write(follower.id)).toBe(2)
  expect([epochs.size, follower.count('failed'), follower.failure]).toEqual([2, 0, undefined])
})

test('ignores malformed packets and control messages from an admitted peer', async () => {
  const { cluster, leader, follower } = await startThree()
  let runId = 0
  follower.intercept((message) => {
    runId = message.runId
    return message.body
  })
  await cluster.ticks(1)
  const position = { configurationId: 1, firstIndex: 1, decidedIndex: 9, term: 1, isLeader: false }
  const controls = [
    null,
    { kind: 'from a later release' },
    { kind: 'position' },
    // If this were believed, the leader would leave its configuration.
    { kind: 'position', position: { ...position, configurationId: 2.5 } },
    { kind: 'fetch', from: 1.5, maxBytes: 1 },
    { kind: 'piece', position, piece: { from: 2, entries: ['text'] } },
    { kind: 'snapshot', origin: {} },
  ]
  const packet = Buffer.concat(encodePacket({ kind: 'status', configurationId: 1 }))
  const messages: [MessageKind, Uint8Array][] = [
    ['engine', new Uint8Array()],
    ['engine', packet.subarray(0, 20)],
    ['engine', Buffer.alloc(packet.length, 0xff)],
    ['engine', Buffer.alloc(packet.length, 0xff).fill(0, 0, 1)],
    ['control', new Uint8Array()],
    ['control', Uint8Array.of(0xff)],
    ...controls.map((control): [MessageKind, Uint8Array] => ['control', encodeControl(control as never)]),
  ]
  const eventCount = leader.events.length
  for (const [kind, body] of messages) {
    leader.member.message(follower.id, encodeMessage({ kind, runId, body }))
    await cluster.deliver()
  }
  expect(await cluster.write(leader.id)).toBe(2)
  expect(leader.events.slice(eventCount)).toEqual([])
})
