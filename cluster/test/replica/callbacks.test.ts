/** A replica refuses a promise from a callback whose result it needs at once. */
import { createCborCodec } from 'holdfast'
import { expect, test } from 'vitest'
import { ListMachine, openLeader } from './test-replica.ts'

const change = Uint8Array.of(1)
const advice = 'Use a synchronous function'

test('admit() refuses an asynchronous append, and accepts the entry again', async () => {
  const node = await openLeader()
  const result = node.replica.propose('a')
  const entries = node.drain()
  for (const entry of entries)
    expect(() => node.replica.admit(entry, (async () => false) as () => never)).toThrow(advice)
  await node.commit(entries)
  expect(await result).toBe(1)
})

test('a command that is decoded asynchronously never reaches the machine', async () => {
  const codec = { ...createCborCodec<string>(), decode: (async () => 'a') as () => never }
  const node = await openLeader({ machine: Object.assign(new ListMachine(), { codec }) })
  await expect(node.run('a')).rejects.toThrow()
  expect([node.machine.list, String(node.failures)]).toEqual([[], expect.stringContaining(advice)])
})

test.each<[string, () => unknown, string]>([
  ['bytes', () => change, ''],
  ['a promise', async () => change, advice],
  ['a list', () => [1], 'expected a Uint8Array'],
])('only bytes become the membership, if reduceMembership returns %s', async (_, reduce, failure) => {
  const node = await openLeader({ reduceMembership: reduce as () => never })
  await Promise.allSettled([node.replica.proposeMembership(change), node.commit()])
  expect(String(node.failures)).toContain(failure)
  expect(node.replica.membership?.bytes).toEqual(failure === '' ? change : undefined)
})
