/** The table of all metrics. Tests check the documentation, alerts and dashboard against it. */

import { failpoints } from '../../failpoints/index.ts'
import type { LogStats, StateStats } from '../base/index.ts'
import {
  type Collect,
  collectPerLocation,
  collectPerLog,
  counter,
  gauge,
  histogram,
  type MetricDefinition,
  type Sample,
  type StoreGauge,
  storeGauge,
} from './collectors.ts'
import type { FailureCounter, LogCounters } from './log-counters.ts'
import { packageVersion } from './version.ts'

/** The metrics of the stores, in the order of `docs/appendix/metrics.md`. */
export const metricDefinitions: readonly MetricDefinition[] = [
  {
    ...gauge('failed', 'max', ['log', 'store']),
    help: '1 if the store has failed or could not be opened, otherwise 0. Stays 1 until the store is reopened, removed or forgotten.',
    collect: (logs) =>
      logs.flatMap(({ log, trackers }) =>
        [...trackers]
          .filter(([, { isExported }]) => isExported)
          .map(([store, { hasFailed }]): Sample => [{ log, store }, Number(hasFailed)]),
      ),
  },
  {
    ...counter('failures_total', ['reason']),
    help: 'Failures of all stores by error.reason. Every series starts at 0 and never falls, even if a store is removed or forgotten.',
    collect: (_logs, failures) => Array.from(failures, ([reason, count]): Sample => [{ reason }, count]),
  },
  {
    ...counter('log_failures_total', ['log', 'op', 'reason']),
    help: 'Failures by log, operation and error.reason. A series appears at its first failure and remains until its store is removed or forgotten.',
    collect: collectFailures(({ count }) => count),
  },
  {
    ...gauge('last_failure_age_seconds', 'min', ['log', 'op', 'reason']),
    help: 'Seconds since the last failure. For a rare operation, such as snapshot or checkpoint, absent once it succeeds again.',
    collect: collectFailures(({ lastAtMs }) =>
      lastAtMs === undefined ? undefined : (performance.now() - lastAtMs) / 1000,
    ),
  },
  {
    ...histogram('commit_duration_seconds'),
    help: 'Latency of successful commits from call to durability, in seconds, across all logs.',
    observes: (event) => 'durability' in event && event.kind === 'write' && event.durability !== 'deferred',
  },
  {
    ...gauge('longest_commit_seconds', 'max'),
    help: 'Longest commit in the last 5 to 10 minutes, in seconds. Includes pending and failed commits.',
    collect: collectPerLog((counters) => (hasLog(counters) ? counters.longestCommitSeconds : undefined)),
  },
  {
    ...counter('appended_entries_total'),
    help: 'Entries appended.',
    collect: collectPerLog((counters) => (hasLog(counters) ? counters.appendedEntries : undefined)),
  },
  {
    ...counter('appended_bytes_total'),
    help: 'Payload bytes appended.',
    collect: collectPerLog((counters) => (hasLog(counters) ? counters.appendedBytes : undefined)),
  },
  {
    ...counter('snapshots_total'),
    help: 'Snapshots created or received. Absent until the first one.',
    collect: collectPerLog(({ snapshots }) => (snapshots > 0 ? snapshots : undefined)),
  },
  {
    ...counter('discarded_tails_total'),
    help: 'Recoveries that discarded a torn write at the end of a journal. A shared journal has one series for all its logs.',
    collect: collectPerLog((counters) => (hasOwnFiles(counters) ? counters.discardedTails : undefined)),
  },
  {
    ...counter('discarded_tail_bytes_total'),
    help: 'Lower bound on the bytes of torn writes discarded by recovery.',
    collect: collectPerLog((counters) => (hasOwnFiles(counters) ? counters.discardedTailBytes : undefined)),
  },
  logGauge({
    name: 'first_index',
    aggregator: 'max',
    help: 'Lowest readable index.',
    read: ({ firstIndex }) => firstIndex,
  }),
  logGauge({
    name: 'next_index',
    aggregator: 'max',
    help: 'Index of the next entry to be appended.',
    read: ({ nextIndex }) => nextIndex,
  }),
  logGauge({
    name: 'oldest_deferred_age_seconds',
    aggregator: 'max',
    help: 'Seconds that the oldest deferred operation has waited for a commit or flush. Absent if none is pending.',
    read: ({ oldestDeferredMs }) => (oldestDeferredMs > 0 ? oldestDeferredMs / 1000 : undefined),
  }),
  {
    ...gauge('size_bytes', 'max'),
    help: 'Size of the log files in bytes. A shared journal or LMDB environment has one series for all its logs.',
    collect: collectPerLocation('max', ({ stores: { log, environment } }) =>
      [...log.readings, ...environment.readings].map(({ stats }) => stats?.sizeBytes),
    ),
  },
  {
    ...gauge('filesystem_avail_bytes', 'min'),
    help: "Bytes available to this process on the store's file system, with one series for a shared journal or LMDB environment. Also measured while the store is closed after a failure.",
    collect: collectPerLocation('min', ({ freeBytes }) => [freeBytes]),
  },
  logGauge({
    name: 'recovery_duration_seconds',
    aggregator: 'max',
    help: 'Time taken to open and recover the log, in seconds.',
    read: (_stats, recoverySeconds) => recoverySeconds,
  }),
  stateGauge({
    name: 'state_applied_index',
    aggregator: 'max',
    help: 'Index of the last applied entry.',
    read: ({ appliedIndex }) => appliedIndex,
  }),
  stateGauge({
    name: 'state_durable_index',
    aggregator: 'max',
    help: 'Index of the last applied entry whose effect is durable.',
    read: ({ durableIndex }) => durableIndex,
  }),
  stateGauge({
    name: 'state_keys',
    aggregator: 'sum',
    help: 'Keys in the state machine, including expired keys that await removal.',
    read: ({ keys }) => keys,
  }),
  stateGauge({
    name: 'state_used_bytes',
    aggregator: 'max',
    help: 'Size of the keys and values in bytes, including expired keys that await removal.',
    read: ({ usedBytes }) => usedBytes,
  }),
  stateGauge({
    name: 'state_quota_bytes',
    aggregator: 'max',
    help: 'Limit on the size of the keys and values in bytes, or 0 if there is none.',
    read: ({ quotaBytes }) => quotaBytes,
  }),
  stateGauge({
    name: 'state_size_bytes',
    aggregator: 'max',
    help: 'Size of the state machine files in bytes, excluding snapshots.',
    read: ({ sizeBytes }) => sizeBytes,
  }),
  stateGauge({
    name: 'state_recovery_duration_seconds',
    aggregator: 'max',
    help: 'Time taken to open and recover the state machine, in seconds.',
    read: (_stats, recoverySeconds) => recoverySeconds,
  }),
  {
    ...gauge('failpoints_armed', 'sum', []),
    help: 'Failpoints armed in the process-wide registry. Should be 0 in production.',
    collect: () => [[{}, failpoints.armedCount]],
  },
  {
    ...gauge('start_time_seconds', 'min', ['version']),
    help: 'Process start time in seconds since the Unix epoch, labeled with the Holdfast version.',
    collect: () => [[{ version: packageVersion }, startedAt]],
  },
]

const startedAt = Math.round(performance.timeOrigin / 1000)

function hasLog({ stores }: LogCounters): boolean {
  return stores.log.wasOpened
}

/** A log in a shared journal or an LMDB environment is recovered with its container, but its state is not. */
function hasOwnFiles({ log, location, stores }: LogCounters): boolean {
  return stores.environment.wasOpened || stores.state.wasOpened || (stores.log.wasOpened && log === location)
}

function collectFailures(read: (failures: FailureCounter) => number | undefined): Collect {
  return (logs) =>
    logs.flatMap(({ log, failures }) =>
      [...failures.values()].flatMap((failure): Sample[] => {
        const value = read(failure)
        return value === undefined ? [] : [[{ log, op: failure.op, reason: failure.reason }, value]]
      }),
    )
}

function logGauge(definition: StoreGauge<LogStats>): MetricDefinition {
  return storeGauge(({ log }) => log, definition)
}

function stateGauge(definition: StoreGauge<StateStats>): MetricDefinition {
  return storeGauge(({ state }) => state, definition)
}
