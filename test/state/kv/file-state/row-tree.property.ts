import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { crc32 } from '../../../../src/base/codec/index.ts'
import { type Row, stringToKey } from '../../../../src/state/kv/commands/values.ts'
import { overheadBytes, pageBytes } from '../../../../src/state/kv/file-state/row-page.ts'
import { RowTree, type TreeRange } from '../../../../src/state/kv/file-state/row-tree.ts'
import { propertyParameters } from '../../../support/property-parameters.ts'

/** A small key space, so that keys collide. Some keys are prefixes of others. */
const key = fc.nat(3000).map((number) => number.toString(3).replaceAll('0', '\0').replaceAll('2', '\xff'))
/** Value sizes for which a page holds many rows or a few, and sizes close to the page limit. */
const valueBytes = fc.oneof(
  { weight: 6, arbitrary: fc.nat(20) },
  { weight: 2, arbitrary: fc.nat(pageBytes) },
  { weight: 1, arbitrary: fc.nat(12).map((less) => pageBytes - overheadBytes - less) },
)
const step = fc.oneof(
  { weight: 80, arbitrary: fc.record({ kind: fc.constant('set'), key, valueBytes }) },
  { weight: 20, arbitrary: fc.record({ kind: fc.constant('delete'), key }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('deleteRange'), key, count: fc.nat(300) }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('copy'), switchToCopy: fc.boolean() }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('release'), which: fc.nat() }) },
)
const bound = fc.option(key, { nil: undefined })
const noise = Uint8Array.from({ length: 2 * pageBytes }, (_, at) => at % 251)

interface Modelled {
  readonly tree: RowTree
  readonly model: Map<string, Row>
}

function createRow(text: string, bytes: number, index = 1): Row {
  const value = noise.subarray(index, index + bytes)
  return { key: stringToKey(text), value, createRevision: 1, modRevision: index, expireAt: undefined }
}

function formatRow(row: Row | undefined): string | undefined {
  return row && `${row.key} ${row.modRevision} ${crc32(row.value, 0)}`
}

function set({ tree, model }: Modelled, text: string, row: Row | undefined): void {
  expect(formatRow(tree.get(stringToKey(text), text))).toBe(formatRow(model.get(text)))
  tree.set(text, row)
  if (row === undefined) model.delete(text)
  else model.set(text, row)
}

function keysIn({ model }: Modelled, { from = '', to, reverse }: TreeRange): string[] {
  const keys = [...model.keys()].filter((text) => from <= text && (to === undefined || text < to)).sort()
  return reverse ? keys.reverse() : keys
}

function expectSame({ tree, model }: Modelled, requested: TreeRange): void {
  for (const range of [requested, {}]) {
    const found: unknown[] = []
    tree.walk(range, (row) => found.push(formatRow(row)) > 0)
    expect(found).toEqual(keysIn({ tree, model }, range).map((text) => formatRow(model.get(text))))
  }
  expect(tree.size).toBe(model.size)
  expect(tree.bytes).toBe(
    [...model.values()].reduce((sum, row) => sum + row.key.length + row.value.length, 0),
  )
}

function ascending(count: number): string[] {
  return Array.from({ length: count }, (_, at) => String(at).padStart(6, '0'))
}

function fill(keys: readonly string[], rowsPerPage: number, tree = new RowTree()): RowTree {
  for (const text of keys)
    tree.set(text, createRow(text, pageBytes / rowsPerPage - overheadBytes - text.length))
  return tree
}

test('a tree and its copies match a sorted Map', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.tuple(key, valueBytes), { size: 'max', maxLength: 1000 }),
      fc.array(step, { size: 'max', maxLength: 1500 }),
      fc.record({ from: bound, to: bound, reverse: fc.boolean() }),
      (stored, steps, range) => {
        let live: Modelled = { tree: new RowTree(), model: new Map() }
        for (const [text, bytes] of stored) set(live, text, createRow(text, bytes))
        const copies: Modelled[] = []
        for (const [index, item] of steps.entries()) {
          if (item.kind === 'set') set(live, item.key, createRow(item.key, item.valueBytes, index))
          else if (item.kind === 'delete') set(live, item.key, undefined)
          else if (item.kind === 'deleteRange')
            for (const text of keysIn(live, { from: item.key }).slice(0, item.count))
              set(live, text, undefined)
          else if (item.kind === 'release') copies.splice(item.which % copies.length, 1)[0]?.tree.release()
          else {
            const copy = { tree: live.tree.copy(), model: new Map(live.model) }
            copies.push(item.switchToCopy ? live : copy)
            if (item.switchToCopy) live = copy
          }
        }
        for (const item of [...copies, live]) expectSame(item, range)
      },
    ),
    propertyParameters(6),
  )
})

test('a three-level tree finds every key, and is empty after all are removed', () => {
  const keys = ascending(2500)
  const tree = fill(keys, 1)
  for (const text of keys) {
    expect(tree.get(stringToKey(text), text)).toBeDefined()
    tree.set(text, undefined)
  }
  expect([tree.size, tree.bytes, ...tree.pages()]).toEqual([0, 0])
})

test.each([
  ['ascending', ascending(640)],
  ['descending', ascending(640).reverse()],
])('%s keys fill their pages, and pages are merged as keys are removed', (_, keys) => {
  const tree = fill(keys, 32)
  expect([...tree.pages()].length).toBe(20)
  for (const text of keys.filter((_, at) => at % 20 > 0)) tree.set(text, undefined)
  expect([...tree.pages()].length).toBe(1)
})

test('reuses the pages of a released copy, unless the tree has shrunk', () => {
  const keys = ascending(200)
  const tree = fill(keys, 2)
  const seen = new Set(tree.pages())
  for (let round = 0; round < 5; round++) {
    const copy = tree.copy()
    for (const page of fill(keys, 2, tree).pages()) seen.add(page)
    copy.release()
  }
  expect(seen.size).toBe(2 * 100)
  for (const text of keys) tree.set(text, undefined)
  expect([...fill(keys, 2, tree).pages()].filter((page) => seen.has(page)).length).toBeLessThan(10)
})

test('release() is idempotent and invalidates only the released copy', () => {
  const tree = fill(['a'], 2)
  const [released, kept] = [tree.copy(), tree.copy()]
  released.release()
  released.release()
  tree.set('a', undefined)
  expect(kept.get(stringToKey('a'), 'a')).toBeDefined()
  expect(() => released.get(stringToKey('a'), 'a')).toThrow('released')
})
