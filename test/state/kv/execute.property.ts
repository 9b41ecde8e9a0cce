/** What `execute` acknowledges is durable, whatever overlaps it, and an error says truly what was stored. */
import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { ClosedError, type FailureEvent, LogLockedError, WriteFailedError } from '../../../src/base/index.ts'
import type { KeyValueStore } from '../../../src/state/kv/index.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { fileAdapter, lmdbAdapter, startStore } from './adapters.ts'
import { bytes, put } from './file-state/fixtures.ts'

const nextTurn = () => new Promise(setImmediate)

describe.each([
  { adapter: fileAdapter, flushSite: 'state.files.write' },
  { adapter: lmdbAdapter, flushSite: 'state.lmdb.commit.write' },
])('$adapter.name', ({ adapter, flushSite }) => {
  async function start() {
    const [directory, failpoints] = [fastDirectory(), new FailpointRegistry()]
    const failures: FailureEvent[] = []
    const observer = { onFailure: (event: FailureEvent) => void failures.push(event) }
    const store = await startStore(adapter, { failpoints, observer }, directory)
    return { store, failpoints, failures, reopen: () => startStore(adapter, {}, directory) }
  }

  test('a key is stored if its call resolves, and is not if the call has had no effect', async () => {
    const faults = {
      'full disk': [flushSite, '1*return(ENOSPC)'],
      'failed flush': [flushSite, '1*return(EIO)'],
      'refused batch': ['state.apply.before', '1*off->1*return(ENOSPC)'],
      'batch in doubt': ['state.apply.after', '1*off->1*return(EIO)'],
    } as const
    const step = fc.oneof(
      { weight: 8, arbitrary: fc.constant('execute' as const) },
      { weight: 4, arbitrary: fc.constantFrom('microtask', 'turn', 'flush', 'checkpoint') },
      { weight: 2, arbitrary: fc.constantFrom(...(Object.keys(faults) as (keyof typeof faults)[])) },
      { weight: 1, arbitrary: fc.constantFrom('stop', 'close', 'abort') },
    )
    const unreached = new Set(['stored', 'absent', 'either'])
    const steps = fc.array(step, { minLength: 4, maxLength: 16, size: 'max' })
    const property = fc.property(steps, async (history) => {
      const { store, failpoints, reopen } = await start()
      const calls: Promise<unknown>[] = []
      const fates = new Map<string, string>()
      const early: string[] = []
      let isAborted = false
      const execute = (key: string) =>
        store.execute([put(key, 'value')]).then(
          ([result]) => {
            fates.set(key, 'stored')
            const isOpen = store.state === 'running' || store.state === 'stopped'
            if (isOpen && store.durableApplied().revision < Number(result?.revision)) early.push(key)
          },
          (error) => {
            const isInDoubt = error instanceof WriteFailedError && error.inDoubt
            if (isInDoubt) expect(['failed', 'closed']).toContain(store.state)
            fates.set(key, isInDoubt || (isAborted && error instanceof ClosedError) ? 'either' : 'absent')
          },
        )
      for (const [at, kind] of history.entries()) {
        if (kind === 'execute') calls.push(execute(`key ${at}`))
        else if (kind === 'microtask') await undefined
        else if (kind === 'turn') await nextTurn()
        else if (kind === 'abort') {
          isAborted = true
          store.abort()
        } else if (kind === 'flush' || kind === 'checkpoint' || kind === 'stop' || kind === 'close')
          calls.push(store[kind]().catch(() => undefined))
        else failpoints.arm(faults[kind][0], faults[kind][1])
      }
      await Promise.all(calls)
      store.abort()
      // If a failed store still has a write in flight, it keeps its lock until that has ended.
      const hasFault = history.some((kind) => kind in faults)
      const ifLocked = (error) =>
        hasFault && error instanceof LogLockedError ? undefined : Promise.reject(error)
      await using reopened = await vi.waitUntil(() => reopen().catch(ifLocked), { timeout: 30_000 })
      expect(early).toEqual([])
      for (const [key, fate] of fates) {
        unreached.delete(fate)
        if (fate !== 'either') expect(reopened.get(bytes(key)) ? 'stored' : 'absent', key).toBe(fate)
      }
    })
    const failedAbort = ['execute', 'turn', 'turn', 'full disk', 'execute', 'abort', 'execute', 'execute']
    await assertReaching(property, propertyParameters(40, [[failedAbort]]), () => [...unreached])
  })

  test('concurrent calls share one flush, and those that arrive during it share the next', async () => {
    const { store, failpoints } = await start()
    const execute = (round: number) =>
      Array.from({ length: 20 }, (_, at) => store.execute([put(`${round} ${at}`, '')]))
    let flushes = 0
    let later: Promise<unknown>[] = []
    failpoints.arm(flushSite, () => {
      if (++flushes === 1) later = execute(2)
    })
    await Promise.all(execute(1))
    await Promise.all(later)
    expect([flushes, store.durableApplied().revision]).toEqual([2, 40])
  })

  test('a failed flush leaves each call in doubt, also one that has only seen the write of another', async () => {
    const { store, failpoints, failures } = await start()
    failpoints.arm(flushSite, '1*return(ENOSPC)')
    const outcomes = await Promise.allSettled([
      store.execute([put('lock', 'ada')]),
      store.execute([{ kind: 'cas', key: bytes('lock'), expected: null, value: bytes('bob') }]),
      store.execute([]),
    ])
    const reason = { inDoubt: true, reason: 'no_space', message: expect.not.stringContaining('no effect') }
    expect(outcomes).toMatchObject(Array(3).fill({ status: 'rejected', reason }))
    expect(() => store.get(bytes('lock'))).toThrow('poisoned')
    await store.close()
    expect(failures).toMatchObject([{ operation: 'state_flush', reason: 'no_space' }])
  })

  test.each<
    [string, (store: KeyValueStore, image: Awaited<ReturnType<KeyValueStore['snapshot']>>) => unknown]
  >([
    ['reset', (store) => store.reset()],
    ['restore', (store, { data, at }) => store.restore(data, at)],
  ])('keeps its place in the order of the calls around a %s', async (_, replace) => {
    const { store, reopen } = await start()
    const image = await (await startStore(fileAdapter)).snapshot()
    await Promise.all([store.execute([put('a', '')]), replace(store, image), store.execute([put('b', '')])])
    store.abort()
    expect((await reopen()).scan({ limit: 9 }).items.map(([key]) => String(key))).toEqual(['b'])
  })

  test.each(['stop', 'close'] as const)('resolves if a %s begins during its flush', async (method) => {
    const { store, failpoints } = await start()
    let ending: Promise<void> | undefined
    failpoints.arm(flushSite, () => {
      ending ??= store[method]()
    })
    expect(await store.execute([put('a', '')])).toMatchObject([{ code: 'OK' }])
    await expect(ending).resolves.toBeUndefined()
  })
})
