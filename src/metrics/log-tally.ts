/** What is counted under one value of the label `log`. */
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
import type { Durations } from './durations.ts'
import { LongestTime } from './longest-time.ts'
import { StoreStates } from './store-states.ts'

/** What can fail, as the label `op` says it. */
export type FailedOperation = 'open' | 'write' | 'read' | 'apply' | 'snapshot' | 'install' | 'checkpoint'

export type Labels = Readonly<Record<string, string>>

export interface Failures {
  readonly op: FailedOperation
  readonly reason: FailureReason
  count: number
  /** By the process's clock, which nobody sets. `undefined`: it was got over. */
  lastAt: number | undefined
}

export interface LogStores {
  readonly log: StoreStates<LogStats>
  readonly state: StoreStates<StateStats>
  readonly replica: StoreStates<ReplicaStats>
  readonly member: StoreStates<MemberStats>
}

/** What is counted for all logs together. */
export interface SharedTally {
  readonly commits: Durations
  /** Those that were applied. */
  readonly proposals: Durations
}

export class LogTally {
  readonly labels: Labels
  readonly #labelsWith = new Map<string, Labels>()
  readonly stores: LogStores = {
    log: new StoreStates(({ isPoisoned }) => isPoisoned),
    state: new StoreStates(({ hasFailed }) => hasFailed),
    replica: new StoreStates(({ hasFailed }) => hasFailed),
    // One that fails is closed.
    member: new StoreStates(() => false),
  }
  /** Failed ones too. */
  readonly longestCommit: LongestTime = new LongestTime()
  readonly #shared: SharedTally
  readonly outcomes: Map<string, number> = new Map(proposalOutcomes.map((outcome) => [outcome, 0]))
  /** By operation and reason. */
  readonly failures: Map<string, Failures> = new Map()
  appendedEntries = 0
  appendedBytes = 0
  snapshots = 0
  discardedTails = 0
  discardedTailBytes = 0

  constructor(label: string, shared: SharedTally) {
    this.labels = { log: label }
    this.#shared = shared
  }

  /** Always the same object for the same values. */
  readonly labelsWith = (name: string, value: string): Labels => {
    const key = `${name} ${value}`
    const known = this.#labelsWith.get(key)
    if (known !== undefined) return known
    const added = { ...this.labels, [name]: value }
    this.#labelsWith.set(key, added)
    return added
  }

  /** Whether it is exported: while anything is open, and from then on if anything has failed, so that no scrape comes too late. */
  get isKnown(): boolean {
    return (
      this.failures.size > 0 ||
      this.discardedTails > 0 ||
      Object.values(this.stores).some(({ isKnown }) => isKnown)
    )
  }

  /** Of the last minutes, those included that still wait. */
  get longestCommitSeconds(): number {
    const waits = this.stores.log.readings.map(({ stats }) => (stats?.longestWaitMs ?? 0) / 1000)
    return Math.max(this.longestCommit.seconds, ...waits)
  }

  wrote({ class: writeClass, durationMs, appendedEntries, appendedBytes }: WriteEvent): void {
    this.appendedEntries += appendedEntries
    this.appendedBytes += appendedBytes
    if (writeClass !== 'commit') return
    this.#shared.commits.observe(durationMs / 1000)
    this.longestCommit.note(durationMs / 1000)
  }

  recovered(tail: DiscardedTail | undefined): void {
    if (tail === undefined) return
    this.discardedTails += 1
    this.discardedTailBytes += tail.bytes
  }

  proposed({ outcome, durationMs }: ProposalEvent): void {
    this.outcomes.set(outcome, (this.outcomes.get(outcome) ?? 0) + 1)
    if (outcome === 'applied') this.#shared.proposals.observe(durationMs / 1000)
  }

  failed(op: FailedOperation, reason: FailureReason): void {
    const key = `${op} ${reason}`
    const failures = this.failures.get(key) ?? { op, reason, count: 0, lastAt: 0 }
    failures.count += 1
    failures.lastAt = performance.now()
    this.failures.set(key, failures)
  }

  /** What could not be done has been done. Not for writes: a scrape must see the one that failed. */
  succeeded(op: 'snapshot' | 'install' | 'checkpoint'): void {
    for (const failures of this.failures.values()) if (failures.op === op) failures.lastAt = undefined
  }
}
