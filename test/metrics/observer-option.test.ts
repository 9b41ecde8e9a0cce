/** An observer hears the failures of its store and of what is opened in that store, or is refused. */
import { runInNewContext } from 'node:vm'
import { Registry } from 'prom-client'
import { expect, test, vi } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import {
  type LogStore,
  MemoryLog,
  openLog,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
  type StoredLogOptions,
  type StoreObserver,
} from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { LmdbEnvironment, openLmdbLog, openLmdbLogIn, removeLmdbLog } from '../../src/api/lmdb.ts'
import { createMetrics } from '../../src/api/metrics.ts'
import { PaxosStorage } from '../../src/api/paxos.ts'
import { MemorySnapshotStore, RaftStorage, SnapshotStore } from '../../src/api/raft.ts'
import { fastDirectory } from '../support/temporary-directory.ts'

const create = true

test.each<[string, (observer: StoreObserver) => { close(): unknown }]>([
  ['openLog', (observer) => openLog(fastDirectory(), { create, observer })],
  ['openLmdbLog', (observer) => openLmdbLog(fastDirectory(), { create, observer })],
  ['MemoryLog', (observer) => new MemoryLog({ observer })],
  ['SharedJournal', (observer) => SharedJournal.open(fastDirectory(), { create, observer })],
  ['LmdbEnvironment', (observer) => LmdbEnvironment.open(fastDirectory(), { create, observer })],
  ['RaftStorage', (observer) => RaftStorage.open(fastDirectory(), { create, observer })],
  ['PaxosStorage', (observer) => PaxosStorage.open(fastDirectory(), { create, observer })],
  ['SnapshotStore', (observer) => SnapshotStore.open(fastDirectory(), { observer })],
  ['FileStateMachine', (observer) => new FileStateMachine(fastDirectory(), { observer })],
  ['LmdbStateMachine', (observer) => new LmdbStateMachine(fastDirectory(), { observer })],
])('%s refuses an observer that would hear nothing', async (_, open) => {
  const registry = new Registry()
  const metrics = createMetrics({ registry })
  const mistakes = [
    registry,
    [],
    [metrics],
    Promise.resolve(metrics),
    createMetrics,
    { metrics },
    { onError: vi.fn() },
    { onOpen: vi.fn(), onFailure: metrics },
  ]
  for (const mistake of mistakes) expect(() => open(mistake as never)).toThrow('Invalid observer')
  await open(metrics).close()
})

test('an observer may have any of the methods, inherit them, or be empty', () => {
  class Counter {
    count = 0
    onFailure(): void {
      this.count += 1
    }
  }
  const empty = [{}, { onFailure: undefined }, Object.create(null), runInNewContext('({})')]
  for (const observer of [new Counter(), { onRemove: vi.fn(), events: [] }, ...empty])
    expect(() => new MemorySnapshotStore({ observer }).close()).not.toThrow()
})

function createInstruments() {
  const failpoints = new FailpointRegistry()
  return { failpoints, observer: { onFailure: vi.fn() } }
}

/** Fails one commit of `log` through `failpoints`, and returns how many failures `observer` has heard. */
function failCommit(log: LogStore, { failpoints, observer }: ReturnType<typeof createInstruments>): number {
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  expect(() => log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])).toThrow()
  log.close()
  return observer.onFailure.mock.calls.length
}

test.each(['shared journal', 'LMDB environment'])(
  'a log inherits the observer and the failpoints of its %s, unless it has others',
  (kind) => {
    const [outer, own] = [createInstruments(), createInstruments()]
    const Container = kind === 'shared journal' ? SharedJournal : LmdbEnvironment
    using container = Container.open(fastDirectory(), { create, ...outer })
    const open = (options: StoredLogOptions = {}) =>
      container instanceof SharedJournal
        ? openSharedLog(container, 'a', { create, ...options })
        : openLmdbLogIn(container, 'a', { create, ...options })
    expect([failCommit(open(), outer), failCommit(open(own), own)]).toEqual([1, 1])
    outer.failpoints.arm('log.commit.before', '1*return(ENOSPC)')
    expect(() =>
      container instanceof SharedJournal ? removeSharedLog(container, 'a') : removeLmdbLog(container, 'a'),
    ).toThrow()
    expect(outer.observer.onFailure.mock.calls).toMatchObject([[{}], [{ operation: 'remove' }]])
  },
)

test('a MemoryLog keeps its observer and failpoints after a crash, unless it is given others', () => {
  const [first, second] = [createInstruments(), createInstruments()]
  expect(failCommit(new MemoryLog(first).crash(), first)).toBe(1)
  expect(failCommit(new MemoryLog(first).crash(second), second)).toBe(1)
})
