/** Every metric, once: what is exported, documented and tested is read from this table. */

import { failpoints } from '../../failpoints/index.ts'
import type { LogStats, MemberStats, ReplicaStats, StateStats } from '../base/index.ts'
import type { Durations } from './durations.ts'
import type { Failures, Labels, LogStores, LogTally, SharedTally } from './log-tally.ts'
import type { StoreStates } from './store-states.ts'
import { threadPoolProbe } from './thread-pool.ts'
import { packageVersion } from './version.ts'

/** How values of several stores under one label, or of several workers of a cluster, become one. */
export type MetricAggregator = 'sum' | 'max' | 'min'

/** One value, as prom-client takes it. */
export interface Sample {
  readonly labels: Labels
  /** The same object. prom-client formats each one only once, which is most of what a scrape costs. */
  readonly sharedLabels: Labels
  readonly value: number
  /** Where it is not the metric's own: the parts of a histogram. */
  readonly metricName: string | undefined
}

/** What is to be known of one metric. */
export interface MetricDefinition {
  /** Without the prefix. */
  readonly name: string
  readonly type: 'counter' | 'gauge' | 'histogram'
  readonly labels: readonly string[]
  /** What it counts, in which unit. */
  readonly help: string
  readonly aggregator: MetricAggregator
  /** `fullName` is the name with its prefix. */
  readonly collect: (tallies: readonly LogTally[], shared: SharedTally, fullName: string) => Sample[]
}

