/** The series of the groups in a shared journal or an LMDB environment. */
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { MemoryLog, openSharedLog, removeSharedLog, SharedJournal } from '../../src/api/holdfast.ts'
import { FileStateMachine } from '../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLogIn, removeLmdbLog } from '../../src/api/lmdb.ts'
import { createMetrics } from '../../src/api/metrics.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage, type SnapshotStore } from '../../src/api/raft.ts'
import { fastDirectory } from '../support/temporary-directory.ts'
import { failuresIn, seriesWith, valueIn } from './scrape.ts'

const create = { create: true }
const append = [{ kind: 'append', entries: [Buffer.from('a')] }] as const
const publish = (snapshots: SnapshotStore) => snapshots.write({ index: 0, term: 0 }, Buffer.from('state'))

describe.each(Object.entries({ SharedJournal, LmdbEnvironment }))('%s', (_, Container) => {
  function setUp() {
    const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
    const observer = createMetrics({ registry })
    const container = Container.open(join(fastDirectory(), 'node#1'), { ...create, observer, failpoints })
    onTestFinished(() => container.close())
    const isJournal = container instanceof SharedJournal
    const open = (name: string, options = create) =>
      isJournal ? openSharedLog(container, name, options) : openLmdbLogIn(container, name, options)
    const remove = (name: string) =>
      isJournal ? removeSharedLog(container, name) : removeLmdbLog(container, name)
    return { registry, failpoints, observer, container, open, remove }
  }

  test.each(['Raft', 'Paxos'])(
    'a %s group stays out, at whichever step its work is ended',
    async (protocol) => {
      const { registry, open, remove } = setUp()
      for (let turns = 0, isDone = false; !isDone; turns++) {
        const deps = { log: open('moved'), snapshots: new MemorySnapshotStore() }
        const storage = protocol === 'Raft' ? new RaftStorage(deps) : new PaxosStorage(deps)
        const { snapshots } = storage
        for (let count = 0; count < 3; count++) await publish(snapshots)
        const work = Promise.allSettled([snapshots.retain(1), publish(snapshots), snapshots.latestUsable()])
        const later = async () => {
          for (let turn = 0; turn < turns; turn++) await setImmediate()
        }
        isDone = (await Promise.race([work, later()])) !== undefined
        storage[turns % 2 === 0 ? 'close' : 'abort']()
        remove('moved')
        await work
        expect([await seriesWith(registry, '#moved'), await failuresIn(registry)]).toEqual([[], []])
      }
    },
  )

  test('a late open or removal of a removed log is counted, but not under that log', async () => {
    const { registry, failpoints, open, remove } = setUp()
    open('moved').close()
    remove('moved')
    const reopen = () => open('moved', { create: false })
    expect(reopen).toThrow('moved')
    expect(() => remove('moved')).toThrow('moved')
    expect(await failuresIn(registry)).toEqual(['1 open missing', '1 remove missing'])
    using log = open('other')
    failpoints.arm('log.commit.after', '1*return(EIO)')
    expect(() => log.writeSync(append)).toThrow()
    expect(reopen).toThrow('poisoned')
    expect(await seriesWith(registry, '#moved')).toEqual([])
  })

  test('exports its size and free space once, whichever logs it has', async () => {
    const { registry, failpoints, observer, container, open } = setUp()
    const [free, size] = ['filesystem_avail_bytes', 'size_bytes'].map(
      (name) => `${name}{log="${container.directory}"}`,
    )
    const exported = async () =>
      (await seriesWith(registry, '_bytes{')).filter((name) => !name.startsWith('state_')).sort()
    expect(await exported()).toEqual([free, size])
    const [first, second] = [open('first'), open('second')]
    const machine = new FileStateMachine(fastDirectory(), { ...create, name: first.name, observer })
    await machine.start()
    expect(await exported()).toEqual([free, size])
    expect(await valueIn(registry, `${size}`)).toBe(first.stats().sizeBytes)

    // A full disk poisons nothing, but its free space matters most while the node waits to reopen the store.
    failpoints.arm('log.commit.before', '1*return(ENOSPC)')
    expect(() => second.writeSync(append)).toThrow()
    for (const store of [machine, first, second, container]) await store.close()
    expect(await exported()).toEqual([free])
  })
})

test('logs whose names merely contain a # keep their own size', async () => {
  const registry = new Registry()
  const observer = createMetrics({ registry })
  for (const name of ['shard', 'shard#1', 'shard#2']) new MemoryLog({ name, observer })
  expect(await seriesWith(registry, 'size_bytes')).toHaveLength(3)
})

test('a group and its key-value store share a label, keep their own health, and are removed together', async () => {
  const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
  const observer = createMetrics({ registry })
  using journal = SharedJournal.open(fastDirectory(), { ...create, observer, failpoints })
  const storage = RaftStorage.openShared(journal, 'orders', create)
  const machine = new FileStateMachine(storage)
  const values = (...names: string[]) =>
    Promise.all(names.map((name) => valueIn(registry, `${name}{log="${storage.name}"}`)))
  await machine.disk.open({ storeId: storage.logStore.id })
  await machine.applyBatch([], { index: 1, term: 1, time: 0, revision: 0 })
  expect(await values('state_applied_index', 'next_index')).toEqual([1, 0])

  // Closing one of the two leaves the series of the other.
  await machine.close()
  expect(await values('state_applied_index', 'next_index')).toEqual([undefined, 0])
  failpoints.arm('state.open', '1*return(EIO)')
  await expect(new FileStateMachine(storage).start()).rejects.toThrow('EIO')
  const hasFailed = (store: string) => valueIn(registry, `failed{log="${storage.name}",store="${store}"}`)
  expect([await hasFailed('state'), await hasFailed('log')]).toEqual([1, 0])

  storage.close()
  removeSharedLog(journal, 'orders')
  expect(await seriesWith(registry, '#orders')).toEqual([])
})
