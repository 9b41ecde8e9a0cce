import { expect, test, vi } from 'vitest'
import { MemoryState } from '../../../src/state/kv/file-state/memory-state.ts'
import { scanState } from '../../../src/state/kv/store/reads.ts'
import { VisibleState } from '../../../src/state/kv/store/visible-state.ts'

const mebibyte = 2 ** 20
/** A scan needs only the rows and the position of a backend. */
const visible = (state: MemoryState) => new VisibleState(state as never)

test('scan() reads only one row beyond the limit', () => {
  const state = new MemoryState()
  const bytes = (text: string) => new Uint8Array(Buffer.from(text))
  for (const key of ['a', 'b', 'c', 'd', 'e'])
    state.put({ key: bytes(key), value: bytes('v'), createRevision: 1, modRevision: 1, expireAt: undefined })
  const rows = vi.spyOn(state, 'rows')
  const { items, next } = scanState(visible(state), 0, { limit: 2 })
  expect(items.map(([key]) => Buffer.from(key).toString())).toEqual(['a', 'b'])
  expect(next).toEqual(Buffer.from('c'))
  expect(rows.mock.results.map(({ value }) => value.length)).toEqual([3])
})

test.each([
  { maxBytes: 1, pages: ['a', 'b', 'c', 'd'] },
  { maxBytes: 2 * mebibyte + 1, pages: ['a', 'b', 'c', 'd'] },
  { maxBytes: 2 * mebibyte + 2, pages: ['ab', 'cd'] },
  { maxBytes: undefined, pages: ['abc', 'd'] },
])('scan() with maxBytes $maxBytes returns the pages $pages', ({ maxBytes, pages }) => {
  const state = new MemoryState()
  const row = { value: Buffer.alloc(mebibyte), createRevision: 1, modRevision: 1, expireAt: undefined }
  for (const key of 'abcd') state.put({ ...row, key: Buffer.from(key) })
  const found: string[] = []
  for (let gte: Uint8Array | undefined = new Uint8Array(); gte !== undefined;) {
    const { items, next } = scanState(visible(state), 0, { limit: 9, maxBytes, gte })
    found.push(String(Buffer.concat(items.map(([key]) => key))))
    gte = next
  }
  expect(found).toEqual(pages)
})