/** Every metric, in the order of the documentation. Names carry no prefix: `holdfast_` unless another was given. */
export const metricDefinitions: readonly MetricDefinition[] = [
  {
    ...gauge('failed', 'max', ['log', 'store']),
    help: '1 while a store refuses everything, could not be opened, or was closed after it failed; else 0. Opening it again sets it to 0.',
    collect: (tallies) =>
      tallies.flatMap(({ labelsWith, stores }) =>
        Object.entries(stores)
          .filter(([, { isKnown }]) => isKnown)
          .map(([store, { hasFailed }]) => sample(labelsWith('store', store), hasFailed ? 1 : 0)),
      ),
  },
  {
    ...counter('failures_total', ['log', 'op', 'reason']),
    help: 'Failures by operation and reason (error.reason). A series begins with its first failure, and stays until the process ends.',
    collect: ofFailures(({ count }) => count),
  },
  {
    ...gauge('last_failure_age_seconds', 'min', ['log', 'op', 'reason']),
    help: 'Seconds since the last such failure. Absent once a snapshot, install or checkpoint has succeeded again.',
    collect: ofFailures(({ lastAt }) => lastAt && (performance.now() - lastAt) / 1000),
  },
  {
    name: 'commit_duration_seconds',
    type: 'histogram',
    labels: [],
    aggregator: 'sum',
    help: 'Seconds from the call of a commit until it was on disk, of all logs. Failed commits are left out.',
    collect: (tallies, { commits }, fullName) => (tallies.some(hasLog) ? histogramOf(commits, fullName) : []),
  },
  {
    ...gauge('longest_commit_seconds', 'max'),
    help: 'Seconds that the longest commit of the last 5 to 10 minutes took, or has waited so far. Failed commits count too.',
    collect: ofTally((tally) => (hasLog(tally) ? tally.longestCommitSeconds : undefined)),
  },
  {
    ...counter('appended_entries_total'),
    help: 'Entries appended.',
    collect: ofTally((tally) => (hasLog(tally) ? tally.appendedEntries : undefined)),
  },
  {
    ...counter('appended_bytes_total'),
    help: 'Bytes of the data of those entries.',
    collect: ofTally((tally) => (hasLog(tally) ? tally.appendedBytes : undefined)),
  },
  {
    ...counter('snapshots_total'),
    help: 'Snapshots written, own and received. Absent before the first.',
    collect: ofTally(({ snapshots }) => (snapshots > 0 ? snapshots : undefined)),
  },
  {
    ...counter('discarded_tails_total'),
    help: 'Recoveries that discarded a torn write at the end of a journal. Absent before the first.',
    collect: ofTally(({ discardedTails }) => discardedTails || undefined),
  },
  {
    ...counter('discarded_tail_bytes_total'),
    help: 'Bytes discarded by those recoveries, as a lower bound.',
    collect: ofTally(({ discardedTailBytes }) => discardedTailBytes || undefined),
  },
  ofLog({
    name: 'first_index',
    aggregator: 'max',
    help: 'The lowest index that can be read.',
    read: ({ firstIndex }) => firstIndex,
  }),
  ofLog({
    name: 'next_index',
    aggregator: 'max',
    help: 'The index that the next append writes.',
    read: ({ nextIndex }) => nextIndex,
  }),
  ofLog({
    name: 'oldest_deferred_age_seconds',
    aggregator: 'max',
    help: 'Seconds that the oldest deferred operation has waited for a commit or a flush. Absent when none waits.',
    read: ({ oldestDeferredMs }) => (oldestDeferredMs > 0 ? oldestDeferredMs / 1000 : undefined),
  }),
  ofLog({
    name: 'size_bytes',
    aggregator: 'max',
    help: "Bytes of the log's files.",
    read: ({ sizeBytes }) => sizeBytes,
  }),
  ofLog({
    name: 'filesystem_avail_bytes',
    aggregator: 'min',
    help: 'Bytes that this process may still write to the file system of the log.',
    read: ({ filesystemAvailBytes }) => filesystemAvailBytes,
  }),
  ofLog({
    name: 'recovery_duration_seconds',
    aggregator: 'max',
    help: 'Seconds that opening the log took.',
    read: (_stats, recoverySeconds) => recoverySeconds,
  }),
  ofState({
    name: 'state_applied_index',
    aggregator: 'max',
    help: 'Index of the last entry applied.',
    read: ({ appliedIndex }) => appliedIndex,
  }),
  ofState({
    name: 'state_durable_index',
    aggregator: 'max',
    help: 'Index of the last entry whose effect is on disk.',
    read: ({ durableIndex }) => durableIndex,
  }),
  ofState({
    name: 'state_keys',
    aggregator: 'sum',
    help: 'Keys in the state machine, without expired ones.',
    read: ({ keys }) => keys,
  }),
  ofState({
    name: 'state_size_bytes',
    aggregator: 'max',
    help: "Bytes of the state machine's files, without snapshots.",
    read: ({ sizeBytes }) => sizeBytes,
  }),
  ofState({
    name: 'state_recovery_duration_seconds',
    aggregator: 'max',
    help: 'Seconds that opening the state machine took.',
    read: (_stats, recoverySeconds) => recoverySeconds,
  }),
  ofReplica({
    name: 'replica_lag_entries',
    aggregator: 'max',
    help: 'Entries that are committed and not applied yet.',
    read: ({ committedIndex, appliedIndex }) => Math.max(0, committedIndex - appliedIndex),
  }),
  {
    ...gauge('member_role', 'sum', ['log', 'role']),
    help: "1 for the member's role now: leader, follower, candidate or precandidate.",
    collect: ofMemberBy('role', 'sum', ({ role }) => [[role, 1]]),
  },
  ofMember({
    name: 'member_leader',
    aggregator: 'min',
    help: 'Id of the leader that the member knows; 0 while it knows none.',
    read: ({ leader }) => leader ?? 0,
  }),
  ofMember({
    name: 'member_term',
    aggregator: 'max',
    help: "The member's term.",
    read: ({ term }) => term,
  }),
  {
    ...ofMember({
      name: 'leader_changes_total',
      aggregator: 'sum',
      help: 'How often the member has heard of a new leader.',
      read: ({ leaderChanges }) => leaderChanges,
    }),
    type: 'counter',
  },
  {
    ...gauge('follower_lag_entries', 'max', ['log', 'member']),
    help: 'Entries of the log that another member lacks, by its id. Only the leader has it.',
    collect: ofMemberBy('member', 'max', ({ followerLags }) => followerLags),
  },
  {
    ...counter('proposals_total', ['log', 'outcome']),
    help: 'Proposals made at this member, by what became of them: applied, not_committed (surely not made) or unknown.',
    collect: (tallies) =>
      tallies
        .filter(hasMember)
        .flatMap(({ labelsWith, outcomes }) =>
          [...outcomes].map(([outcome, count]) => sample(labelsWith('outcome', outcome), count)),
        ),
  },
  {
    name: 'proposal_duration_seconds',
    type: 'histogram',
    labels: [],
    aggregator: 'sum',
    help: 'Seconds from a proposal to its result, of all members in the process. Only applied ones count.',
    collect: (tallies, { proposals }, fullName) =>
      tallies.some(hasMember) ? histogramOf(proposals, fullName) : [],
  },
  {
    ...gauge('thread_pool_wait_seconds', 'max', []),
    help: "Longest round trip of an empty job through Node's thread pool in the last 5 to 10 minutes. Asynchronous writes wait in the same queue.",
    collect: () => [sample({}, threadPoolProbe.longestWaitSeconds)],
  },
  {
    ...gauge('failpoints_armed', 'sum', []),
    help: 'Failpoints armed in this process; 0 outside of tests.',
    collect: () => [sample({}, failpoints.armedCount)],
  },
  {
    ...gauge('start_time_seconds', 'min', ['version']),
    help: "When the process started, in seconds since 1970. The label is Holdfast's version.",
    collect: () => [sample({ version: packageVersion }, startedAt)],
  },
]

