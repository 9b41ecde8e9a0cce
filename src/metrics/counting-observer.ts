import type { LogEvent, StoreObserver } from '../base/index.ts'
import { type FailureReason, reasonOf } from '../base/index.ts'
import type { FailedOperation, LogCounters } from './log-counters.ts'

/** Creates an observer that records each event in the counters that `countersFor` selects. */
export function createCountingObserver(countersFor: (event: LogEvent) => LogCounters): StoreObserver {
  const failed =
    (op: FailedOperation) =>
    (event: LogEvent & { readonly reason: FailureReason }): void =>
      countersFor(event).recordFailure(op, event.reason)
  return {
    onOpen: (event) => {
      countersFor(event).stores.log.opened(event)
      countersFor(event).recordRecovery(event.discardedTail)
    },
    onOpenFailure: (event) => {
      const counters = countersFor(event)
      counters.stores[event.store].openFailed(event.log)
      counters.recordFailure('open', event.reason)
    },
    onWrite: (event) => countersFor(event).recordWrite(event),
    onWriteFailure: (event) => {
      const counters = countersFor(event)
      counters.recordFailure('write', event.reason)
      counters.longestCommit.observe(event.durationMs / 1000)
    },
    onReadFailure: (event) => countersFor(event).recordFailure('read', reasonOf(event.error)),
    onClose: (event) => countersFor(event).stores.log.closed(event),
    onSnapshot: (event) => {
      if (event.operation !== 'create' && event.operation !== 'install') return
      const counters = countersFor(event)
      counters.snapshots += 1
      counters.recordSuccess('snapshot')
    },
    onSnapshotFailure: failed('snapshot'),
    onStateOpen: (event) => {
      countersFor(event).stores.state.opened(event)
      countersFor(event).recordRecovery(event.discardedTail)
    },
    onCheckpoint: (event) => countersFor(event).recordSuccess('checkpoint'),
    onCheckpointFailure: failed('checkpoint'),
    onStateClose: (event) => countersFor(event).stores.state.closed(event),
    onReplicaOpen: (event) => countersFor(event).stores.replica.opened(event),
    onApply: (event) => {
      const counters = countersFor(event)
      counters.appliedCommands += event.commands
      counters.applySeconds += event.durationMs / 1000
    },
    onApplyFailure: failed('apply'),
    onInstall: (event) => {
      countersFor(event).installs += 1
      countersFor(event).recordSuccess('install')
    },
    onInstallFailure: failed('install'),
    onReplicaCheckpoint: (event) => countersFor(event).recordSuccess('replica_checkpoint'),
    onCompactionFailure: (event) =>
      failed(event.operation === 'snapshot' ? 'snapshot' : 'replica_checkpoint')(event),
    onReplicaClose: (event) => countersFor(event).stores.replica.closed(event),
    onMemberOpen: (event) => countersFor(event).stores.member.opened(event),
    onProposal: (event) => countersFor(event).recordProposal(event),
    onMemberClose: (event) => countersFor(event).stores.member.closed(event),
  }
}
