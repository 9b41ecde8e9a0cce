/** Describes each store API with sample calls, so that generic rules can exercise all of its methods. */
import { bytesCodec, type LogStore, type StoreObserver } from 'holdfast'
import type { FailpointRegistry } from 'holdfast/failpoints'
import type { KeyValueStore } from 'holdfast/kv'
import { type Ballot, PaxosStorage, type StopSign } from 'holdfast/paxos'
import { MemorySnapshotStore, type RaftEntry, RaftStorage } from 'holdfast/raft'
import type { Awaitable } from '../../../src/core/subject.ts'

export interface FixtureOptions {
  readonly failpoints: FailpointRegistry
  readonly observer: StoreObserver
}

export type MethodCall = readonly [method: string, ...args: unknown[]]

/** Opens or creates a backing store. */
export type OpenBackingStore = (directory: string, options: FixtureOptions) => LogStore | KeyValueStore

export interface StoreApi {
  /** Builds the objects that expose the API on top of a backing store. Closing the first closes them all. */
  make(store: never, options: FixtureOptions): Awaitable<readonly object[]>
  /** Calls that populate a new store so that each of `writes` has an effect. */
  readonly setup: readonly MethodCall[]
  readonly writes: readonly MethodCall[]
  /** A write that succeeds whether or not the first of `writes` took effect. Default: that write itself. */
  readonly repeatableWrite?: MethodCall
  readonly reads: readonly MethodCall[]
  /** Names of the write methods whose durability is deferred. */
  readonly deferred: readonly string[]
  /** Calls that have no effect after `setup`. */
  readonly noOps?: readonly MethodCall[]
  /**
   * Operation names used by errors and observers, keyed by method. Default: the method name in snake case.
   */
  readonly operations?: Readonly<Record<string, string>>
  /** Log metadata keys, each mapped to the method that reads it. */
  readonly records?: Readonly<Record<string, string>>
  /** A failpoint that makes opening fail. */
  readonly openFailpoint: string
  /** A failpoint that leaves a write in doubt. */
  readonly inDoubtFailpoint: string
}

const value = Uint8Array.of(1, 2, 3)
const [append, replace] = [
  { kind: 'append', entries: [value] },
  { kind: 'replaceSuffix', from: 2, entries: [value, value] },
]
const deferrable = [
  { kind: 'trim', upTo: 1 },
  { kind: 'setCompactedIndex', index: 1 },
  { kind: 'setMeta', key: 'a', value },
  { kind: 'deleteMeta', key: 'b' },
]

const log: StoreApi = {
  make: (store: LogStore) => [store],
  setup: [
    [
      'writeSync',
      [
        { kind: 'append', entries: [value, value, value] },
        { kind: 'setMeta', key: 'b', value },
      ],
    ],
  ],
  writes: [
    ['writeSync', [append, replace, ...deferrable]],
    ['write', [replace, append, ...deferrable]],
    ['defer', deferrable],
  ],
  reads: [
    ['get', 1],
    ['read', 1, 2],
    ['entries', 0, 3],
    ['getMeta', 'a'],
  ],
  deferred: ['defer'],
  operations: { writeSync: 'write' },
  noOps: [['writeSync', []], ['defer', []], ['flushSync']],
  openFailpoint: 'log.open',
  inDoubtFailpoint: 'log.commit.inside',
}

const ballot: Ballot = { configId: 1, n: 2, priority: 3, pid: 4 }
const stopSign: StopSign = {
  nextConfig: {
    configurationId: 1,
    nodes: [1, 2],
    flexibleQuorum: { readQuorumSize: 1, writeQuorumSize: 2 },
  },
  metadata: value,
}

