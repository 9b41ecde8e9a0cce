/** Counts the reads that TTLs cause, and checks the cache and the background collection that limit them. */
import * as fc from 'fast-check'
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import * as values from '../../../src/state/kv/commands/values.ts'
import { FilesBackend } from '../../../src/state/kv/file-state/files-backend.ts'
import {
  type Command,
  FileStateMachine,
  type KeyValueStore,
  LmdbStateMachine,
} from '../../../src/state/kv/index.ts'
import { BufferedBackend } from '../../../src/state/kv/lmdb-state/buffered-backend.ts'
import { ExpiryWindow } from '../../../src/state/kv/lmdb-state/expiry-window.ts'
import { LmdbTables } from '../../../src/state/kv/lmdb-state/tables.ts'
import { applyNext } from '../../support/apply-next.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { backends, lmdbAdapter, startStore } from './adapters.ts'
import { computeDigest, transfer } from './expectations.ts'
import { MemoryReader } from './memory-state-disk.ts'

const value = Buffer.from('v')
const put = (key: string, ttlMs: number): Command => ({ kind: 'put', key: Buffer.from(key), value, ttlMs })
const puts = (prefix: string, length: number, ttlMs: (at: number) => number) =>
  Array.from({ length }, (_, at) => put(`${prefix}${at}`, ttlMs(at)))
const backlog = (store: KeyValueStore) => store.expiries.expired(Number.MAX_SAFE_INTEGER).length

/** Leaves one live key, and `count` expired ones beyond the 64 that a batch collects. */
async function expire(store: KeyValueStore, count: number): Promise<void> {
  await applyNext(store, [...puts('k', count + 64, () => 1), put('live', 9)], { time: 0 })
  await store.flush()
  await applyNext(store, [], { time: 1 })
  await store.flush()
}

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
})
afterEach(() => {
  vi.useRealTimers()
  vi.restoreAllMocks()
})

test('a window of any size answers like the index', async () => {
  const step = fc.record({
    name: fc.constantFrom(...'abcdefg\xff'),
    expireAt: fc.option(fc.nat(5), { nil: undefined }),
    range: fc.record({ from: fc.nat(4), to: fc.option(fc.nat(6), { nil: Number.POSITIVE_INFINITY }) }),
    limit: fc.nat(6),
  })
  const steps = fc.array(step, { maxLength: 60, size: 'max' })
  const property = fc.property(fc.integer({ min: 1, max: 6 }), steps, (maxEntries, history) => {
    const rows = new Map<string, values.Row>()
    const index = new MemoryReader(values.initialAppliedState, rows)
    const window = new ExpiryWindow(maxEntries)
    for (const { name, expireAt, range, limit } of history) {
      const before = rows.get(name)
      const after = { key: values.stringToKey(name), value, createRevision: 1, modRevision: 1, expireAt }
      rows.set(name, after)
      window.update(name, { before: before && values.summarizeRow(before), after })
      expect(window.read(index, range, limit)).toEqual(index.expiries(range, limit))
    }
  })
  await fc.assert(property, propertyParameters(150))
})

test('LMDB reads a few index entries per write, in any pattern of TTLs', async () => {
  const keys = 1200
  const reads = vi.spyOn(LmdbTables.prototype, 'expiriesIn')
  const flag = fc.boolean()
  const pattern = fc.record({ renews: flag, isTied: flag, hasLock: flag, hasBacklog: flag, isWatched: flag })
  const property = fc.property(pattern, async ({ renews, isTied, hasLock, hasBacklog, isWatched }) => {
    await using store = await startStore(lmdbAdapter, { collectPerApply: 1 }, fastDirectory())
    const leases = puts('k', keys, (at) => (isTied ? keys : at + 9))
    await applyNext(store, [...leases, ...puts('old', hasBacklog ? 2 * keys : 0, () => 1)], { time: 0 })
    await store.flush()
    if (isWatched) await store.watch(value).next()
    reads.mockClear()
    for (let at = 0; at < keys; at++) {
      const lock = hasLock && at % 3 === 0 ? [put('lock', 1)] : []
      await applyNext(store, [put(`${renews ? 'k' : 'new'}${at}`, 2 * keys), ...lock], { time: at })
      store.nextDeadline()
    }
    expect(reads.mock.calls.length).toBeLessThan(20)
    expect(reads.mock.results.flatMap((result) => result.value).length).toBeLessThan(20 * keys)
  })
  await fc.assert(property, { ...propertyParameters(3), endOnFailure: true })
})

