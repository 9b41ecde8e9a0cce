import type { EngineComponent } from 'holdfast/metrics'
import type { ClusterOperationEvent, ReplicaStats } from '../base/index.ts'

export const replicaComponent: EngineComponent<ReplicaStats, ClusterOperationEvent> = {
  store: 'replica',
  hasFailed: ({ hasFailed }) => hasFailed,
  clearedBySuccess: ['install', 'replica_control_record'],
  metrics: [
    {
      name: 'replica_lag_entries',
      type: 'gauge',
      aggregator: 'max',
      help: 'Entries committed but not yet applied.',
      read: ({ committedIndex, appliedIndex }) => Math.max(0, committedIndex - appliedIndex),
    },
    {
      name: 'replica_applied_index',
      type: 'gauge',
      aggregator: 'max',
      help: 'Index of the last entry that the replica applied.',
      read: ({ appliedIndex }) => appliedIndex,
    },
    {
      name: 'replica_control_record_index',
      type: 'gauge',
      aggregator: 'min',
      help: 'Index of the last control record of an on-disk machine. A restart reads the entries after it.',
      read: ({ controlRecordIndex }) => controlRecordIndex,
    },
    {
      name: 'replica_pending_bytes',
      type: 'gauge',
      aggregator: 'sum',
      help: 'Approximate memory held by pending proposals, which maxPendingBytes limits.',
      read: ({ pendingBytes }) => pendingBytes,
    },
    {
      name: 'machine_version',
      type: 'gauge',
      aggregator: 'min',
      help: 'Machine version in force.',
      read: ({ version }) => version,
    },
    {
      name: 'machine_supported_version',
      type: 'gauge',
      aggregator: 'max',
      help: 'Newest machine version that the running code implements.',
      read: ({ supportedVersion }) => supportedVersion,
    },
    {
      name: 'applied_commands_total',
      type: 'counter',
      help: 'Commands applied, excluding duplicates. Includes those replayed at startup.',
      count: (event) => (event.kind === 'apply' ? event.commands : undefined),
    },
    {
      name: 'apply_seconds_total',
      type: 'counter',
      help: 'Time spent applying batches, in seconds. A rate near 1 means that the machine limits throughput.',
      count: (event) => (event.kind === 'apply' ? event.durationMs / 1000 : undefined),
    },
    {
      name: 'installs_total',
      type: 'counter',
      help: 'Snapshots from other replicas that were restored into the machine.',
      count: ({ kind }) => (kind === 'install' ? 1 : undefined),
    },
  ],
}