const paxos: StoreApi = {
  make: (store: LogStore) => [
    new PaxosStorage({ log: store }, { entryCodec: bytesCodec, snapshotCodec: bytesCodec }),
  ],
  setup: [
    ['setPromise', ballot],
    [
      'writeAtomically',
      [
        { kind: 'appendEntries', entries: [value, value, value] },
        { kind: 'setDecidedIdx', index: 2 },
        { kind: 'setSnapshot', snapshot: value },
        { kind: 'setCompactedIdx', index: 1 },
      ],
    ],
  ],
  writes: [
    ['appendEntry', value],
    ['appendEntries', [value, value]],
    ['appendOnPrefix', 2, [value]],
    ['setPromise', ballot],
    ['setAcceptedRound', ballot],
    ['setStopsign', stopSign],
    ['setDecidedIdx', 3],
    ['setCompactedIdx', 2],
    ['trim', 1],
    ['setSnapshot', value],
    [
      'writeAtomically',
      [
        { kind: 'appendEntry', entry: value },
        { kind: 'setDecidedIdx', index: 3 },
      ],
    ],
  ],
  reads: [
    ['getEntries', 1, 2],
    ['getSuffix', 0],
    ...['getPromise', 'getAcceptedRound', 'getDecidedIdx', 'getSnapshot', 'getStopsign'].map(
      (name): MethodCall => [name],
    ),
  ],
  deferred: ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot'],
  noOps: [['writeAtomically', []], ['appendEntries', []], ['appendOnPrefix', 3, []], ['flushSync']],
  records: {
    'holdfast.paxos.promise': 'getPromise',
    'holdfast.paxos.accepted_round': 'getAcceptedRound',
    'holdfast.paxos.decided_idx': 'getDecidedIdx',
    'holdfast.paxos.stopsign': 'getStopsign',
  },
  openFailpoint: 'log.open',
  inDoubtFailpoint: 'log.commit.inside',
}

const entry = (index: number, term: number): RaftEntry => ({ index, term, kind: 'command', data: value })
const hardState = { currentTerm: 4, votedFor: 'a', commit: 0 }

const raft: StoreApi = {
  make(store: LogStore) {
    const storage = new RaftStorage({ log: store, snapshots: new MemorySnapshotStore() })
    storage.attachStateMachine({ durableApplied: () => ({ index: 9, term: 2 }) })
    return [storage, storage.log, { readHardState: () => storage.hardState }]
  },
  setup: [
    [
      'saveSync',
      {
        hardState: { currentTerm: 3, votedFor: undefined },
        entries: [entry(1, 1), entry(2, 1), entry(3, 2)],
      },
    ],
  ],
  writes: [
    ['appendSync', [entry(3, 3), entry(4, 3)]],
    ['replaceSuffixSync', 3, [entry(3, 3)]],
    ['saveSync', { hardState, entries: [entry(4, 4)] }],
    ['saveSync', { hardState: { ...hardState, currentTerm: 5 } }],
    ['truncateSync', 3],
    ['purge', { index: 2, term: 1 }],
    ['saveSync', { snapshot: { index: 9, term: 2 } }],
  ],
  reads: [['term', 1], ['entry', 1], ['entries', 1, 3], ['readHardState']],
  deferred: ['purge'],
  noOps: [
    ['appendSync', []],
    ['appendSync', [entry(1, 1), entry(2, 1)]],
    ['truncateSync', 9],
    ['purge', { index: 0, term: 0 }],
    ['flushSync'],
  ],
  operations: {
    saveSync: 'save',
    appendSync: 'append',
    replaceSuffixSync: 'replace_suffix',
    truncateSync: 'truncate',
  },
  records: { 'holdfast.raft.vote': 'readHardState', 'holdfast.raft.commit': 'readHardState' },
  openFailpoint: 'log.open',
  inDoubtFailpoint: 'log.commit.inside',
}

const commands = [
  { kind: 'delete', key: value },
  { kind: 'put', key: value, value },
  { kind: 'cas', key: value, expected: null, value },
]
const position = (index: number) => ({ index, term: 1, time: 1, revision: index })
const stateMachine: StoreApi = {
  async make(machine: KeyValueStore) {
    await machine.start()
    return [machine]
  },
  setup: [['applyBatch', [{ ...position(1), command: { kind: 'put', key: value, value } }], position(1)]],
  writes: [['applyBatch', commands.map((command, at) => ({ ...position(2 + at), command })), position(4)]],
  reads: [['get', value], ['applied']],
  repeatableWrite: ['execute', commands],
  deferred: [],
  openFailpoint: 'state.open',
  inDoubtFailpoint: 'state.apply.after',
}

export const storeApis = { log, paxos, raft, 'state-machine': stateMachine }
