/** The counters for one value of the `log` label. */
import type { FailureReason } from '../base/index.ts'
import {
  type DiscardedTail,
  type LogStats,
  type MemberStats,
  type ProposalEvent,
  proposalOutcomes,
  type ReplicaStats,
  type StateStats,
  type WriteEvent,
} from '../base/index.ts'
import type { DurationHistogram } from './duration-histogram.ts'
import { RecentMaximum } from './recent-maximum.ts'
import { StoreTracker } from './store-tracker.ts'

/** The values of the `op` label. */
export type FailedOperation =
  | 'open'
  | 'write'
  | 'read'
  | 'apply'
  | 'snapshot'
  | 'install'
  | 'checkpoint'
  | 'replica_checkpoint'

export type Labels = Readonly<Record<string, string>>

export interface FailureCounter {
  readonly op: FailedOperation
  readonly reason: FailureReason
  count: number
  /** The monotonic time of the last failure, or `undefined` if a later success cleared it. */
  lastAtMs: number | undefined
}

export interface LogStores {
  readonly log: StoreTracker<LogStats>
  readonly state: StoreTracker<StateStats>
  readonly replica: StoreTracker<ReplicaStats>
  readonly member: StoreTracker<MemberStats>
}

/** The histograms that all logs share. */
export interface SharedHistograms {
  readonly commits: DurationHistogram
  /** Latencies of applied proposals only. */
  readonly proposals: DurationHistogram
}

export class LogCounters {
  readonly labels: Labels
  readonly #labelsWith = new Map<string, Labels>()
  readonly stores: LogStores = {
    log: new StoreTracker(({ isPoisoned }) => isPoisoned),
    state: new StoreTracker(({ hasFailed }) => hasFailed),
    replica: new StoreTracker(({ hasFailed }) => hasFailed),
    // A member closes when it fails, so an open member is always healthy.
    member: new StoreTracker(() => false),
  }
  /** The longest recent commit, including failed commits. */
  readonly longestCommit: RecentMaximum = new RecentMaximum()
  readonly #shared: SharedHistograms
  readonly outcomes: Map<string, number> = new Map(proposalOutcomes.map((outcome) => [outcome, 0]))
  /** Failure counters keyed by operation and reason. */
  readonly failures: Map<string, FailureCounter> = new Map()
  appendedEntries = 0
  appendedBytes = 0
  snapshots = 0
  installs = 0
  appliedCommands = 0
  applySeconds = 0
  discardedTails = 0
  discardedTailBytes = 0

  constructor(label: string, shared: SharedHistograms) {
    this.labels = { log: label }
    this.#shared = shared
  }

  /**
   * Returns `labels` plus one more label. Memoized, because prom-client caches formatting by object identity.
   */
  readonly labelsWith = (name: string, value: string): Labels => {
    const key = `${name} ${value}`
    const cached = this.#labelsWith.get(key)
    if (cached !== undefined) return cached
    const added = { ...this.labels, [name]: value }
    this.#labelsWith.set(key, added)
    return added
  }

  /**
   * Whether the log's series are exported. After a failure or a discarded torn write, this stays true when
   * the stores are closed, so that a later scrape still sees the event.
   */
  get isExported(): boolean {
    return (
      this.failures.size > 0 ||
      this.discardedTails > 0 ||
      Object.values(this.stores).some(({ isExported }) => isExported)
    )
  }

  /** The longest commit of the last 5 to 10 minutes, including pending commits. */
  get longestCommitSeconds(): number {
    const waits = this.stores.log.readings.map(({ stats }) => (stats?.longestWaitMs ?? 0) / 1000)
    return Math.max(this.longestCommit.seconds, ...waits)
  }

  recordWrite({ class: writeClass, durationMs, appendedEntries, appendedBytes }: WriteEvent): void {
    this.appendedEntries += appendedEntries
    this.appendedBytes += appendedBytes
    if (writeClass !== 'commit') return
    this.#shared.commits.observe(durationMs / 1000)
    this.longestCommit.observe(durationMs / 1000)
  }

  recordRecovery(tail: DiscardedTail | undefined): void {
    if (tail === undefined) return
    this.discardedTails += 1
    this.discardedTailBytes += tail.bytes
  }

  recordProposal({ outcome, durationMs }: ProposalEvent): void {
    this.outcomes.set(outcome, (this.outcomes.get(outcome) ?? 0) + 1)
    if (outcome === 'applied') this.#shared.proposals.observe(durationMs / 1000)
  }

  recordFailure(op: FailedOperation, reason: FailureReason): void {
    const key = `${op} ${reason}`
    const failures = this.failures.get(key) ?? { op, reason, count: 0, lastAtMs: 0 }
    failures.count += 1
    failures.lastAtMs = performance.now()
    this.failures.set(key, failures)
  }

  /**
   * Clears the last failure time of `op`. Writes are excluded, because the next write would hide the failure
   * before a scrape saw it.
   */
  recordSuccess(op: 'snapshot' | 'install' | 'checkpoint' | 'replica_checkpoint'): void {
    for (const failures of this.failures.values()) if (failures.op === op) failures.lastAtMs = undefined
  }
}
