/** Checks that reads and the quota meet a hidden row about once, and that remembering it changes no answer. */
import * as fc from 'fast-check'
import { afterEach, describe, expect, type MockInstance, test, vi } from 'vitest'
import { FilesBackend } from '../../../src/state/kv/file-state/files-backend.ts'
import type { Command, KeyValueStore } from '../../../src/state/kv/index.ts'
import { BufferedBackend } from '../../../src/state/kv/lmdb-state/buffered-backend.ts'
import { ChangeBuffer } from '../../../src/state/kv/lmdb-state/change-buffer.ts'
import { LmdbTables } from '../../../src/state/kv/lmdb-state/tables.ts'
import { applyNext } from '../../support/apply-next.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { backends, lmdbAdapter, startStore } from './adapters.ts'
import { transfer } from './expectations.ts'

const keyCount = 400
const value = Buffer.from('v')
const keyOf = (at: number) => Buffer.from(`${10_000 + at}`)
const span = (from: number, length: number) => Array.from({ length }, (_, at) => from + at)
const put = (at: number, ttlMs?: number): Command => ({ kind: 'put', key: keyOf(at), value, ttlMs })
const sumLengths = ({ mock }: MockInstance) =>
  mock.results.reduce((sum, result) => sum + result.value.length, 0)

afterEach(() => {
  vi.restoreAllMocks()
})

interface Change {
  kind: string
  from?: number
  length?: number
  ttlMs?: number | undefined
}

const position = fc.nat(keyCount)
const length = fc.oneof(fc.constant(1), fc.integer({ min: 30, max: 200 }))
const ttlMs = fc.option(fc.integer({ min: 1, max: 3 }), { nil: undefined })
const bound = fc.option(position, { nil: undefined, freq: 2 })
const scan = fc.record({ gte: bound, lt: bound, reverse: fc.boolean(), limit: fc.constantFrom(1, 3, 1000) })
const change = fc.oneof(
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('put'), from: position, length, ttlMs }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('delete'), from: position, length }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('wait') }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('flush', 'collect', 'restore'), length }) },
)
const step = fc.record({ change, scans: fc.array(scan, { maxLength: 3 }), readsSize: fc.boolean() })

