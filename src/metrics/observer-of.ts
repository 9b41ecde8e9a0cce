import type { LogEvent, StoreObserver } from '../base/index.ts'
import { type FailureReason, reasonOf } from '../base/index.ts'
import type { FailedOperation, LogTally } from './log-tally.ts'

/** An observer that counts in the tallies that `tallyOf` gives. */
export function observerOf(tallyOf: (event: LogEvent) => LogTally): StoreObserver {
  const failed =
    (op: FailedOperation) =>
    (event: LogEvent & { readonly reason: FailureReason }): void =>
      tallyOf(event).failed(op, event.reason)
  return {
    onOpen: (event) => {
      tallyOf(event).stores.log.opened(event)
      tallyOf(event).recovered(event.discardedTail)
    },
    onOpenFailure: (event) => {
      const tally = tallyOf(event)
      tally.stores[event.store].openFailed(event.log)
      tally.failed('open', event.reason)
    },
    onWrite: (event) => tallyOf(event).wrote(event),
    onWriteFailure: (event) => {
      const tally = tallyOf(event)
      tally.failed('write', event.reason)
      tally.longestCommit.note(event.durationMs / 1000)
    },
    onReadFailure: (event) => tallyOf(event).failed('read', reasonOf(event.error)),
    onClose: (event) => tallyOf(event).stores.log.closed(event),
    onSnapshot: (event) => {
      if (event.operation !== 'create' && event.operation !== 'install') return
      const tally = tallyOf(event)
      tally.snapshots += 1
      tally.succeeded('snapshot')
    },
    onSnapshotFailure: failed('snapshot'),
    onStateOpen: (event) => {
      tallyOf(event).stores.state.opened(event)
      tallyOf(event).recovered(event.discardedTail)
    },
    onApplyFailure: failed('apply'),
    onInstall: (event) => tallyOf(event).succeeded('install'),
    onInstallFailure: failed('install'),
    onCheckpoint: (event) => tallyOf(event).succeeded('checkpoint'),
    onCheckpointFailure: failed('checkpoint'),
    onStateClose: (event) => tallyOf(event).stores.state.closed(event),
    onReplicaOpen: (event) => tallyOf(event).stores.replica.opened(event),
    onReplicaStall: failed('apply'),
    onReplicaSnapshotFailure: failed('snapshot'),
    onReplicaClose: (event) => tallyOf(event).stores.replica.closed(event),
    onMemberOpen: (event) => tallyOf(event).stores.member.opened(event),
    onProposal: (event) => tallyOf(event).proposed(event),
    onMemberClose: (event) => tallyOf(event).stores.member.closed(event),
  }
}
