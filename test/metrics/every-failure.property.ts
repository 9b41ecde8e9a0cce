/** Uses each kind of store under each kind of failure. A call that fails must show in the scrape, under its store. */

import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { Registry } from 'prom-client'
import { expect, test } from 'vitest'
import { builtInSites, FailpointRegistry } from '../../failpoints/index.ts'
import {
  HoldfastError,
  type LogStore,
  openLog,
  openSharedLog,
  SharedJournal,
  type StoreObserver,
} from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../src/api/lmdb.ts'
import { createMetrics } from '../../src/api/metrics.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { RaftStorage, SnapshotStore } from '../../src/api/raft.ts'
import { Path } from '../../src/base/files/index.ts'
import { openFiles } from '../support/open-files.ts'
import { assertReaching, propertyParameters } from '../support/property-parameters.ts'
import { fastDirectory } from '../support/temporary-directory.ts'
import { scrape } from './scrape.ts'

interface Options {
  readonly create: boolean
  readonly observer: StoreObserver
  readonly failpoints: FailpointRegistry
}

/** An open store. Its last call closes it. */
type Calls = readonly (() => unknown)[]

const data = Buffer.from('data')

function logCalls(log: LogStore): Calls {
  return [
    () => log.write([{ kind: 'append', entries: [data] }]),
    () => log.writeSync([{ kind: 'setMeta', key: 'large', value: new Uint8Array(5000) }]),
    () => log.defer([{ kind: 'setCompactedIndex', index: 0 }]),
    () => [log.get(0), log.getMeta('large')],
    () => log.flush(),
    () => log.close(),
  ]
}

/** The log has no options of its own, and its last call also closes `container`. */
function callsIn(container: SharedJournal | LmdbEnvironment, open: () => LogStore): Calls {
  try {
    const log = open()
    const close = () => {
      using _container = container
      log.close()
    }
    return [...logCalls(log).slice(0, -1), close]
  } catch (error) {
    container.close()
    throw error
  }
}

function snapshotCalls(snapshots: SnapshotStore): Calls {
  return [
    () => snapshots.write({ index: 0, term: 0 }, data),
    async () => {
      for (const { id } of snapshots.list()) await buffer(snapshots.open(id))
    },
  ]
}

async function stateCalls(store: FileStateMachine | LmdbStateMachine): Promise<Calls> {
  await store.start()
  return [
    () => store.execute([{ kind: 'put', key: data, value: data }]),
    () => store.get(data),
    () => store.flush(),
    () => store.checkpoint(),
    () => store.snapshot().then(({ data, at, release }) => store.restore(data, at).finally(release)),
    () => store.reset(),
    () => store.close(),
  ]
}

const stores: Record<string, (directory: string, options: Options) => Calls | Promise<Calls>> = {
  journal: (directory, options) => logCalls(openLog(directory, options)),
  'LMDB log': (directory, options) => logCalls(openLmdbLog(directory, options)),
  'LMDB environment'(directory, options) {
    const environment = LmdbEnvironment.open(directory, options)
    let databases = 0
    return [
      () => openLmdbLogIn(environment, 'group', { create: true }).close(),
      () => removeLmdbLog(environment, 'group'),
      () => environment.openDatabase(`database-${databases++}`, { create: true }),
      () => environment.transact(() => undefined),
      () => environment.close(),
    ]
  },
  'log in an LMDB environment'(directory, options) {
    const environment = LmdbEnvironment.open(directory, options)
    return callsIn(environment, () => openLmdbLogIn(environment, 'group', { create: true }))
  },
  'log in a shared journal'(directory, options) {
    const journal = SharedJournal.open(directory, { ...options, segmentBytes: 65_536 })
    return callsIn(journal, () => openSharedLog(journal, 'group', { create: true }))
  },
  Raft(directory, options) {
    const storage = RaftStorage.open(directory, options)
    return [
      () => storage.recover(),
      () => storage.save({ hardState: { currentTerm: 1, votedFor: 1 } }),
      () => storage.save({ entries: [{ index: storage.log.lastIndex + 1, term: 1, kind: 'command', data }] }),
      () => storage.log.entries(1, storage.log.lastIndex + 1),
      ...snapshotCalls(storage.snapshots),
      () => storage.close(),
    ]
  },
  Paxos(directory, options) {
    const storage = PaxosStorage.open(directory, options)
    return [
      () => storage.batch(() => storage.appendEntry('entry')),
      () => storage.setDecidedIdx(storage.nextIndex),
      () => [storage.getSuffix(0), storage.getPromise()],
      () => storage.close(),
    ]
  },
  snapshots(directory, { observer, failpoints }) {
    const snapshots = SnapshotStore.open(directory, { observer, failpoints })
    return [...snapshotCalls(snapshots), () => snapshots.close()]
  },
  'file state': (directory, options) => stateCalls(new FileStateMachine(directory, options)),
  'LMDB state': (directory, options) => stateCalls(new LmdbStateMachine(directory, options)),
}

function filesIn(directory: string): string[] {
  if (!existsSync(directory)) return []
  const entries = readdirSync(directory, { recursive: true, withFileTypes: true })
  return entries.filter((entry) => entry.isFile()).map(({ parentPath, name }) => join(parentPath, name))
}

/** Each affects a closed store, and may return a function that ends the fault. */
const faults = {
  none: () => undefined,
  locked(directory: string) {
    mkdirSync(directory, { recursive: true })
    const file = new Path(join(directory, 'holdfast.lock')).open('create')
    file.tryLock('exclusive')
    return () => file.closeSync()
  },
  // Background I/O can hold a file of a closed store for a moment, and Windows keeps its name meanwhile.
  async unmounted(directory: string): Promise<undefined> {
    await rm(directory, { recursive: true, force: true, maxRetries: 10 })
  },
  overwritten(directory: string): undefined {
    for (const file of filesIn(directory)) writeFileSync(file, Buffer.alloc(8192, 'x'))
  },
} satisfies Record<string, (directory: string) => (() => void) | undefined | Promise<undefined>>

