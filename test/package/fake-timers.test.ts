/** People test election timeouts with fake timers, so no write may wait for a clock to advance. */
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import timerPromises from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const realSetImmediate = setImmediate

/** Fakes the timers before the sources are loaded, and for the named imports of Node's modules too. */
async function importUnderFakeTimers() {
  vi.useFakeTimers()
  // Unlike Vitest, Sinon and `node:test` replace this one too.
  vi.spyOn(timerPromises, 'setImmediate').mockReturnValue(new Promise(() => undefined))
  syncBuiltinESMExports()
  vi.resetModules()
  onTestFinished(() => {
    vi.restoreAllMocks()
    vi.useRealTimers()
    syncBuiltinESMExports()
    vi.resetModules()
  })
  return {
    ...(await import('holdfast')),
    ...(await import('holdfast/disk')),
    ...(await import('holdfast/kv')),
    ...(await import('holdfast/lmdb')),
    ...(await import('holdfast/paxos')),
    ...(await import('holdfast/raft')),
  }
}

type Holdfast = Awaited<ReturnType<typeof importUnderFakeTimers>>

const entry = { index: 1, term: 1, kind: 'command', data: Buffer.from('a') } as const
const ballot = { configId: 1, n: 1, priority: 0, pid: 2 }

/** Returns the functions that open each kind of store. */
function storesOn(medium: string, holdfast: Holdfast) {
  const isSimulated = medium === 'a simulated disk'
  const directory = isSimulated ? '/node' : temporaryDirectory()
  const fileSystem = isSimulated ? new holdfast.SimulatedDisk({ delayTicks: 1 }) : holdfast.nodeFileSystem
  const [log, state] = [join(directory, 'log'), join(directory, 'state')]
  return {
    openLog: () =>
      medium === 'LMDB'
        ? holdfast.openLmdbLog(log, { create: true })
        : holdfast.openLog(log, { create: true, fileSystem, segmentBytes: 4096 }),
    openSnapshots: () => holdfast.SnapshotStore.open(join(directory, 'snapshots'), { fileSystem }),
    openState: () =>
      medium === 'LMDB'
        ? new holdfast.LmdbStateMachine(state, { create: true })
        : new holdfast.FileStateMachine(state, { create: true, fileSystem }),
  }
}

describe.each(['a real disk', 'a simulated disk', 'LMDB'])('under fake timers, on %s', (medium) => {
  test('log.write completes, across segments and trims', async () => {
    const log = storesOn(medium, await importUnderFakeTimers()).openLog()
    for (let count = 0; count < 10; count++)
      await log.write([{ kind: 'append', entries: [Buffer.alloc(3000)] }])
    await log.write([{ kind: 'trim', upTo: 9 }])
    expect(log.durableIndex).toBe(10)
    log.close()
  })

  test('RaftStorage.save and a snapshot complete', async () => {
    const holdfast = await importUnderFakeTimers()
    const { openLog, openSnapshots } = storesOn(medium, holdfast)
    const storage = new holdfast.RaftStorage({ log: openLog(), snapshots: openSnapshots() })
    await storage.save({ hardState: { currentTerm: 1, votedFor: 2 }, entries: [entry] })
    await storage.compact({ index: 1, term: 1 }, Buffer.alloc(100_000))
    await storage.recover()
    expect(storage.durable).toEqual({ index: 1, term: 1 })
    storage.close()
  })

  test('PaxosStorage.batch completes', async () => {
    const holdfast = await importUnderFakeTimers()
    const storage = new holdfast.PaxosStorage({ log: storesOn(medium, holdfast).openLog() })
    await storage.batch(() => storage.setPromise(ballot))
    expect(storage.getPromise()).toEqual(ballot)
    storage.close()
  })

  test('a key-value store flushes, and restores its snapshot', async () => {
    const store = storesOn(medium, await importUnderFakeTimers()).openState()
    // The limit that docs/appendix/limits.md states: lmdb-js starts a transaction from the global `setImmediate`.
    if (medium === 'LMDB') vi.spyOn(globalThis, 'setImmediate').mockImplementation(realSetImmediate)
    const key = Buffer.from('key')
    await store.start()
    await store.execute([{ kind: 'put', key, value: key }])
    await store.flush()
    const image = await store.snapshot()
    const chunks: Buffer[] = []
    for await (const chunk of image.data) chunks.push(Buffer.from(chunk))
    image.release()
    await store.restore(chunks, image.at)
    expect(store.get(key)).toBeDefined()
    await store.close()
  })
})
