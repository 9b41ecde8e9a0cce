import { ClosedError, OverloadedError } from 'holdfast'
import { expect, test } from 'vitest'
import { decodeEnvelope, digestKey, encodeEnvelope } from '../../src/replica/envelope.ts'
import { KeyWindow, ResultCache } from '../../src/replica/idempotency.ts'
import {
  idempotencyWindow,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from '../../src/replica/index.ts'
import { openLeader, openTestReplica, type TestReplica } from './test-replica.ts'

test('puts concurrent proposals in one entry and gives each its own revision', async () => {
  const node = await openLeader()
  expect(await Promise.all([node.replica.propose('a'), node.run('b')])).toEqual([1, 2])
  const at = { index: 1, term: 1, time: 1000, version: 1 }
  expect(node.machine.list).toEqual([
    { ...at, command: 'a', revision: 1 },
    { ...at, command: 'b', revision: 2 },
  ])
})

test('a leader appends a retransmitted entry only once', async () => {
  const [leader, follower] = [await openLeader(), await openTestReplica()]
  const result = follower.replica.propose('a')
  const copies = follower.drain()
  follower.advance(1000)
  copies.push(...follower.drain())
  expect(copies).toHaveLength(2)
  await leader.commit(copies)
  await leader.commit(copies)
  await follower.follow(leader)
  expect([await result, leader.appended.length]).toEqual([1, 1])
})

test('answers a repeated idempotency key with the first result, on any replica', async () => {
  const [leader, follower] = [await openLeader(), await openTestReplica()]
  await leader.run('a', 'key')
  const retry = follower.replica.propose('a', { idempotencyKey: 'key' })
  await leader.commit(follower.drain())
  await follower.follow(leader)
  expect([await retry, follower.machine.commands]).toEqual([1, ['a']])
})

test('remembers exactly the documented number of keys, also across encoding', () => {
  const key = (number: number): string => `${number}`.padStart(digestKey('').length)
  const keys = new KeyWindow(new Uint8Array())
  for (let number = 0; number <= idempotencyWindow; number++) keys.add(key(number))
  for (const window of [new KeyWindow(keys.encode()), keys])
    expect([1, 0, 1].map((number) => window.add(key(number)))).toEqual([false, true, true])
})

test('bounds cached results by size', () => {
  const cache = new ResultCache()
  const value = { bytes: new Uint8Array(7 * 1024 * 1024) }
  cache.set('huge', [value, value, value])
  for (const key of 'abc') cache.set(key, value)
  expect(['huge', ...'abc'].filter((key) => cache.get(key))).toEqual(['b', 'c'])
})

/** Commits enough entries of other sessions to evict all existing ones. Their base index is forged. */
function floodSessions(node: TestReplica): Promise<void> {
  const template = {
    ...decodeEnvelope(node.appended[0]?.data as Uint8Array, 'log'),
    proposals: [],
    baseIndex: 9e15,
  }
  return node.commit(Array.from({ length: 1030 }, (_, session) => encodeEnvelope({ ...template, session })))
}

test('an evicted session keeps working, and its old entries are not applied again', async () => {
  const node = await openLeader()
  await node.run('a')
  const result = node.replica.propose('b')
  const delayed = node.drain()
  await floodSessions(node)
  await node.commit(delayed)
  await node.commit()
  expect(await result).toBe(2)
  for (const entry of [node.appended[0]?.data as Uint8Array, ...delayed]) node.append(entry)
  await node.run('c')
  expect(node.machine.commands).toEqual(['a', 'b', 'c'])
})

test.for([
  [false, ResultLostError],
  [true, OutcomeUnknownError],
] as const)(
  'settles a proposal that an installed snapshot covers (session evicted: %s)',
  async ([isEvicted, error]) => {
    const [leader, follower] = [await openLeader(), await openTestReplica()]
    const rejection = expect(follower.replica.propose('a')).rejects.toThrow(error)
    await leader.commit(follower.drain())
    if (isEvicted) await floodSessions(leader)
    await follower.replica.install(await follower.receive(leader))
    await rejection
  },
)

test.for(['timeout', 'abort', 'close'])('distinguishes sent from unsent proposals on %s', async (cause) => {
  const node = await openLeader()
  const controller = new AbortController()
  const sent = expect(node.replica.propose('a', { signal: controller.signal })).rejects.toThrow(
    OutcomeUnknownError,
  )
  node.drain()
  const unsent = expect(node.replica.propose('b', { signal: controller.signal })).rejects.toThrow(
    NotCommittedError,
  )
  node.replica.sendProposals(() => false)
  if (cause === 'timeout') node.advance(10_000)
  if (cause === 'abort') controller.abort()
  if (cause === 'close') await node.replica.close()
  await Promise.all([sent, unsent])
  if (cause === 'close') await expect(node.replica.propose('c')).rejects.toThrow(ClosedError)
  // The engine may have scheduled this call before the proposals ended.
  if (cause === 'close') node.replica.sendProposals(() => expect.unreachable())
  else expect(await node.run('c')).toBe(1)
})

test('rejects proposals above maxPendingBytes until earlier ones complete', async () => {
  const node = await openLeader({ maxPendingBytes: 2000 })
  const command = 'x'.repeat(1000)
  const first = node.replica.propose(command)
  await expect(node.replica.propose(command)).rejects.toThrow(OverloadedError)
  await node.commit()
  expect([await first, await node.run(command), node.replica.pendingBytes]).toEqual([1, 2, 0])
})

test.for([{ id: '1-2-3' }, { idempotencyKey: '' }, { idempotencyKey: 1 }, { signal: 1 }])(
  'rejects the options %j',
  async (options) => {
    const { replica } = await openLeader()
    await expect(replica.propose('a', options as never)).rejects.toMatchObject({
      argument: Object.keys(options)[0],
    })
  },
)

test('does not admit a truncated entry', async () => {
  const node = await openLeader()
  void node.replica.propose('a', { idempotencyKey: 'key' })
  const entry = node.drain()[0] as Uint8Array
  for (const end of [0, 10, -20, -10, -1])
    expect(() => node.replica.admit(entry.subarray(0, end), node.append)).toThrow(/not a valid replica entry/)
  await node.commit([entry])
  expect(node.machine.commands).toEqual(['a'])
})
