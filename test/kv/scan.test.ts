import { expect, test, vi } from 'vitest'
import { MemoryState } from '../../src/kv/files/memory-state.ts'
import { scanState } from '../../src/kv/stored/reads.ts'

test('scan() reads only one row beyond the limit', () => {
  const state = new MemoryState()
  const bytes = (text: string) => new Uint8Array(Buffer.from(text))
  for (const key of ['a', 'b', 'c', 'd', 'e'])
    state.put({ key: bytes(key), value: bytes('v'), createRevision: 1, modRevision: 1, expireAt: undefined })
  const rows = vi.spyOn(state, 'rows')
  const { items, next } = scanState(state, { limit: 2 })
  expect(items.map(([key]) => Buffer.from(key).toString())).toEqual(['a', 'b'])
  expect(next).toEqual(bytes('c'))
  expect(rows.mock.results.map(({ value }) => value.length)).toEqual([3])
})
