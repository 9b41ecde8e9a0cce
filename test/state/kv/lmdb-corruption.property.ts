/** After a bit flip in a stored key or value, every answer of an LMDB store is either right or an error. */

import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { frameOverheadBytes } from '../../../src/base/codec/index.ts'
import { CorruptionError } from '../../../src/base/index.ts'
import { encodeExpiryKey } from '../../../src/state/kv/commands/expiry-key.ts'
import { minPackedBytes } from '../../../src/state/kv/commands/packed-row.ts'
import {
  type Command,
  type KeyValueStore,
  LmdbStateMachine,
  openLmdbState,
} from '../../../src/state/kv/index.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

interface Flip {
  readonly target: { readonly kind: string; readonly from: number; readonly bytes: number }
  readonly position: number
  readonly bit: number
  /** The key of the final compare-and-swap. */
  readonly written: Uint8Array
}

const dataFile = join('gen-00000002', 'data.mdb')
/** Enough for a branch page, even with pages of 16 KiB. */
const valueBytes = 400
/** Dense, so that a damaged key often equals another one. Every eighth is absent. */
const keys = Array.from({ length: 64 }, (_, at) => Buffer.from(`key ${String(at).padStart(2, '0')}`))
const rows = keys
  .map((key, at) => ({ key, value: Buffer.alloc(valueBytes, at), ...(at % 2 === 1 && { ttlMs: 1000 + at }) }))
  .filter((_, at) => at % 8 > 0)

// The rows were written at time 0, and reads follow the system's clock.
beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date'], now: 0 })
})
afterEach(() => {
  vi.useRealTimers()
})

/** Returns the directory of a store whose data file has no old copies of a row. */
async function createStore(): Promise<string> {
  const directory = fastDirectory()
  await using source = new LmdbStateMachine(fastDirectory(), { create: true })
  await using target = new LmdbStateMachine(directory, { create: true })
  await Promise.all([source.start(), target.start()])
  await source.execute(
    rows.map((row): Command => ({ kind: 'put', ...row })),
    { time: 0 },
  )
  const { data, at } = await source.snapshot()
  await target.restore(data, at)
  return directory
}

/** Returns the ranges of `file` that hold each kind of data. */
function findTargets(file: Buffer): Record<string, { readonly from: number; readonly bytes: number }[]> {
  const storedBytes = frameOverheadBytes + minPackedBytes + valueBytes
  const copiesOf = (bytes: Uint8Array): number[] => {
    const found: number[] = []
    for (let at = file.indexOf(bytes); at !== -1; at = file.indexOf(bytes, at + 1)) found.push(at)
    return found
  }
  // In a leaf, the value follows the key.
  const valueStart = ({ value }: { readonly value: Buffer }): number =>
    file.indexOf(value) - frameOverheadBytes - minPackedBytes
  const entries = rows.flatMap(({ key, ttlMs }) => (ttlMs ? [encodeExpiryKey({ expireAt: ttlMs, key })] : []))
  const indexed = new Set(entries.flatMap(copiesOf).map((from) => from + 8))
  const isInLeaf = (from: number): boolean => rows.some((row) => valueStart(row) === from + row.key.length)
  const copies = rows.flatMap(({ key }) => copiesOf(key).map((from) => ({ from, bytes: key.length })))
  return {
    key: copies.filter(({ from }) => isInLeaf(from)),
    branchKey: copies.filter(({ from }) => !isInLeaf(from) && !indexed.has(from)),
    value: rows.map((row) => ({ from: valueStart(row), bytes: storedBytes })),
    expiry: entries.flatMap((entry) => copiesOf(entry).map((from) => ({ from, bytes: entry.length }))),
  }
}

