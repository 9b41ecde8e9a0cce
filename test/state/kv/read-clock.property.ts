/** Without an engine, reads follow the system's clock. With one, or with the caller's own time, they never do. */
import { scheduler } from 'node:timers/promises'
import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import type { KeyValueStore } from '../../../src/state/kv/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { backends, startStore } from './adapters.ts'
import { bytes, nextBatch, put } from './file-state/fixtures.ts'

const epochMs = 1e12
const names = ['a', 'b', 'c']
const lease = put('a', 'v', 10)

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date'], now: epochMs })
})
afterEach(() => {
  vi.useRealTimers()
})

function expectKeys(store: KeyValueStore, live: readonly string[]): void {
  const { values } = store.getMulti(names.map(bytes))
  expect({
    get: names.filter((name) => store.get(bytes(name))),
    getMulti: names.filter((_, at) => values[at]),
    scan: store.scan({ limit: 9 }).items.map(([key]) => String(key)),
    expireAt: names.filter((name) => store.expiries.expireAt(bytes(name))),
  }).toEqual({ get: live, getMulti: live, scan: live, expireAt: live })
  const { length } = live
  expect(store.size()).toEqual({ keys: length, expiringKeys: length, bytes: 2 * length, quotaBytes: 0 })
  expect(store.expiries.size).toBe(length)
  expect(live.filter((name) => store.expiries.isExpired(bytes(name)))).toEqual([])
}

describe.each(backends)('$name', (adapter) => {
  test('all reads and the next cas agree on which keys have expired', async () => {
    const step = fc.record({
      kind: fc.constantFrom('cas', 'cas', 'clock', 'clock', 'clock', 'collect', 'restart'),
      name: fc.constantFrom(...names),
      ttlMs: fc.integer({ min: 1, max: 6 }),
      stepMs: fc.integer({ min: -4, max: 6 }),
    })
    const unreached = new Set(['expired while idle', 'expired after a restart', 'clock went back'])
    const steps = fc.array(step, { minLength: 10, maxLength: 30, size: 'max' })
    const property = fc.property(steps, async (history) => {
      const directory = fastDirectory()
      let store = await startStore(adapter, {}, directory)
      const expiries = new Map<string, number>()
      let [time, appliedTime] = [Date.now(), 0]
      expectKeys(store, [])
      const isLive = (name: string, at = time) => (expiries.get(name) ?? 0) > at
      for (const { kind, name, ttlMs, stepMs } of history) {
        if (kind === 'cas') {
          const cas = { kind, key: bytes(name), expected: null, value: bytes('v'), ttlMs }
          expect(await store.execute([cas])).toMatchObject([{ ok: !isLive(name) }])
          if (!isLive(name)) expiries.set(name, time + ttlMs)
          appliedTime = time
        } else if (kind === 'collect') {
          await store.collectExpired(9)
          expect(store.expiries.mayHaveExpired()).toBe(false)
        } else {
          if (kind === 'restart') await store.close()
          vi.setSystemTime(Date.now() + stepMs)
          if (kind === 'restart') store = await startStore(adapter, {}, directory)
          time = Math.max(kind === 'restart' ? appliedTime : time, Date.now())
          if (isLive(name, appliedTime) && !isLive(name))
            unreached.delete(kind === 'restart' ? 'expired after a restart' : 'expired while idle')
          if (isLive(name, Math.max(appliedTime, Date.now())) && !isLive(name))
            unreached.delete('clock went back')
        }
        expectKeys(
          store,
          names.filter((key) => isLive(key)),
        )
      }
      await store.close()
    })
    await assertReaching(property, propertyParameters(30), () => [...unreached])
  })

  test('the state of a log ignores the clock, whoever opens it', async () => {
    const directory = fastDirectory()
    await using owned = adapter.create(directory)
    await owned.disk.open({ storeId: 'log' })
    await applyNext(owned, [lease])
    await owned.close()
    await owned.disk.open({ storeId: 'log' })
    expectKeys(owned, ['a'])
    await owned.close()
    expectKeys(await startStore(adapter, {}, directory), ['a'])
  })

  test('a state with a term ignores the clock after a restart, until the first execute', async () => {
    const directory = fastDirectory()
    await using first = await startStore(adapter, {}, directory)
    await first.applyBatch(...nextBatch(first.applied(), [lease]))
    await first.close()
    const store = await startStore(adapter, {}, directory)
    expectKeys(store, ['a'])
    await store.execute([put('b', 'v', 10)])
    expectKeys(store, ['b'])
    vi.setSystemTime(epochMs + 10)
    expectKeys(store, [])
  })

  test.each<[string, (store: KeyValueStore, time: number) => Promise<unknown>]>([
    ['applyBatch', (store, time) => applyNext(store, time === 0 ? [lease] : [], { time })],
    ['a time', (store, time) => store.execute(time === 0 ? [lease] : [], { time })],
  ])('reads ignore the clock after %s, and a restart loses no key to it', async (_, apply) => {
    const directory = fastDirectory()
    await using first = await startStore(adapter, {}, directory)
    await apply(first, 0)
    expectKeys(first, ['a'])
    await first.close()
    const store = await startStore(adapter, {}, directory)
    expectKeys(store, [])
    await store.collectExpired(9)
    await store.checkpoint()
    await apply(store, 9)
    expectKeys(store, ['a'])
    await store.execute([put('b', 'v', 10)])
    vi.setSystemTime(epochMs + 10)
    expectKeys(store, ['b'])
  })

  test('a batch that waits for the disk does not renew a key that a read has found expired', async () => {
    const store = await startStore(adapter)
    await store.execute([lease])
    void store.execute(Array.from({ length: 10_000 }, (_, at) => put(`key ${at}`, 'v')))
    const touching = store.execute([{ kind: 'touch', key: bytes('a'), ttlMs: 60_000 }])
    await scheduler.yield()
    vi.setSystemTime(epochMs + 10)
    const wasFound = store.get(bytes('a')) !== undefined
    expect(await touching).toMatchObject([{ ok: wasFound }])
  })

  test('nor does a batch that waits behind a flush in flight and a full buffer', async () => {
    const store = await startStore(adapter)
    await store.execute([lease])
    const { index } = store.durableApplied()
    for (const length of [1000, 10_000])
      void store.execute(Array.from({ length }, (_, at) => put(`key ${at} of ${length}`, 'v')))
    const touching = store.execute([{ kind: 'touch', key: bytes('a'), ttlMs: 60_000 }])
    while (store.durableApplied().index === index) await scheduler.yield()
    vi.setSystemTime(epochMs + 10)
    const wasFound = store.get(bytes('a')) !== undefined
    expect(await touching).toMatchObject([{ ok: wasFound }])
  })

  test('a time that is refused changes nothing', async () => {
    const store = await startStore(adapter)
    await store.execute([lease])
    await expect(store.execute([], { time: -1 })).rejects.toThrow('time')
    await expect(store.applyBatch([], { index: 0, term: 0, time: 0, revision: 0 })).rejects.toThrow()
    vi.setSystemTime(epochMs + 10)
    expectKeys(store, [])
    expect(store.expiries.isExpired(bytes('a'))).toBe(true)
  })
})