const startedAt = Math.round(performance.timeOrigin / 1000)

function counter(name: string, labels: readonly string[] = ['log']) {
  return { name, type: 'counter', labels, aggregator: 'sum' } as const
}

function gauge(name: string, aggregator: MetricAggregator, labels: readonly string[] = ['log']) {
  return { name, type: 'gauge', labels, aggregator } as const
}

function sample(labels: Labels, value: number, metricName?: string): Sample {
  return { labels, sharedLabels: labels, value, metricName }
}

function hasLog({ stores }: LogTally): boolean {
  return stores.log.isKnown
}

function hasMember({ stores }: LogTally): boolean {
  return stores.member.isKnown
}

/** One value of each label; `undefined` leaves it out. */
function ofTally(read: (tally: LogTally) => number | undefined): MetricDefinition['collect'] {
  return (tallies) =>
    tallies.flatMap((tally) => {
      const value = read(tally)
      return value === undefined ? [] : [sample(tally.labels, value)]
    })
}

function ofFailures(read: (failures: Failures) => number | undefined): MetricDefinition['collect'] {
  return (tallies) =>
    tallies.flatMap(({ labels, failures }) =>
      [...failures.values()].flatMap((one) => {
        const value = read(one)
        return value === undefined ? [] : [sample({ ...labels, op: one.op, reason: one.reason }, value)]
      }),
    )
}

/** What the open stores of one kind say. */
interface StoreGauge<Stats> extends Pick<MetricDefinition, 'name' | 'aggregator' | 'help'> {
  readonly read: (stats: Stats, recoverySeconds: number) => number | undefined
}

function ofLog(of: StoreGauge<LogStats>): MetricDefinition {
  return ofStores(({ log }) => log, of)
}

function ofState(of: StoreGauge<StateStats>): MetricDefinition {
  return ofStores(({ state }) => state, of)
}

function ofReplica(of: StoreGauge<ReplicaStats>): MetricDefinition {
  return ofStores(({ replica }) => replica, of)
}

function ofMember(of: StoreGauge<MemberStats>): MetricDefinition {
  return ofStores(({ member }) => member, of)
}

/** One series for each value of `label` that the members of a tally give. */
function ofMemberBy(
  label: string,
  aggregator: MetricAggregator,
  read: (stats: MemberStats) => Iterable<readonly [string | number, number]>,
): MetricDefinition['collect'] {
  return (tallies) =>
    tallies.flatMap(({ labelsWith, stores }) => {
      const all = new Map<string, number>()
      for (const { stats } of stores.member.readings)
        for (const [key, value] of stats === undefined ? [] : read(stats))
          all.set(`${key}`, combine[aggregator]([value, all.get(`${key}`) ?? 0]))
      return [...all].map(([key, value]) => sample(labelsWith(label, key), value))
    })
}

function ofStores<Stats>(
  select: (stores: LogStores) => StoreStates<Stats>,
  { name, aggregator, help, read }: StoreGauge<Stats>,
): MetricDefinition {
  const collect = ofTally(({ stores }) => {
    const { readings } = select(stores)
    // Most logs have no state machine, replica or member.
    if (readings.length === 0) return undefined
    const values = readings.flatMap(
      ({ stats, recoverySeconds }) => (stats && read(stats, recoverySeconds)) ?? [],
    )
    return values.length === 0 ? undefined : combine[aggregator](values)
  })
  return { ...gauge(name, aggregator), help, collect }
}

const combine: Readonly<Record<MetricAggregator, (values: readonly number[]) => number>> = {
  sum: (values) => values.reduce((sum, value) => sum + value, 0),
  max: (values) => Math.max(...values),
  min: (values) => Math.min(...values),
}

/** The series of a histogram in the text format: cumulative buckets, the sum and the count. */
function histogramOf({ buckets, sumSeconds }: Durations, name: string): Sample[] {
  const count = buckets.at(-1)?.[1] ?? 0
  return [
    ...buckets.map(([le, upTo]) => sample({ le }, upTo, `${name}_bucket`)),
    sample({}, sumSeconds, `${name}_sum`),
    sample({}, count, `${name}_count`),
  ]
}
