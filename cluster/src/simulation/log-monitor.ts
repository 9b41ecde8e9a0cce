/** Observes the log of one run of a member, and checks that copying and trimming lose no entry. */

import { compareBytes } from 'holdfast/internal'
import type { ProtocolStore } from '../context/driver.ts'
import { PaxosStore } from '../paxos/store.ts'
import { RaftStore } from '../raft/store.ts'
import { type ReplicaEntry, raftLog } from '../replica/index.ts'
import type { MonitoredHost } from './world.ts'

export class LogMonitor {
  readonly #host: MonitoredHost
  readonly #store: ProtocolStore
  #checkedIndex = 0
  #purgedIndex: number
  /** The end of a Raft log when its membership changes were last counted. */
  #lastIndex = 0
  /** The undecided entries of a Paxos log at the last check, and the round in which it had accepted them. */
  #accepted: { readonly round: string; readonly entries: readonly ReplicaEntry[] } | undefined

  constructor(host: MonitoredHost, store: ProtocolStore) {
    this.#host = host
    this.#store = store
    this.#purgedIndex = store.replicaLog.purgeBoundary.index
  }

  check(): void {
    this.#host.lastIndex = this.#store.replicaLog.lastIndex
    this.#checkCommitted()
    this.#checkTrim()
    if (this.#store instanceof PaxosStore) this.#checkAccepted(this.#store)
    if (this.#store instanceof RaftStore) this.#checkChanges(this.#store)
  }

  /** All members must commit the same bytes at each index, even if a state machine would not notice. */
  #checkCommitted(): void {
    const { id, world } = this.#host
    const { committedIndex, durableIndex } = this.#store.replicaLog
    for (const { index, data } of this.#read(this.#checkedIndex, Math.min(committedIndex, durableIndex))) {
      const first = world.decided.get(index) ?? data
      if (compareBytes(first, data) !== 0)
        world.history.fail(`the members diverged: member ${id} has committed another entry at index ${index}`)
      world.decided.set(index, first)
      this.#checkedIndex = index
    }
  }

  /** A peer can obtain a trimmed entry only as part of a snapshot, so the member must be able to supply one. */
  #checkTrim(): void {
    const { id, world, status } = this.#host
    const { replicaLog, snapshots } = this.#store
    const { index } = replicaLog.purgeBoundary
    const previous = this.#purgedIndex
    if (index === previous) return
    this.#purgedIndex = index
    const isOnDisk = this.#host.process?.machine?.disk !== undefined
    const covered = Math.max(isOnDisk ? (status?.applied ?? 0) : 0, snapshots.list()[0]?.index ?? 0)
    if (index > covered)
      world.history.fail(`member ${id} trimmed to index ${index}, but can supply only ${covered}`)
    const hasPassed = ({ process, lastIndex }: MonitoredHost): boolean =>
      process === undefined && previous <= lastIndex && lastIndex < index
    if ([...world.hosts.values()].some(hasPassed)) world.report.trimsPastDeadMember += 1
  }

  /**
   * Only the leader of a later round may replace an entry that turns out to be decided, because the member may
   * be part of the quorum that decided it.
   */
  #checkAccepted({ storage, replicaLog }: PaxosStore): void {
    const { id, world } = this.#host
    const round = JSON.stringify(storage.getAcceptedRound())
    const previous = this.#accepted
    this.#accepted = { round, entries: this.#read(replicaLog.committedIndex, replicaLog.lastIndex) }
    if (previous === undefined || previous.round !== round) return
    for (const { index, data } of previous.entries) {
      const decided = world.decided.get(index)
      if (decided === undefined || compareBytes(decided, data) !== 0) return
      if (index > replicaLog.lastIndex)
        world.history.fail(`member ${id} dropped entry ${index}, which it had accepted and which is decided`)
    }
  }

  /** After a restart, a member must be at most one change behind its log, or two leaders could be elected. */
  #checkChanges({ storage, replicaLog }: RaftStore): void {
    const { id, world } = this.#host
    const { committedIndex, lastIndex } = replicaLog
    if (lastIndex === this.#lastIndex || lastIndex - committedIndex < 2) return
    this.#lastIndex = lastIndex
    const changes = storage.log
      .entries(committedIndex + 1, lastIndex + 1)
      .filter(({ kind }) => kind === 'config')
    if (changes.length > 1)
      world.history.fail(
        `member ${id} stored a membership change before it had saved that the previous one is committed`,
      )
  }

  /** Returns the retained entries in `(after, through]`, from the store and not from the engine's memory. */
  #read(after: number, through: number): readonly ReplicaEntry[] {
    const store = this.#store
    const log = store instanceof RaftStore ? raftLog(store.storage) : store.replicaLog
    const from = Math.max(after, log.purgeBoundary.index) + 1
    return from > through ? [] : log.entries(from, through + 1, Number.MAX_SAFE_INTEGER)
  }
}
