/** The replica's view of a consensus log, with adapters for Raft and Paxos storage. */

import type { LogStore } from 'holdfast'
import { assertMayBeCommitted, describeTermlessLog } from 'holdfast/internal'
import type { PaxosStorage } from 'holdfast/paxos'
import type { LogId, LogTermView, RaftStorage } from 'holdfast/raft'

/** A log entry. `data` came from `Replica.admit`, or is empty for an entry that the engine created. */
export interface ReplicaEntry extends LogId {
  readonly data: Uint8Array
}

/** Interface for the log under a replica. Indexes start at 1. The engine appends; the replica only reads. */
export interface ReplicaLog extends LogTermView {
  /**
   * Storage for the `holdfast.replica.*` metadata keys. Its writes must be ordered with those of the log. The
   * replica inherits its observer and failpoints.
   */
  readonly metadata: Pick<LogStore, 'getMeta' | 'defer' | 'observer' | 'failpoints'>
  /** Index of the last entry that would survive a power failure. */
  readonly durableIndex: number
  /** The saved commit index, which may lag the engine's. */
  readonly committedIndex: number
  /** Returns a non-empty prefix of the entries in `[from, to)`, of about `maxBytes` at most. */
  entries(from: number, to: number, maxBytes: number): readonly ReplicaEntry[]
  /** Throws if the log knows that an entry through `index` differs from the leader's. */
  checkCommitted?(index: number): void
  /** Raises the saved commit index to `committedIndex`, and makes it and all earlier writes durable. */
  flush(committedIndex: number): Promise<void>
  /** Makes the log start after a received snapshot. Durable after the next flush. */
  install(id: LogId): void
  /**
   * Removes the entries through `id`, which a control record or a snapshot covers. Absent if only the engine
   * may trim the log.
   */
  purge?(id: LogId, coveredBy: 'control record' | 'snapshot'): void
}

/** Adapts Raft storage. The data of `noop` entries is ignored. */
export function raftLog(storage: RaftStorage): ReplicaLog {
  const { log } = storage
  return {
    name: storage.name,
    metadata: storage.logStore,
    get purgeBoundary() {
      return log.purgeBoundary
    },
    get lastIndex() {
      return log.lastIndex
    },
    get durableIndex() {
      return storage.durable.index
    },
    get committedIndex() {
      return Math.max(storage.hardState?.commit ?? 0, log.purgeBoundary.index)
    },
    term: (index) => log.term(index),
    entries: (from, to, maxBytes) =>
      log
        .entries(from, to, { maxBytes })
        .map((entry) => (entry.kind === 'noop' ? { ...entry, data: new Uint8Array() } : entry)),
    contains: (id) => log.match(id).kind === 'same',
    checkCommitted: (index) => assertMayBeCommitted(log, index),
    async flush(commit) {
      const saved = storage.hardState
      await storage.save({ hardState: saved && { ...saved, commit } })
    },
    install: (id) => storage.saveSync({ snapshot: id }),
    purge(id, coveredBy) {
      // The storage knows its snapshots, but not the replica's control record.
      if (coveredBy === 'control record') storage.attachStateMachine({ durableApplied: () => id })
      log.purge(id)
    },
  }
}

/**
 * Adapts Paxos storage. Paxos index 0 is replica index 1, so pass the decided index to `Replica.committed`.
 *
 * The replica never trims this log, because OmniPaxos synchronizes a lagging node from its peers' entries.
 * The leader must trim to the minimum of all nodes' `Replica.coveredIndex`. For an on-disk machine, that index
 * can be beyond every snapshot, so open the storage with `allowUncoveredTrims`.
 */
export function paxosLog(storage: PaxosStorage<Uint8Array>): ReplicaLog {
  const { logStore: log } = storage
  const view = () => describeTermlessLog(log, storage.getDecidedIdx())
  return {
    name: log.name,
    metadata: log,
    get purgeBoundary() {
      return { index: log.firstIndex, term: 0 }
    },
    get lastIndex() {
      return log.nextIndex
    },
    get durableIndex() {
      return log.durableIndex
    },
    get committedIndex() {
      return view().committedIndex
    },
    term: () => 0,
    entries(from, to, maxBytes) {
      const entries: ReplicaEntry[] = []
      for (let index = from, bytes = 0; index < to && bytes < maxBytes; index++) {
        const [data] = storage.getEntries(index - 1, index)
        if (data === undefined) break
        bytes += data.length
        entries.push({ index, term: 0, data })
      }
      return entries
    },
    contains: (id) => view().contains(id),
    async flush(index) {
      if (index > storage.getDecidedIdx()) storage.setDecidedIdx(index)
      await log.flush()
    },
    install: ({ index }) =>
      storage.writeAtomically([
        { kind: 'setDecidedIdx', index: Math.max(index, storage.getDecidedIdx()) },
        { kind: 'trim', upTo: index },
        { kind: 'setCompactedIdx', index: Math.max(index, storage.getCompactedIdx()) },
      ]),
  }
}