describe.each(backends)('$name', (adapter) => {
  test('scans and sizes follow a model, whatever earlier calls have skipped', async () => {
    const steps = fc.array(step, { minLength: 15, maxLength: 30 })
    const property = fc.property(fc.constantFrom(0, 5), steps, async (collectPerApply, history) => {
      await using store = await startStore(adapter, { collectPerApply }, fastDirectory())
      /** The expiry time of each key. */
      let model = new Map<number, number>()
      let time = 0
      const visible = () =>
        [...model.keys()].filter((at) => (model.get(at) ?? 0) > time).sort((a, b) => a - b)

      async function apply({ kind, from = 0, length = 0, ttlMs }: Change) {
        const keys = span(from, length)
        if (kind === 'flush') await store.flush()
        else if (kind === 'collect') await store.collectExpired(length)
        else if (kind === 'wait') await applyNext(store, [], { time: ++time })
        else if (kind === 'restore') {
          await using source = await startStore(adapter, {}, fastDirectory())
          const puts = keys.map((at) => put(at))
          await applyNext(source, puts, { time })
          await transfer(source, store)
          model = new Map(keys.map((at) => [at, Number.POSITIVE_INFINITY]))
        } else {
          const commands = keys.map((at) => (kind === 'put' ? put(at, ttlMs) : { kind, key: keyOf(at) }))
          await applyNext(store, commands as Command[], { time })
          for (const at of keys)
            model.set(at, kind === 'put' ? time + (ttlMs ?? Number.POSITIVE_INFINITY) : 0)
        }
      }

      for (const { change, scans, readsSize } of history) {
        await apply(change)
        const keys = visible()
        for (const { gte, lt, reverse, limit } of scans) {
          const inRange = keys.filter((at) => at >= (gte ?? 0) && at < (lt ?? Number.POSITIVE_INFINITY))
          const range = Object.entries({ gte, lt }).map(([name, at]) => [
            name,
            at === undefined ? at : keyOf(at),
          ])
          const { items, next } = store.scan({ ...Object.fromEntries(range), reverse, limit })
          const expected = (reverse ? inRange.toReversed() : inRange).slice(0, limit).map(keyOf)
          expect(items.map(([key]) => key).join()).toBe(expected.join())
          expect(next !== undefined).toBe(inRange.length > limit)
        }
        const expiringKeys = keys.filter((at) => Number.isFinite(model.get(at))).length
        if (readsSize)
          expect(store.size()).toMatchObject({ keys: keys.length, expiringKeys, bytes: 6 * keys.length })
      }
    })
    await fc.assert(property, propertyParameters(25))
  })

  const { prototype } = adapter === lmdbAdapter ? BufferedBackend : FilesBackend

  async function openExpired(count: number): Promise<KeyValueStore> {
    const store = await startStore(adapter, { collectPerApply: 1 }, fastDirectory())
    await applyNext(store, [...span(0, count).map((at) => put(at, 1)), put(count)], { time: 0 })
    await applyNext(store, [{ kind: 'quota', quotaBytes: 6 }], { time: 1 })
    return store
  }

  test('a batch is visible to a scan in the same turn as its position', async () => {
    const store = await openExpired(100)
    const { index } = store.scan({ limit: 1 }).at
    let isDone = false
    const applying = applyNext(store, [{ kind: 'quota', quotaBytes: 0 }, put(50)]).finally(() => {
      isDone = true
    })
    while (!isDone) {
      const { items, at } = store.scan({ limit: 1 })
      expect([`${items[0]?.[0]}`, store.size().keys]).toEqual(at.index > index ? ['10050', 2] : ['10100', 1])
      await undefined
    }
    await applying
  })

  test('only the first scan, size and refused put read the expired keys', async () => {
    const store = await openExpired(2000)
    const [rows, expiries] = [vi.spyOn(prototype, 'rows'), vi.spyOn(prototype, 'expiries')]
    for (let time = 2; time < 22; time++) {
      for (const reverse of [false, true]) expect(store.scan({ limit: 1, reverse }).items).toHaveLength(1)
      expect(await applyNext(store, [put(time)], { time })).toMatchObject([{ code: 'QUOTA_EXCEEDED' }])
      expect(store.size().keys).toBe(1)
    }
    expect(sumLengths(rows)).toBeLessThan(2200)
    expect(sumLengths(expiries)).toBeLessThan(2500)
  })

  test('a put that fits once a few keys have expired reads no others', async () => {
    const store = await openExpired(2000)
    const expiries = vi.spyOn(prototype, 'expiries')
    const commands: Command[] = [{ kind: 'quota', quotaBytes: 6 * 2000 }, put(5000)]
    expect(await applyNext(store, commands)).toMatchObject([{ code: 'OK' }, { code: 'OK' }])
    expect(sumLengths(expiries)).toBeLessThan(50)
  })

  test.each([-1000, 0, 1000])(
    'ascending puts from key %i on do not make scans read the expired keys again',
    async (from) => {
      const store = await openExpired(2000)
      await applyNext(store, [{ kind: 'quota', quotaBytes: 0 }])
      const rows = vi.spyOn(prototype, 'rows')
      for (let at = 0; at < 40; at++) {
        await applyNext(store, [
          { kind: 'put', key: Buffer.from(`${10_000 + from + at}`.padStart(5, '0')), value },
        ])
        expect(store.scan({ limit: 100 }).items).toHaveLength(at + 2)
      }
      expect(sumLengths(rows)).toBeLessThan(3000)
    },
  )
})

test('a scan sees a key again when its caller brings an earlier clock', async () => {
  const store = await startStore(lmdbAdapter, { collectPerApply: 0 }, fastDirectory())
  const now = vi.spyOn(Date, 'now').mockReturnValue(1000)
  await store.execute(span(0, 100).map((at) => put(at, 10)))
  now.mockReturnValue(2000)
  expect([store.scan({ limit: 1 }).items.length, store.size().keys]).toEqual([0, 0])
  await store.execute([], { time: 1005 })
  expect([store.scan({ limit: 1 }).items.length, store.size().keys]).toEqual([1, 100])
})

test('a queue on LMDB reads a few rows for each key', async () => {
  const store = await startStore(lmdbAdapter, {}, fastDirectory())
  await applyNext(
    store,
    span(0, 900).map((at) => put(at)),
  )
  await store.flush()
  const reads = vi.spyOn(LmdbTables.prototype, 'rowsIn')
  for (let at = 0; at < 900; at++) {
    const key = keyOf(at)
    expect(store.scan({ limit: 1 }).items[0]?.[0]).toEqual(key)
    await applyNext(store, [{ kind: 'delete', key }])
  }
  expect(sumLengths(reads)).toBeLessThan(10 * 900)
})

test('puts at the quota seldom search the write buffer of LMDB for expiries', async () => {
  const store = await startStore(lmdbAdapter, {}, fastDirectory())
  await applyNext(store, [{ kind: 'quota', quotaBytes: 600 }])
  const searches = vi.spyOn(ChangeBuffer.prototype, 'expiriesIn')
  for (let time = 0; time < 300; time++) {
    await applyNext(store, [put(time, 110)], { time })
    expect(store.size().bytes).toBeLessThanOrEqual(600)
  }
  expect(searches.mock.calls.length).toBeLessThan(10)
})
