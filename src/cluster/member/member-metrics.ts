import type { MemberMetric } from '../../base/index.ts'

/** A member passes these to its observer when it opens. In the order of `docs/reference/metrics.md`. */
export const memberMetrics: readonly MemberMetric[] = [
  {
    name: 'member_role',
    aggregator: 'sum',
    label: 'role',
    help: "1 for the member's current role: leader or follower, and under Raft also candidate or precandidate.",
    read: ({ role }) => [[role, 1]],
  },
  {
    name: 'member_leader',
    aggregator: 'min',
    help: 'ID of the current leader, or 0 if no leader is known.',
    read: ({ leader }) => leader ?? 0,
  },
  {
    name: 'member_term',
    aggregator: 'max',
    help: 'Current term of the member. Under Paxos it encodes the ballot, so it grows in large steps.',
    read: ({ term }) => term,
  },
  {
    name: 'leader_changes_total',
    help: 'Leader changes seen by the member.',
    count: 'leaderChanges',
  },
  {
    name: 'member_ready',
    aggregator: 'min',
    help: '1 if the member is a voter that knows a leader and has caught up.',
    read: ({ isReady }) => Number(isReady),
  },
  {
    name: 'member_stalled',
    aggregator: 'max',
    help: '1 if the disk or state machine of the member has stopped making progress.',
    read: ({ isStalled }) => Number(isStalled),
  },
  {
    name: 'member_repairing',
    aggregator: 'max',
    help: "1 while the member is replacing damaged data with a peer's snapshot.",
    read: ({ isRepairing }) => Number(isRepairing),
  },
  {
    name: 'repairs_total',
    help: "Times that the member has replaced damaged data with a peer's snapshot.",
    count: 'repairs',
  },
  {
    name: 'member_state_disputed',
    aggregator: 'max',
    help: "1 if the checksums of the voters' states differ, and none has a majority.",
    read: ({ isStateDisputed }) => Number(isStateDisputed),
  },
  {
    name: 'member_clock_skew_seconds',
    aggregator: 'max',
    help: "Distance of the member's wall clock from the time that a majority has reached. Absent with the uptime clock.",
    read: ({ clockOffsetMs }) => (clockOffsetMs === undefined ? undefined : Math.abs(clockOffsetMs) / 1000),
  },
  {
    name: 'member_voters',
    aggregator: 'max',
    help: 'Voters in the membership, as this member knows it.',
    read: ({ voters }) => voters,
  },
  {
    name: 'member_has_quorum',
    aggregator: 'min',
    help: '1 if the member runs and reaches a majority of the voters. Stalled or closing ones do not count.',
    read: ({ hasQuorum }) => Number(hasQuorum),
  },
  {
    name: 'member_learners',
    aggregator: 'max',
    help: 'Members that have been added but do not vote yet.',
    read: ({ learners }) => learners,
  },
  {
    name: 'member_unreachable_peers',
    aggregator: 'max',
    help: 'Members with which this member has no working link.',
    read: ({ unreachablePeers }) => unreachablePeers,
  },
  {
    name: 'member_rejected_peers',
    aggregator: 'max',
    help: 'Peers that fail the identity check, for example because they belong to another cluster.',
    read: ({ rejectedPeers }) => rejectedPeers,
  },
  {
    name: 'step_downs_total',
    help: 'Leadership transfers started by the member: on request, before closing or during a stall.',
    count: 'stepDowns',
  },
  {
    name: 'snapshot_send_failures_total',
    help: 'Snapshot transfers to other members that failed.',
    count: 'snapshotSendFailures',
  },
  {
    name: 'follower_lag_entries',
    aggregator: 'max',
    label: 'member',
    help: 'Entries by which each follower lags the leader. Exported only by the leader.',
    read: ({ followerLags }) => followerLags,
  },
]