describe.each(backends)('$name', (adapter) => {
  const { prototype } = adapter === lmdbAdapter ? BufferedBackend : FilesBackend

  test('reads no rows for a scrape', async () => {
    const onOpen = vi.fn()
    await expire(await startStore(adapter, { observer: { onOpen } }), 100)
    const reads = (['row', 'borrowRow', 'rows', 'expiries'] as const).map((name) => vi.spyOn(prototype, name))
    const stats = onOpen.mock.lastCall?.[0].stats()
    for (const read of reads) expect(read).not.toHaveBeenCalled()
    expect(stats).toMatchObject({ keys: 101, expiringKeys: 101 })
  })

  test.each(['batch', 'crash', 'stop', 'restore', 'failure'])(
    'collects in bounded steps when quiet after a %s',
    async (event) => {
      const property = fc.property(fc.integer({ min: 65, max: 400 }), async (count) => {
        const directory = fastDirectory()
        const failpoints = new FailpointRegistry()
        let store = await startStore(adapter, { failpoints }, directory)
        await expire(store, count)
        if (event === 'crash') {
          store.abort()
          store = await startStore(adapter, {}, directory)
        } else if (event === 'restore') {
          await using source = await startStore(adapter, {}, fastDirectory())
          await applyNext(
            source,
            puts('other', count + 64, () => 5),
            { time: 2 },
          )
          expect(store.nextDeadline()).toBe(9)
          await transfer(source, store)
          expect(store.nextDeadline()).toBe(7)
          await applyNext(store, [], { time: 7 })
        } else if (event !== 'batch') {
          if (event === 'stop') await store.stop()
          else failpoints.arm('state.collect', '1*return')
          await vi.advanceTimersByTimeAsync(1000)
          if (event === 'stop') await store.start()
        }
        const expected = [await computeDigest(store), store.size()]
        await vi.advanceTimersByTimeAsync(999)
        expect(backlog(store)).toBeGreaterThanOrEqual(count)
        for (let left = backlog(store); left > 0; left -= 64) {
          await vi.advanceTimersByTimeAsync(1)
          expect(backlog(store)).toBe(Math.max(0, left - 64))
        }
        expect([await computeDigest(store), store.size()]).toEqual(expected)
        await vi.advanceTimersByTimeAsync(1)
        const idleReads = vi.spyOn(prototype, 'expiries').mockClear()
        await vi.advanceTimersByTimeAsync(5000)
        expect(idleReads).not.toHaveBeenCalled()
        await store.close()
      })
      await fc.assert(property, { ...propertyParameters(2), endOnFailure: true })
    },
  )

  test('does not examine the earlier TTLs of a batch for each write to a full store', async () => {
    const store = await startStore(adapter)
    const checks = vi.spyOn(values, 'isVisible')
    await applyNext(store, [{ kind: 'quota', quotaBytes: 500 }, ...puts('k', 200, () => 5)])
    expect(checks).toHaveBeenCalled()
    expect(checks.mock.calls.length).toBeLessThan(1000)
  })
})

test('collects on the clock of a simulated disk', async () => {
  const fileSystem = new SimulatedDisk()
  const store = new FileStateMachine('/state', { create: true, fileSystem })
  onTestFinished(() => store.close())
  await store.start()
  await expire(store, 10)
  fileSystem.advanceTime(1000)
  await store.flush()
  expect([backlog(store), vi.getTimerCount()]).toEqual([0, 0])
})

test('LMDB flushes collected keys without a batch', async () => {
  const directory = fastDirectory()
  const store = await startStore(lmdbAdapter, {}, directory)
  await expire(store, 4500)
  while (store.expiries.mayHaveExpired()) await store.collectExpired(500)
  store.abort()
  expect(backlog(await startStore(lmdbAdapter, {}, directory))).toBeLessThanOrEqual(4000)
})

test('LMDB scans past keys that it has just collected in a few reads', async () => {
  const store = await startStore(lmdbAdapter)
  await expire(store, 900)
  await store.collectExpired(900)
  const reads = vi.spyOn(LmdbTables.prototype, 'rowsIn')
  expect(store.scan({ limit: 1 }).items).toHaveLength(1)
  expect(reads.mock.calls.length).toBeLessThan(15)
})

test('on a full disk, collection leaves room in the write buffer of LMDB', async () => {
  const failpoints = new FailpointRegistry()
  await using store = new LmdbStateMachine(fastDirectory(), {
    create: true,
    failpoints,
    collectPerApply: 0,
  })
  await store.start()
  const keys = Array.from({ length: 5000 }, (_, at) => Buffer.from(`${at}`))
  await applyNext(
    store,
    keys.map((key) => ({ kind: 'put', key, value: key, ttlMs: 1 })),
    { time: 1 },
  )
  await applyNext(store, [], { time: 10 })
  await store.flush()
  using _full = failpoints.arm('state.lmdb.commit.before', 'return(ENOSPC)')
  await expect(async () => {
    for (let step = 0; step < 10; step++) await store.collectExpired(500)
  }).rejects.toMatchObject({ reason: 'no_space' })
  await applyNext(store, [{ kind: 'delete', key: Buffer.from('a') }], { time: 10 })
})
