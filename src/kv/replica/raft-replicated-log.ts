/** Raft storage as the log of a replica. */
import { InvalidArgumentError } from '../../base/index.ts'
import type { EntryKind, RaftEntry, RaftStorage } from '../../raft/index.ts'
import type { ApplyEntry } from '../core/check-batch.ts'
import type { Command } from '../core/command.ts'
import { noteCluster, readCluster } from './cluster-note.ts'
import type { ReplicatedLog } from './replicated-log.ts'

/**
 * The log of `raft`. The data of a `command` are what the state machine's codec decodes, those of a `config` are the membership,
 * those of a `noop` mean nothing. Give the state machine `raft.snapshots` as its `snapshots`.
 */
export function raftReplicatedLog(raft: RaftStorage): ReplicatedLog {
  const { log, hardState } = raft
  const { name } = log
  return {
    name,
    get purgeBoundary() {
      return log.purgeBoundary
    },
    get lastIndex() {
      return log.lastIndex
    },
    get durableIndex() {
      return raft.durable.index
    },
    get committedIndex() {
      return Math.max(hardState.load()?.commit ?? 0, log.purgeBoundary.index)
    },
    get clusterId() {
      return readCluster(raft.logStore)
    },
    attach(state) {
      raft.attachStateMachine(state)
    },
    flushed: () => raft.save({}),
    commit(index) {
      const saved = hardState.load()
      if (saved === undefined) return
      const { currentTerm, votedFor } = saved
      hardState.save({ currentTerm, votedFor, commit: index })
    },
    term: (index) => log.term(index),
    entries: (from, through, { entries, bytes }) =>
      log.entries(from, Math.min(through + 1, from + entries), { maxBytes: bytes }).map(toApply),
    purge: (upTo) => log.purge(upTo),
    /** Else the log would reach a term in which this node may have voted for somebody it has forgotten. */
    checkInstall({ index, term }) {
      const { currentTerm = 0 } = hardState.load() ?? {}
      if (term <= currentTerm) return
      throw new InvalidArgumentError(
        'manifest',
        `Cannot install a snapshot of term ${term} at index ${index} on log "${name}": the saved term is ${currentTerm}; ` +
          'save the hard state with the leader’s term first',
      )
    },
    install: (id) => log.installSnapshot(id),
    bind: (clusterId) => noteCluster(raft.logStore, clusterId),
    close: () => raft.close(),
    abandon: () => raft.simulateCrash(),
  }
}

function toApply({ index, term, kind, data }: RaftEntry): ApplyEntry {
  return { index, term, command: commandOf(kind, data) }
}

function commandOf(kind: EntryKind, data: Uint8Array): Command | Uint8Array {
  switch (kind) {
    case 'noop':
      return { kind: 'noop' }
    case 'config':
      return { kind: 'config', membership: data }
    case 'command':
      return data
    default:
      return kind satisfies never
  }
}