const step = fc.record({
  call: fc.nat(),
  /** The failpoint that fails is the one with this position among those that the call hits. */
  failure: fc.option(fc.tuple(fc.nat(3), fc.constantFrom('EIO', 'ENOSPC', 'EROFS', undefined)), { freq: 2 }),
  fault: fc.constantFrom(...(Object.keys(faults) as (keyof typeof faults)[]), 'none', 'none', 'none'),
  // Windows cannot remove the files of an open store.
  removesFiles: fc.nat(15).map((draw) => draw === 15 && process.platform !== 'win32'),
})

test.each(Object.entries(stores))('%s: each failed call changes the scrape', async (kind, open) => {
  const unreached = new Set(
    kind === 'snapshots' ? ['io'] : ['io', 'no_space', 'locked', 'corrupt', 'missing'],
  )
  const history = fc.noBias(fc.array(step, { maxLength: 25, size: 'max' }))
  const property = fc.property(history, async (steps) => {
    const directory = join(fastDirectory(), 'store')
    const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
    const observer = createMetrics({ registry })
    const total = async (name: string): Promise<number> => {
      const series = [...(await scrape(registry))].filter(([key]) =>
        key.startsWith(`${name}{log="${directory}`),
      )
      return series.reduce((sum, [, value]) => sum + value, 0)
    }
    /** Like `increase()` in Prometheus, it ignores a series that the earlier scrape lacks. */
    const increaseSince = async (earlier: ReadonlyMap<string, number>, { reason }: HoldfastError) => {
      const series = `failures_total{reason="${reason}"}`
      const value = (await scrape(registry)).get(series) ?? 0
      return value - (earlier.get(series) ?? value)
    }
    /** Returns whether the call succeeded. */
    const attempt = async (call: () => unknown): Promise<boolean> => {
      const [before, scraped] = [await total('log_failures_total'), await scrape(registry)]
      try {
        await call()
        return true
      } catch (error) {
        if (!(error instanceof HoldfastError)) throw error
        unreached.delete(error.reason)
        if (error.reason === 'invalid') return false
        // A store that has failed earlier refuses calls, and is exported as failed for as long.
        if (error.code === 'HOLDFAST_POISONED' || error.code === 'HOLDFAST_CLOSED')
          expect(await total('failed'), error.message).toBeGreaterThan(0)
        else {
          expect(await total('log_failures_total'), error.message).toBeGreaterThan(before)
          expect(await increaseSince(scraped, error), error.message).toBeGreaterThan(0)
        }
        return false
      }
    }
    let calls: Calls | undefined
    let create = true
    for (const { call, failure, fault, removesFiles } of steps) {
      let hits = 0
      for (const { name } of failure ? builtInSites : [])
        failpoints.arm(name, () => (hits++ === failure?.[0] ? { value: failure[1] } : undefined))
      if (calls === undefined) {
        const endFault = await faults[fault](directory)
        const isOpen = await attempt(async () => {
          calls = await open(directory, { create, observer, failpoints })
        })
        endFault?.()
        if (!isOpen && fault !== 'locked') await faults.unmounted(directory)
        create = !isOpen
      } else {
        if (removesFiles) for (const file of filesIn(directory)) rmSync(file)
        const { [call % calls.length]: chosen = () => undefined }: Calls = calls
        if (chosen === calls.at(-1)) calls = undefined
        await attempt(chosen)
      }
      failpoints.disarmAll()
    }
    await attempt(() => calls?.at(-1)?.())
    // A leaked file would keep Windows from opening or deleting the store again.
    if (process.platform === 'linux')
      await expect.poll(() => openFiles().filter((path) => path.startsWith(directory))).toEqual([])
  })
  await assertReaching(property, propertyParameters(10), () => [...unreached])
})

test.each([FileStateMachine, LmdbStateMachine])(
  '%o exports its free space, also after a failed open',
  async (Store) => {
    const [registry, directory] = [new Registry(), fastDirectory()]
    const observer = createMetrics({ registry })
    const freeBytes = async () => (await scrape(registry)).get(`filesystem_avail_bytes{log="${directory}"}`)
    await expect(new Store(directory, { observer }).start()).rejects.toThrow()
    expect(await freeBytes()).toBeGreaterThan(0)
    await using store = new Store(directory, { observer, create: true })
    await store.start()
    expect(await freeBytes()).toBeGreaterThan(0)
  },
)

test('an LMDB environment exports its free space', async () => {
  const registry = new Registry()
  using environment = LmdbEnvironment.open(fastDirectory(), {
    create: true,
    observer: createMetrics({ registry }),
  })
  expect(
    (await scrape(registry)).get(`filesystem_avail_bytes{log="${environment.directory}"}`),
  ).toBeGreaterThan(0)
})

test.each(Object.entries(stores))('%s: the errors of two stores name their directories', async (_, open) => {
  const failpoints = new FailpointRegistry()
  for (const directory of [fastDirectory(), fastDirectory()]) {
    const calls = await open(directory, { create: true, observer: {}, failpoints })
    for (const { name } of builtInSites) failpoints.arm(name, 'return(EROFS)')
    const results = await Promise.allSettled(calls.slice(0, 2).map(async (call) => await call()))
    expect(results.find(({ status }) => status === 'rejected')).toMatchObject({
      reason: { message: expect.stringContaining(directory) },
    })
    failpoints.disarmAll()
    await calls.at(-1)?.()
  }
})