/** Asks the same questions of each store. The last ones change it. */
async function* answers(store: KeyValueStore, written: Uint8Array): AsyncIterable<string> {
  const questions = [
    ...keys.flatMap((key, at) => [
      () => store.get(key)?.modRevision,
      () => store.scan({ gte: key, lt: keys[at + 2] ?? Buffer.from('z'), limit: 9 }),
      () => store.scan({ gte: keys[at - 2] ?? Buffer.from('a'), lt: key, limit: 9, reverse: true }),
    ]),
    () => store.nextDeadline(),
    () => store.digest({ deep: true }),
    () => store.execute([{ kind: 'cas', key: written, expected: null, value: written }], { time: 1032 }),
    () => store.size(),
    () => store.expiries.expired(100),
    () => store.nextDeadline(),
  ]
  const summarize = (_: string, value: unknown) =>
    value instanceof Uint8Array ? Buffer.from(value).toString('latin1') : value
  for (const question of questions) {
    try {
      yield JSON.stringify((await question()) ?? null, summarize)
    } catch (error) {
      if (!(error instanceof CorruptionError)) throw error
      yield 'corrupt'
      if (store.state === 'failed') return
    }
  }
}

test('a flipped bit in a key, a value or the expiry index never gives a wrong answer', async () => {
  const original = await createStore()
  const intact = readFileSync(join(original, dataFile))
  const targets = findTargets(intact)
  const directory = fastDirectory()
  const ask = async (file: Buffer, written: Uint8Array): Promise<string[]> => {
    cpSync(original, directory, { recursive: true })
    writeFileSync(join(directory, dataFile), file)
    await using store = new LmdbStateMachine(directory, { collectPerApply: 0 })
    await store.start()
    const found: string[] = []
    for await (const answer of answers(store, written)) found.push(answer)
    return found
  }
  const undetected = new Set(Object.keys(targets))
  const target = fc
    .constantFrom(...Object.entries(targets))
    .chain(([kind, ranges]) => fc.constantFrom(...ranges.map((range) => ({ kind, ...range }))))
  const flip = fc.record<Flip>({
    target,
    position: fc.nat(),
    bit: fc.nat(7),
    written: fc.constantFrom(...keys),
  })
  // A key in a branch page that has shrunk hides the last row of the preceding leaf.
  const examples = (targets['branchKey'] ?? [])
    .slice(0, 1)
    .map((range): [Flip] => [
      { target: { kind: 'branchKey', ...range }, position: 0, bit: 0, written: Buffer.from('new') },
    ])
  await assertReaching(
    fc.property(flip, async ({ target: { kind, from, bytes }, position, bit, written }) => {
      const damaged = Buffer.from(intact)
      const offset = from + (position % bytes)
      damaged.writeUInt8(intact.readUInt8(offset) ^ (1 << bit), offset)
      const expected = await ask(intact, written)
      const found = await ask(damaged, written)
      expect(expected).not.toContain('corrupt')
      expect(found.filter((answer, at) => answer !== 'corrupt' && answer !== expected[at])).toEqual([])
      if (found.includes('corrupt')) undetected.delete(kind)
      else expect(['branchKey', 'expiry']).toContain(kind)
    }),
    propertyParameters(10, examples),
    () => [...undetected],
  )
})

/** A damaged page number can lead to the previous copy of a page, whose rows all have valid checksums. */
test('an outdated version of a row is neither sent in a snapshot nor passed by a scan', async () => {
  const original = await createStore()
  const intact = readFileSync(join(original, dataFile))
  const directory = fastDirectory()
  const storedRow = (file: Buffer, value: Buffer): Buffer => {
    const from = file.indexOf(value)
    return file.subarray(from - frameOverheadBytes - minPackedBytes, from + valueBytes)
  }
  const overwrite = fc.property(fc.constantFrom(...rows), async (row) => {
    const value = Buffer.alloc(valueBytes, 'new')
    cpSync(original, directory, { recursive: true })
    {
      await using store = new LmdbStateMachine(directory)
      await store.start()
      await store.execute([{ kind: 'put', ...row, value }], { time: 0 })
    }
    const file = readFileSync(join(directory, dataFile))
    storedRow(intact, row.value).copy(storedRow(file, value))
    writeFileSync(join(directory, dataFile), file)

    const state = openLmdbState(join(directory, dirname(dataFile)))
    const errors = [...state.rows()].filter((found) => found instanceof CorruptionError)
    state.close()
    expect(errors).toMatchObject([{ message: expect.stringContaining('outdated version') }])
    await using store = new LmdbStateMachine(directory)
    await store.start()
    expect(store.get(row.key)?.value).toEqual(row.value)
    await expect(buffer((await store.snapshot()).data)).rejects.toThrow('outdated version of a row')
  })
  await fc.assert(overwrite, propertyParameters(5))
})
