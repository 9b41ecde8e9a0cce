/** A replica checks and copies the bytes of a membership, wherever they come from. */
import { describe, expect, test } from 'vitest'
import { openLeader } from './test-replica.ts'

const change = Uint8Array.of(1)
/** As `getBinaryFast` of lmdb-js returns it. */
const overridden = Object.defineProperty(Uint8Array.of(1, 2, 3), 'length', { value: 1 })

test('the caller may reuse the buffer of initialMembership', async () => {
  const bytes = Uint8Array.of(1)
  const node = await openLeader({ initialMembership: { index: 0, bytes } })
  bytes.fill(0)
  expect(node.replica.membership).toEqual({ index: 0, bytes: Uint8Array.of(1) })
})

test('reduceMembership may reuse the buffer that it returns', async () => {
  const bytes = Uint8Array.of(1)
  const node = await openLeader({ reduceMembership: () => bytes })
  await Promise.all([node.replica.proposeMembership(change), node.commit()])
  bytes.fill(0)
  expect(node.replica.membership?.bytes).toEqual(Uint8Array.of(1))
})

test('initialMembership needs an index', async () => {
  const opened = openLeader({ initialMembership: { bytes: change } as never })
  await expect(opened).rejects.toThrow('Invalid initialMembership.index')
})

describe.for<[string, never, string]>([
  ['an array whose length is overridden', overridden as never, 'length is overridden'],
  ['a string', 'add 4' as never, 'expected a Uint8Array'],
])('%s', ([, bytes, message]) => {
  test('is refused as initialMembership', async () => {
    await expect(openLeader({ initialMembership: { index: 0, bytes } })).rejects.toThrow(message)
  })

  test('is not proposed', async () => {
    const node = await openLeader()
    const refused = expect(node.replica.proposeMembership(bytes)).rejects.toThrow(message)
    expect(node.drain()).toEqual([])
    await refused
  })

  test('stops the replica, if reduceMembership returns it', async () => {
    const node = await openLeader({ reduceMembership: () => bytes })
    await Promise.allSettled([node.replica.proposeMembership(change), node.commit()])
    expect([String(node.failures), node.replica.membership]).toEqual([
      expect.stringContaining(message),
      undefined,
    ])
  })
})
