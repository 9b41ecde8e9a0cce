/** Holdfast's storages as programs call them: for rules that hold for every call of every kind. */
import { bytesCodec, type LogStore, type StoreObserver } from 'holdfast'
import type { FailpointRegistry } from 'holdfast/failpoints'
import type { StateMachine } from 'holdfast/kv'
import { type Ballot, PaxosStorage, type StopSign } from 'holdfast/paxos'
import { MemorySnapshotStore, type RaftEntry, RaftStorage } from 'holdfast/raft'
import type { Awaitable } from '../core/subject.ts'

export interface PortOptions {
  readonly failpoints: FailpointRegistry
  readonly observer: StoreObserver
}

/** A method and what it is given. */
export type Call = readonly [method: string, ...given: unknown[]]

/** Opens a store, and creates it where nothing is. */
export type OpenPort = (directory: string, options: PortOptions) => LogStore | StateMachine

export interface Port {
  /** What stands on the store, and has the methods. Closing the first closes all. */
  make(store: never, options: PortOptions): Awaitable<readonly object[]>
  /** Makes new storage such that each of `writes` changes something. */
  readonly fill: readonly Call[]
  readonly writes: readonly Call[]
  readonly reads: readonly Call[]
  /** Those of `writes` that a crash may take. */
  readonly deferred: readonly string[]
  /** Calls that change nothing after `fill`. */
  readonly idle?: readonly Call[]
  /** What errors and observers call a method, where that is not its name in small letters. */
  readonly operations?: Readonly<Record<string, string>>
  /** What the storage keeps beside its log, and the method that reads it. */
  readonly records?: Readonly<Record<string, string>>
  /** Where it fails to open. */
  readonly openAt: string
  /** Where a write fails so that nobody knows what became of it. */
  readonly doubtAt: string
}

const value = Uint8Array.of(1, 2, 3)
const [append, replace] = [
  { kind: 'append', entries: [value] },
  { kind: 'replaceSuffix', from: 2, entries: [value, value] },
]
const deferrable = [
  { kind: 'trim', upTo: 1 },
  { kind: 'compact', index: 1 },
  { kind: 'setMeta', key: 'a', value },
  { kind: 'deleteMeta', key: 'b' },
]

const log: Port = {
  make: (store: LogStore) => [store],
  fill: [
    [
      'commit',
      [
        { kind: 'append', entries: [value, value, value] },
        { kind: 'setMeta', key: 'b', value },
      ],
    ],
  ],
  writes: [
    ['commit', [append, replace, ...deferrable]],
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
  idle: [['commit', []], ['defer', []], ['flush']],
  openAt: 'log.open',
  doubtAt: 'log.commit.inside',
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

const paxos: Port = {
  make: (store: LogStore, options) => [
    new PaxosStorage(store, { entryCodec: bytesCodec, snapshotCodec: bytesCodec, ...options }),
  ],
  fill: [
    ['setPromise', ballot],
    ['appendEntries', [value, value, value]],
  ],
  writes: [
    ['appendEntry', value],
    ['appendEntries', [value, value]],
    ['appendOnPrefix', 1, [value]],
    ['setPromise', ballot],
    ['setAcceptedRound', ballot],
    ['setStopsign', stopSign],
    ['setDecidedIdx', 3],
    ['setCompactedIdx', 1],
    ['trim', 1],
    ['setSnapshot', value],
    [
      'writeAtomically',
      [
        { kind: 'appendEntry', entry: value },
        { kind: 'setDecidedIdx', index: 1 },
      ],
    ],
  ],
  reads: [
    ['getEntries', 1, 2],
    ['getSuffix', 0],
    ...['getPromise', 'getAcceptedRound', 'getDecidedIdx', 'getSnapshot', 'getStopsign'].map(
      (name): Call => [name],
    ),
  ],
  deferred: ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot'],
  idle: [['writeAtomically', []], ['appendEntries', []], ['appendOnPrefix', 9, []], ['flush']],
  records: {
    'paxos.promise': 'getPromise',
    'paxos.accepted_round': 'getAcceptedRound',
    'paxos.decided_idx': 'getDecidedIdx',
    'paxos.stopsign': 'getStopsign',
  },
  openAt: 'log.open',
  doubtAt: 'log.commit.inside',
}

const entry = (index: number, term: number): RaftEntry => ({ index, term, kind: 'command', data: value })
const hardState = { currentTerm: 4, votedFor: 'a', commit: 0 }

const raft: Port = {
  make(store: LogStore, options) {
    const storage = new RaftStorage({ log: store, snapshots: new MemorySnapshotStore() }, options)
    storage.state = { durableApplied: () => ({ index: 9, term: 2 }) }
    return [storage.log, storage.hardState, storage]
  },
  fill: [['saveWith', { currentTerm: 3, votedFor: undefined }, [entry(1, 1), entry(2, 1), entry(3, 2)]]],
  writes: [
    ['append', [entry(3, 3), entry(4, 3)]],
    ['replaceSuffix', 3, [entry(3, 3)]],
    ['saveWith', hardState, [entry(4, 4)]],
    ['save', { ...hardState, currentTerm: 5 }],
    ['truncate', 3],
    ['purge', { index: 2, term: 1 }],
    ['installSnapshot', { index: 9, term: 2 }],
  ],
  reads: [['term', 1], ['entry', 1], ['entries', 1, 3], ['load']],
  deferred: ['purge'],
  idle: [
    ['append', []],
    ['append', [entry(1, 1), entry(2, 1)]],
    ['truncate', 9],
    ['purge', { index: 0, term: 0 }],
    ['flush'],
  ],
  operations: { save: 'save_hard_state', saveWith: 'save' },
  records: { 'raft.vote': 'load', 'raft.commit': 'load' },
  openAt: 'log.open',
  doubtAt: 'log.commit.inside',
}

const commands = [
  { kind: 'delete', key: value },
  { kind: 'put', key: value, value },
  { kind: 'cas', key: value, expected: null, value },
  { kind: 'config', membership: value },
]
const stateMachine: Port = {
  async make(machine: StateMachine) {
    await machine.start()
    return [machine]
  },
  fill: [['applyBatch', [{ index: 1, term: 1, time: 1, command: { kind: 'put', key: value, value } }]]],
  writes: [['applyBatch', commands.map((command, at) => ({ index: 2 + at, term: 1, time: 1, command }))]],
  reads: [
    ['get', value],
    ['waitApplied', 0],
  ],
  deferred: [],
  openAt: 'state.open',
  doubtAt: 'state.apply.after',
}

export const ports = { log, paxos, raft, 'state-machine': stateMachine }
