/**
 * The metrics of cluster members. They are here, and not in the cluster, because `createMetrics` must register them
 * before any member opens: `Registry.merge` copies only the metrics that exist when it is called.
 */
import type { MemberStats } from '../base/index.ts'
import {
  type Collect,
  collectPerLog,
  combine,
  counter,
  gauge,
  hasMember,
  type MetricAggregator,
  type MetricDefinition,
  type Sample,
  type StoreGauge,
  storeGauge,
} from './collectors.ts'
import type { MemberCount } from './log-counters.ts'

export const memberDefinitions: readonly MetricDefinition[] = [
  {
    ...gauge('member_role', 'sum', ['log', 'role']),
    help: "1 for the member's current role: leader or follower, and under Raft also candidate or precandidate.",
    collect: collectMembersBy('role', 'sum', ({ role }) => [[role, 1]]),
  },
  memberGauge({
    name: 'member_leader',
    aggregator: 'min',
    help: 'ID of the current leader, or 0 if no leader is known.',
    read: ({ leader }) => leader ?? 0,
  }),
  memberGauge({
    name: 'member_term',
    aggregator: 'max',
    help: 'Current term of the member. Under Paxos it encodes the ballot, so it grows in large steps.',
    read: ({ term }) => term,
  }),
  {
    ...counter('leader_changes_total'),
    help: 'Leader changes seen by the member.',
    collect: collectMemberCount('leaderChanges'),
  },
  memberGauge({
    name: 'member_ready',
    aggregator: 'min',
    help: '1 if the member is a voter that knows a leader and has caught up.',
    read: ({ isReady }) => Number(isReady),
  }),
  memberGauge({
    name: 'member_stalled',
    aggregator: 'max',
    help: '1 if the disk or state machine of the member has stopped making progress.',
    read: ({ isStalled }) => Number(isStalled),
  }),
  memberGauge({
    name: 'member_repairing',
    aggregator: 'max',
    help: "1 while the member is replacing damaged data with a peer's snapshot.",
    read: ({ isRepairing }) => Number(isRepairing),
  }),
  {
    ...counter('repairs_total'),
    help: "Times that the member has replaced damaged data with a peer's snapshot.",
    collect: collectPerLog((counters) => (hasMember(counters) ? counters.repairs : undefined)),
  },
  memberGauge({
    name: 'member_state_disputed',
    aggregator: 'max',
    help: "1 if the checksums of the voters' states differ, and none has a majority.",
    read: ({ isStateDisputed }) => Number(isStateDisputed),
  }),
  memberGauge({
    name: 'member_clock_skew_seconds',
    aggregator: 'max',
    help: "Distance of the member's wall clock from the time that a majority has reached. Absent with the uptime clock.",
    read: ({ clockOffsetMs }) => (clockOffsetMs === undefined ? undefined : Math.abs(clockOffsetMs) / 1000),
  }),
  memberGauge({
    name: 'member_certificate_expiry_seconds',
    aggregator: 'min',
    help: "Time at which the member's TLS certificate or its authority expires, in seconds since the Unix epoch. Absent without TLS.",
    read: ({ certificateExpiresAtMs }) => certificateExpiresAtMs && certificateExpiresAtMs / 1000,
  }),
  memberGauge({
    name: 'member_voters',
    aggregator: 'max',
    help: 'Voters in the membership, as this member knows it.',
    read: ({ voters }) => voters,
  }),
  memberGauge({
    name: 'member_has_quorum',
    aggregator: 'min',
    help: '1 if the member runs and reaches a majority of the voters. Stalled or closing ones do not count.',
    read: ({ hasQuorum }) => Number(hasQuorum),
  }),
  memberGauge({
    name: 'member_learners',
    aggregator: 'max',
    help: 'Members that have been added but do not vote yet.',
    read: ({ learners }) => learners,
  }),
  memberGauge({
    name: 'member_unreachable_peers',
    aggregator: 'max',
    help: 'Members with which this member has no working link.',
    read: ({ unreachablePeers }) => unreachablePeers,
  }),
  memberGauge({
    name: 'member_rejected_peers',
    aggregator: 'max',
    help: 'Peers that fail the identity check, for example because they belong to another cluster.',
    read: ({ rejectedPeers }) => rejectedPeers,
  }),
  {
    ...counter('step_downs_total'),
    help: 'Leadership transfers started by the member: on request, before closing or during a stall.',
    collect: collectMemberCount('stepDowns'),
  },
  {
    ...counter('snapshot_send_failures_total'),
    help: 'Snapshot transfers to other members that failed.',
    collect: collectMemberCount('snapshotSendFailures'),
  },
  {
    ...gauge('follower_lag_entries', 'max', ['log', 'member']),
    help: 'Entries by which each follower lags the leader. Exported only by the leader.',
    collect: collectMembersBy('member', 'max', ({ followerLags }) => followerLags),
  },
]

function collectMemberCount(name: MemberCount) {
  return collectPerLog((counters) => (hasMember(counters) ? counters.memberCount(name) : undefined))
}

function memberGauge(definition: StoreGauge<MemberStats>): MetricDefinition {
  return storeGauge(({ member }) => member, definition)
}

/** Collects one sample per log and value of `label`. `read` returns pairs of label value and sample value. */
function collectMembersBy(
  label: string,
  aggregator: MetricAggregator,
  read: (stats: MemberStats) => Iterable<readonly [string | number, number]>,
): Collect {
  return (logs) =>
    logs.flatMap(({ log, stores }) => {
      const all = new Map<string, number>()
      for (const { stats } of stores.member.readings)
        for (const [key, value] of stats === undefined ? [] : read(stats))
          all.set(`${key}`, combine[aggregator]([value, all.get(`${key}`) ?? 0]))
      return [...all].map(([key, value]): Sample => [{ log, [label]: key }, value])
    })
}
