/**
 * What is known about one value of the `log` label. Events update plain numbers here, and a scrape copies
 * them to prom-client, whose counters would hash the labels on every write.
 */
import {
  type CloseEvent,
  type FailureEvent,
  type FailureReason,
  type LogStats,
  type MemberStats,
  type OpenEvent,
  type OperationEvent,
  proposalOutcomes,
  type ReplicaStats,
  type StateStats,
} from '../base/index.ts'
import { StoreTracker } from './store-tracker.ts'

/** The length of one period. An observation is retained for one to two periods. */
const periodMs = 5 * 60_000

/** Tracks the longest duration observed in the last 5 to 10 minutes. */
class RecentMaximum {
  #period = 0
  /** The maximums of the current and previous periods. */
  #longest: [current: number, previous: number] = [0, 0]

  observe(seconds: number): void {
    const [current, previous] = this.#recent()
    this.#longest = [Math.max(current, seconds), previous]
  }

  get seconds(): number {
    return Math.max(...this.#recent())
  }

  #recent(): [number, number] {
    const period = Math.floor(performance.now() / periodMs)
    if (period !== this.#period) this.#longest = [0, period === this.#period + 1 ? this.#longest[0] : 0]
    this.#period = period
    return this.#longest
  }
}

export interface FailureCounter {
  readonly op: string
  readonly reason: FailureReason
  readonly count: number
  /** The monotonic time of the last failure, or `undefined` if a later success cleared it. */
  lastAtMs: number | undefined
}

export interface LogStores {
  readonly log: StoreTracker<LogStats>
  readonly environment: StoreTracker<Pick<LogStats, 'isPoisoned' | 'filesystemAvailBytes'>>
  readonly state: StoreTracker<StateStats>
  readonly replica: StoreTracker<ReplicaStats>
  readonly member: StoreTracker<MemberStats>
}

/** The statistics that a member counts from 0 each time that it opens. */
const noMemberCounts = { leaderChanges: 0, stepDowns: 0, snapshotSendFailures: 0 }

export type MemberCount = keyof typeof noMemberCounts

/** How long the counters of a closed log are kept for a reopen. The limit bounds memory. */
const retentionMs = 10 * 60_000

export class LogCounters {
  readonly log: string
  readonly stores: LogStores = {
    log: new StoreTracker(({ isPoisoned }) => isPoisoned),
    environment: new StoreTracker(({ isPoisoned }) => isPoisoned),
    state: new StoreTracker(({ hasFailed }) => hasFailed),
    replica: new StoreTracker(({ hasFailed }) => hasFailed),
    // A member reports that it has closed when it fails, so an open member serves unless it is being repaired.
    member: new StoreTracker(({ isRepairing }) => isRepairing),
  }
  readonly outcomes: Map<string, number> = new Map(proposalOutcomes.map((outcome) => [outcome, 0]))
  /** Failure counters keyed by operation and reason. */
  readonly failures: Map<string, FailureCounter> = new Map()
  appendedEntries = 0
  appendedBytes = 0
  snapshots = 0
  installs = 0
  repairs = 0
  appliedCommands = 0
  applySeconds = 0
  discardedTails = 0
  discardedTailBytes = 0
  /** The longest recent commit, including failed commits. */
  readonly #longestCommit = new RecentMaximum()
  /** The totals of the members that have closed. */
  readonly #memberCounts = { ...noMemberCounts }
  /** The stores that have failed since their log was opened, by name. A log leaves its reader when it closes. */
  readonly #freeBytesReaders = new Map<string, CloseEvent['readFreeBytes']>()
  #closedAtMs = performance.now()

