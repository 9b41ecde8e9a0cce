/** For each built-in site, the stores and calls that reach it. */
import { buffer } from 'node:stream/consumers'
import type { FailpointRegistry } from '../../failpoints/index.ts'
import { type LogStore, openLog, openSharedLog, SharedJournal } from '../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { FileStateMachine, type KeyValueStore, LmdbStateMachine } from '../../src/state/kv/index.ts'
import { openLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { SnapshotStore } from '../../src/storage/snapshots/index.ts'
import { applyNext } from '../support/apply-next.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** A kind of store in a new directory. */
export interface Fixture<S> {
  open(): S | Promise<S>
  /** Makes a call that only a usable store accepts. */
  probe(store: S): unknown
  close(store: S): unknown
  crash(store: S): unknown
}

interface Steps<S> {
  prepare?(store: S): unknown
  /** Reaches the site. Absent if opening the store does. */
  act?(store: S): unknown
  /** Absent if `act` changes nothing. */
  hasChange?(store: S): boolean | Promise<boolean>
}

export interface Scenario<S = unknown> extends Steps<S> {
  readonly site: string
  readonly kind: string
  create(failpoints: FailpointRegistry): Fixture<S>
}

export function scenariosOf<S>(
  kind: string,
  create: Scenario<S>['create'],
  steps: Readonly<Record<string, Steps<S>>>,
): Scenario[] {
  return Object.entries(steps).flatMap(([sites, each]) =>
    sites.split(' ').map((site) => ({ site, kind, create, ...each })),
  )
}

const bytes = Buffer.from('a')
const large = Buffer.alloc(3000, 1)
const onDisk = (failpoints: FailpointRegistry) =>
  ({ failpoints, fileSystem: new SimulatedDisk(), create: true, segmentBytes: 4096 }) as const
const closing = {
  close: (store: { close(): unknown }) => store.close(),
  crash: (store: { abort(): void }) => store.abort(),
}

const logCalls = { ...closing, probe: (log: LogStore) => log.nextIndex }
const append = (entry = bytes) => [{ kind: 'append', entries: [entry] }] as const
const defer = (log: LogStore) => log.defer([{ kind: 'setCompactedIndex', index: 1 }])
const isCompacted = (log: LogStore) => log.compactedIndex === 1
const hasEntry = (log: LogStore) => log.nextIndex === 1
const anyLog: Record<string, Steps<LogStore>> = {
  'log.open': {},
  'log.commit.before log.commit.inside log.commit.after': {
    act: (log) => log.writeSync(append()),
    hasChange: hasEntry,
  },
  'log.defer': { act: defer, hasChange: isCompacted },
  'log.flush': { prepare: defer, act: (log) => log.flushSync(), hasChange: isCompacted },
  'log.close': { prepare: defer, act: (log) => log.close(), hasChange: isCompacted },
  'log.read': { prepare: (log) => log.writeSync(append()), act: (log) => log.get(0) },
}
function journalLog(failpoints: FailpointRegistry): Fixture<LogStore> {
  const options = onDisk(failpoints)
  return { ...logCalls, open: () => openLog('/log', options) }
}
function lmdbLog(failpoints: FailpointRegistry): Fixture<LogStore> {
  const directory = temporaryDirectory()
  return { ...logCalls, open: () => openLmdbLog(directory, { failpoints, create: true }) }
}
interface SharedLogs {
  readonly journal: SharedJournal
  readonly busy: LogStore
  readonly quiet: LogStore
}
function sharedLogs(failpoints: FailpointRegistry): Fixture<SharedLogs> {
  const options = { ...onDisk(failpoints), segmentBytes: 16_384 }
  return {
    open() {
      const journal = SharedJournal.open('/log', options)
      const open = (name: string) => openSharedLog(journal, name, { create: true })
      return { journal, busy: open('busy'), quiet: open('quiet') }
    },
    probe: ({ quiet }) => quiet.nextIndex,
    close: ({ journal }) => journal.close(),
    crash: ({ journal }) => journal.abort(),
  }
}
const logs = [
  ...scenariosOf('shared journal', sharedLogs, {
    'log.commit.before log.commit.inside log.commit.after log.journal.write log.journal.flush': {
      act: ({ busy }) => busy.write(append()),
      hasChange: ({ busy }) => hasEntry(busy),
    },
    'log.shared.rewrite': {
      prepare({ busy, quiet }) {
        for (let count = 0; count < 30; count++) {
          busy.writeSync(append(large))
          quiet.writeSync(append())
        }
      },
      act: ({ busy }) => busy.writeSync([{ kind: 'trim', upTo: 30 }, ...append(large)]),
      hasChange: ({ busy }) => busy.firstIndex === 30,
    },
  }),
  ...scenariosOf('LMDB log', lmdbLog, anyLog),
  ...scenariosOf('journal log', journalLog, {
    ...anyLog,
    'log.journal.write log.journal.flush': { act: (log) => log.write(append()), hasChange: hasEntry },
    'log.segment.next': {
      prepare: (log) => log.writeSync(append(large)),
      act: (log) => log.writeSync(append(large)),
      hasChange: (log) => log.nextIndex === 2,
    },
    'log.segment.remove': {
      prepare: (log) => [1, 2, 3].map(() => log.writeSync(append(large))),
      act: (log) => log.writeSync([{ kind: 'trim', upTo: 2 }]),
      hasChange: (log) => log.firstIndex === 2,
    },
  }),
]

const entry = (index: number, term = 1) => ({ index, term, kind: 'command', data: bytes }) as const
const hardState = { currentTerm: 2, votedFor: 1 }
const fillRaft = (raft: RaftStorage) => raft.saveSync({ hardState, entries: [entry(1), entry(2)] })
const raftSteps = (act: (raft: RaftStorage) => unknown, hasChange: (raft: RaftStorage) => boolean) => ({
  prepare: fillRaft,
  act,
  hasChange,
})
async function writeSnapshot(store: SnapshotStore, index = 1): Promise<void> {
  await store.write({ index, term: 1 }, bytes)
}
const rafts = scenariosOf<RaftStorage>(
  'Raft storage',
  (failpoints) => {
    const options = onDisk(failpoints)
    return { ...closing, open: () => RaftStorage.open('/node', options), probe: ({ log }) => log.lastIndex }
  },
  {
    'raft.append': raftSteps(
      ({ log }) => log.appendSync([entry(3)]),
      ({ log }) => log.lastIndex === 3,
    ),
    'raft.replace_suffix': raftSteps(
      ({ log }) => log.replaceSuffixSync(2, [entry(2, 2)]),
      ({ log }) => log.term(2) === 2,
    ),
    'raft.truncate': raftSteps(
      ({ log }) => log.truncateSync(2),
      ({ log }) => log.lastIndex === 1,
    ),
    'raft.purge raft.deferred_write': {
      prepare: (raft) => Promise.resolve(fillRaft(raft)).then(() => writeSnapshot(raft.snapshots)),
      act: ({ log }) => log.purge({ index: 1, term: 1 }),
      hasChange: ({ log }) => log.purgeBoundary.index === 1,
    },
    'raft.install_snapshot': {
      prepare: (raft) => Promise.resolve(fillRaft(raft)).then(() => writeSnapshot(raft.snapshots, 5)),
      act: (raft) => raft.saveSync({ snapshot: { index: 5, term: 1 } }),
      hasChange: ({ log }) => log.lastIndex === 5,
    },
    'raft.save_hard_state': raftSteps(
      (raft) => raft.saveSync({ hardState: { currentTerm: 3, votedFor: 1 } }),
      (raft) => raft.hardState?.currentTerm === 3,
    ),
    'raft.save log.journal.write log.journal.flush': raftSteps(
      (raft) => raft.save({ entries: [entry(3)] }),
      ({ log }) => log.lastIndex === 3,
    ),
    'raft.read': { prepare: fillRaft, act: ({ log }) => log.entry(1) },
  },
)

type Paxos = PaxosStorage<Uint8Array, Uint8Array>
const ballot = (n: number) => ({ configId: 1, n, priority: 0, pid: 1 })
function fillPaxos(paxos: Paxos): void {
  paxos.setPromise(ballot(1))
  paxos.appendEntries([bytes, bytes])
  paxos.setDecidedIdx(1)
  paxos.flushSync()
}
const paxosSteps = (act: (paxos: Paxos) => unknown, hasChange: (paxos: Paxos) => boolean) => ({
  prepare: fillPaxos,
  act,
  hasChange,
})
const hasThird = (paxos: Paxos) => paxos.logStore.nextIndex === 3
const paxoses = scenariosOf<Paxos>(
  'Paxos storage',
  (failpoints) => {
    const options = onDisk(failpoints)
    return {
      open: () => PaxosStorage.open('/node', options),
      probe: (paxos) => paxos.getLogLen(),
      close: (paxos) => paxos.close(),
      crash: (paxos) => paxos.abort(),
    }
  },
  {
    'paxos.append_entry': paxosSteps((paxos) => paxos.appendEntry(bytes), hasThird),
    'paxos.append_entries': paxosSteps((paxos) => paxos.appendEntries([bytes]), hasThird),
    'paxos.append_on_prefix': paxosSteps((paxos) => paxos.appendOnPrefix(1, [bytes, bytes]), hasThird),
    'paxos.write_atomically': paxosSteps(
      (paxos) => paxos.writeAtomically([{ kind: 'appendEntry', entry: bytes }]),
      hasThird,
    ),
    'log.journal.write log.journal.flush': paxosSteps(
      (paxos) => paxos.batch(() => paxos.appendEntry(bytes)),
      hasThird,
    ),
    'paxos.set_promise': paxosSteps(
      (paxos) => paxos.setPromise(ballot(2)),
      (paxos) => paxos.getPromise()?.n === 2,
    ),
    'paxos.set_accepted_round': paxosSteps(
      (paxos) => paxos.setAcceptedRound(ballot(1)),
      (paxos) => paxos.getAcceptedRound()?.n === 1,
    ),
    'paxos.set_stopsign': paxosSteps(
      (paxos) => paxos.setStopsign({ nextConfig: { configurationId: 2, nodes: [1, 2] } }),
      (paxos) => paxos.getStopsign() !== undefined,
    ),
    'paxos.set_decided_idx paxos.deferred_write': paxosSteps(
      (paxos) => paxos.setDecidedIdx(2),
      (paxos) => paxos.getDecidedIdx() === 2,
    ),
    'paxos.set_compacted_idx': paxosSteps(
      (paxos) => paxos.setCompactedIdx(1),
      (paxos) => paxos.getCompactedIdx() === 1,
    ),
    'paxos.trim': paxosSteps(
      (paxos) => {
        paxos.setSnapshot(bytes)
        paxos.setCompactedIdx(1)
        paxos.trim(1)
      },
      (paxos) => paxos.logStore.firstIndex === 1,
    ),
    'paxos.set_snapshot': paxosSteps(
      (paxos) => paxos.setSnapshot(bytes),
      (paxos) => paxos.getSnapshot() !== undefined,
    ),
    'paxos.read': { prepare: fillPaxos, act: (paxos) => paxos.getPromise() },
  },
)

const newestId = (store: SnapshotStore) => store.list()[0]?.id ?? ''
const snapshots = scenariosOf<SnapshotStore>(
  'snapshot store',
  (failpoints) => {
    const options = { failpoints, fileSystem: new SimulatedDisk() }
    const close = (store: SnapshotStore) => store.close()
    return { open: () => SnapshotStore.open('/snapshots', options), probe: newestId, close, crash: close }
  },
  {
    'snapshot.create snapshot.write snapshot.finish.before_sync snapshot.finish.before_publish snapshot.finish.after_publish':
      { act: writeSnapshot, hasChange: (store) => store.list().length === 1 },
    'snapshot.open snapshot.read': {
      prepare: writeSnapshot,
      act: async (store) => buffer(await store.open(newestId(store))),
    },
    'snapshot.remove': {
      prepare: writeSnapshot,
      act: (store) => store.remove(newestId(store)),
      hasChange: (store) => store.list().length === 0,
    },
  },
)

const put = (store: KeyValueStore, value = bytes) => applyNext(store, [{ kind: 'put', key: bytes, value }])
const hasKey = (store: KeyValueStore) => store.get(bytes) !== undefined
const putAndFlush = { act: (store: KeyValueStore) => put(store).then(() => store.flush()), hasChange: hasKey }
const reset = {
  prepare: put,
  act: (store: KeyValueStore) => store.reset(),
  hasChange: (store: KeyValueStore) => !hasKey(store),
}
const readSnapshot = async (store: KeyValueStore) => {
  const { data, at, release } = await store.snapshot()
  try {
    const chunks: Buffer[] = []
    for await (const chunk of data) chunks.push(Buffer.from(chunk))
    return { chunks, at }
  } finally {
    release?.()
  }
}
const restore: Steps<KeyValueStore> = {
  async act(store) {
    await using source = new FileStateMachine('/source', { fileSystem: new SimulatedDisk(), create: true })
    await source.start()
    await put(source)
    const { chunks, at } = await readSnapshot(source)
    await store.restore(chunks, at)
  },
  hasChange: hasKey,
}
const anyState: Record<string, Steps<KeyValueStore>> = {
  'state.open': {},
  'state.apply.before state.apply.after': putAndFlush,
  'state.collect state.snapshot.begin': {
    act: (store) => store.collectExpired(1).then(() => readSnapshot(store)),
  },
  'state.install.build state.install.publish': restore,
  'state.reset.publish': reset,
}
const stateFixture = (create: () => KeyValueStore): Fixture<KeyValueStore> => ({
  ...closing,
  async open() {
    const store = create()
    await store.start()
    return store
  },
  probe: hasKey,
})
const states = [
  ...scenariosOf<KeyValueStore>(
    'file state',
    (failpoints) => {
      const options = onDisk(failpoints)
      return stateFixture(() => new FileStateMachine('/state', options))
    },
    {
      ...anyState,
      'state.files.write state.files.flush': putAndFlush,
      'state.files.segment.next': {
        prepare: (store) => put(store, large),
        act: (store) => put(store, large),
        hasChange: (store) => store.applied().index === 2,
      },
      'state.files.segment.remove': {
        ...reset,
        prepare: (store) => put(store, large).then(() => put(store, large)),
      },
      'state.files.checkpoint.write state.files.checkpoint.written': restore,
    },
  ),
  ...scenariosOf<KeyValueStore>(
    'LMDB state',
    (failpoints) => {
      const directory = temporaryDirectory()
      return stateFixture(() => new LmdbStateMachine(directory, { failpoints, create: true }))
    },
    {
      ...anyState,
      'state.lmdb.commit.before state.lmdb.commit.write state.lmdb.commit.flush': putAndFlush,
      'state.lmdb.build.rows state.lmdb.publish.before_rename state.lmdb.publish.after_rename state.lmdb.publish.after_sync':
        restore,
      'state.lmdb.remove_generation': reset,
    },
  ),
]

export const scenarios: readonly Scenario[] = [...logs, ...rafts, ...paxoses, ...snapshots, ...states]
