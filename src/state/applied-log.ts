/** All that an applier knows about its protocol. Under Paxos, entry `i` has the index `i + 1` and the term 0. */
import { InvalidArgumentError, invalidArgument, type LogId } from '../base/index.ts'
import type { Acceptor, PaxosRecovery } from '../storage/paxos/index.ts'
import {
  type ApplierAccess,
  checkLogId,
  type RaftChange,
  type RaftEntry,
  type RaftRecovery,
  type RaftStorage,
} from '../storage/raft/index.ts'
import type { SnapshotInfo } from '../storage/snapshots/index.ts'
import { checkIsEncoded, decodeSnapshotHeader } from './applier-format.ts'

export interface AppliedLog extends ApplierAccess {
  purgedIndex(): number
  lastIndex(): number
  term(index: number): number
  match(entry: LogId): 'same' | 'conflict' | 'purged' | 'beyond'
  /** Returns the first entries of `[low, high)`. */
  entries(low: number, high: number): readonly RaftEntry[]
  /** Checks the argument of `apply`, and returns the entry up to which to apply. */
  targetOf(committed: unknown): LogId
  /** Throws if the entry at `index` cannot be committed. Otherwise, nothing may replace it from now on. */
  markCommitted(index: number): void
  /** Resolves once a state at `index` may become durable. Returns `undefined` if it may already. */
  whenDurable(index: number): Promise<void> | undefined
  recover(): Promise<{
    readonly recovery: RaftRecovery | PaxosRecovery
    readonly snapshot: SnapshotInfo | undefined
  }>
  /** Called once the applier is open, with the index of the machine. */
  start(applied: number): void
}

export interface LogWatcher {
  /** Called when `entries` have replaced the log from the index `from` on. */
  onSaved(from: number, entries: readonly RaftEntry[]): void
  /** Called when the entries up to `index` have made way for the snapshot of another applier. */
  onInstalled(index: number): void
}

/** The entries that are read, and passed to the machine, at a time. */
const batchBytes = 256 * 1024

/** etcd's raft begins a term with an empty entry of the ordinary kind. */
export function hasCommand(entry: RaftEntry): entry is RaftEntry & { readonly data: Uint8Array } {
  return entry.kind === 'command' && entry.data?.length !== 0
}

export function attachToRaft(storage: RaftStorage, { onSaved, onInstalled }: LogWatcher): AppliedLog {
  const { log, name } = storage
  let committedIndex = 0

  function checkChange({ state, suffix, discardsLog }: RaftChange<Uint8Array>): void {
    // A snapshot that discards the log replaces the entry at its own index.
    const from = discardsLog ? state.boundary.index : suffix?.from
    if (from !== undefined && from <= committedIndex) {
      const message = `Cannot replace entry ${from} of log "${name}": its Applier has been told that entry ${committedIndex} is committed. Apply only committed entries`
      throw new InvalidArgumentError('entries', message)
    }
    for (const entry of suffix?.entries ?? [])
      if (hasCommand(entry)) checkIsEncoded(name, entry.index, entry.data)
  }

  function noteChange({ suffix, discardsLog }: RaftChange<Uint8Array>): void {
    if (discardsLog) onInstalled(Number.POSITIVE_INFINITY)
    if (suffix !== undefined) onSaved(suffix.from, suffix.entries)
  }

  return {
    ...storage.attachApplier({
      checkChange: (change) => checkChange(change as RaftChange<Uint8Array>),
      noteChange: (change) => noteChange(change as RaftChange<Uint8Array>),
      checkSnapshot: (info, head) => void decodeSnapshotHeader(name, info, head),
    }),
    purgedIndex: () => log.purgeBoundary.index,
    lastIndex: () => log.lastIndex,
    term: (index) => log.term(index),
    match: (entry) => log.match(entry).kind,
    entries: (low, high) => log.entries(low, high, { maxBytes: batchBytes }),
    targetOf(committed) {
      checkLogId('committed', committed as LogId)
      const { index, term } = committed as LogId
      return { index, term }
    },
    markCommitted(index) {
      log.assertMayBeCommitted('committed', index)
      committedIndex = Math.max(committedIndex, index)
    },
    whenDurable: (index) => (index > storage.durable.index ? storage.flush() : undefined),
    async recover() {
      const recovery = await storage.recover()
      return { recovery, snapshot: recovery.snapshot }
    },
    start() {},
  }
}

export function attachToAcceptor(acceptor: Acceptor, { onSaved, onInstalled }: LogWatcher): AppliedLog {
  const { name, logStore: log } = acceptor
  const toEntries = (low: number, entries: readonly Uint8Array[]): RaftEntry[] =>
    entries.map((data, offset) => ({ index: low + offset, term: 0, kind: 'command', data }))
  // Empty entries have no size, so their number needs a limit too.
  const entries = (low: number, high: number): RaftEntry[] =>
    toEntries(low, log.read(low - 1, Math.min(high - 1, low + batchBytes / 16), { maxBytes: batchBytes }))
  const access = acceptor.attachApplier({
    checkEntry(index, data) {
      if (data.length > 0) checkIsEncoded(name, index, data)
    },
    checkSnapshot: (info, head) => void decodeSnapshotHeader(name, info, head),
    noteEntries: (from, saved) => onSaved(from + 1, toEntries(from + 1, saved)),
    noteInstallation: onInstalled,
  })
  return {
    ...access,
    purgedIndex: () => log.firstIndex,
    lastIndex: () => log.nextIndex,
    term: () => 0,
    match: ({ index, term }) => (index > log.nextIndex ? 'beyond' : term === 0 ? 'same' : 'conflict'),
    entries,
    targetOf(committed) {
      if (committed === undefined) return { index: acceptor.decided, term: 0 }
      throw invalidArgument('committed', 'no argument, because an Acceptor knows what is decided', committed)
    },
    // An acceptor never replaces a decided entry.
    markCommitted() {},
    async recover() {
      const recovery = await access.recover()
      if (recovery.snapshot === undefined) return { recovery, snapshot: undefined }
      const { upTo, ...info } = recovery.snapshot
      return { recovery, snapshot: { ...info, index: upTo, term: 0 } }
    },
  }
}