  constructor(log: string) {
    this.log = log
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

  get isExpired(): boolean {
    return !this.isExported && performance.now() - this.#closedAtMs > retentionMs
  }

  /** The longest commit of the last 5 to 10 minutes, including pending commits. */
  get longestCommitSeconds(): number {
    const waits = this.stores.log.readings.map(({ stats }) => (stats?.longestWaitMs ?? 0) / 1000)
    return Math.max(this.#longestCommit.seconds, ...waits)
  }

  /** The least free space among the stores that are open, or closed after a failure. */
  get freeBytes(): number | undefined {
    const { log, environment, state } = this.stores
    const known = [
      ...[log, environment, state].flatMap(({ readings }) =>
        readings.map(({ stats }) => stats?.filesystemAvailBytes),
      ),
      ...Array.from(this.#freeBytesReaders.values(), (read) => read?.()),
    ].filter((bytes) => bytes !== undefined)
    return known.length === 0 ? undefined : Math.min(...known)
  }

  /** Returns the total of `name` over the open and closed members. */
  memberCount(name: MemberCount): number {
    const { readings } = this.stores.member
    return readings.reduce((sum, { stats }) => sum + (stats?.[name] ?? 0), this.#memberCounts[name])
  }

  /** Forgets the closed stores that `isGone` selects. Returns whether any of them had failed. */
  forget(isGone: (log: string) => boolean): boolean {
    const names = [...this.#freeBytesReaders.keys()].filter(isGone)
    for (const name of names) this.#freeBytesReaders.delete(name)
    return Object.values(this.stores).filter((tracker) => tracker.forget(isGone)).length + names.length > 0
  }

  recordOpen(event: OpenEvent): void {
    const tracker = this.stores[event.store] as StoreTracker<unknown>
    tracker.opened(event)
    if (event.store !== 'replica' && event.store !== 'member') this.#freeBytesReaders.delete(event.log)
    if (!('discardedTail' in event) || event.discardedTail === undefined) return
    this.discardedTails += 1
    this.discardedTailBytes += event.discardedTail.bytes
  }

  recordClose(event: CloseEvent): void {
    this.#closedAtMs = performance.now()
    // A full disk fails writes without making the log unusable, so `hasFailed` alone would miss it.
    if (event.hasFailed || this.#freeBytesReaders.has(event.log))
      this.#keepFreeBytes(event.log, event.readFreeBytes)
    if (event.store === 'member') this.stores.member.closed(event, (last) => this.#retireMember(last))
    else this.stores[event.store].closed(event)
  }

  recordOperation(event: OperationEvent): void {
    switch (event.kind) {
      case 'write':
        this.appendedEntries += event.appendedEntries
        this.appendedBytes += event.appendedBytes
        if (event.durability !== 'deferred') this.#longestCommit.observe(event.durationMs / 1000)
        return
      case 'apply':
        this.appliedCommands += event.commands
        this.applySeconds += event.durationMs / 1000
        return
      case 'proposal':
        this.outcomes.set(event.outcome, (this.outcomes.get(event.outcome) ?? 0) + 1)
        return
      default:
        if (event.kind === 'snapshot') this.snapshots += 1
        if (event.kind === 'install') this.installs += 1
        if (event.kind === 'repair') this.repairs += 1
        // Only these rare operations clear their failures. The next write would hide one before any scrape.
        for (const failure of this.failures.values())
          if (failure.op === event.kind) failure.lastAtMs = undefined
    }
  }

  recordFailure({ log, operation, batch = [operation], reason, durationMs = 0 }: FailureEvent): void {
    if (reason !== 'invalid') this.#keepFreeBytes(log)
    this.#longestCommit.observe(durationMs / 1000)
    for (const op of batch) {
      const key = `${op} ${reason}`
      const count = (this.failures.get(key)?.count ?? 0) + 1
      this.failures.set(key, { op, reason, count, lastAtMs: performance.now() })
    }
  }

  #keepFreeBytes(log: string, read?: CloseEvent['readFreeBytes']): void {
    this.#freeBytesReaders.set(log, read ?? this.#freeBytesReaders.get(log))
  }

  /** Keeps the counts of a member that has closed, and returns its statistics as a failed member. */
  #retireMember(last: MemberStats): MemberStats {
    for (const name of Object.keys(noMemberCounts) as MemberCount[]) this.#memberCounts[name] += last[name]
    return {
      ...last,
      ...noMemberCounts,
      role: 'follower',
      leader: undefined,
      isReady: false,
      isStalled: false,
      isRepairing: false,
      isStateDisputed: false,
      clockOffsetMs: undefined,
      hasQuorum: false,
      followerLags: new Map(),
    }
  }
}
