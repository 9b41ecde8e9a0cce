/** Failpoint sites of a replica, located between its log operations and its state machine operations. */
import type { FailpointSite } from '../../../failpoints/index.ts'

export type ReplicaSite =
  | 'replica.open.checked'
  | 'replica.apply.before'
  | 'replica.apply.after'
  | 'replica.checkpoint.captured'
  | 'replica.checkpoint.synced'
  | 'replica.checkpoint.written'
  | 'replica.snapshot.before'
  | 'replica.snapshot.after'
  | 'replica.purge.before'
  | 'replica.purge.after'
  | 'replica.install.before'
  | 'replica.install.committed'
  | 'replica.install.after'

interface ReplicaFailpointSite extends FailpointSite {
  readonly name: ReplicaSite
}

const openFails = 'opening the replica fails'
const applyStalls = 'the apply loop stalls and retries'
const checkpointFails = 'the checkpoint is reported as failed and the log is not purged'
const snapshotFails = 'the snapshot is reported as failed and the log is not purged'

/** The failpoints of a replica, by name. */
export const replicaSites: readonly ReplicaFailpointSite[] = [
  {
    name: 'replica.open.checked',
    description: 'After the log and state machine are found consistent, before entries are applied.',
    onReturn: openFails,
  },
  {
    name: 'replica.apply.before',
    description: 'After committed entries are read from the log, before they are applied.',
    onReturn: applyStalls,
  },
  {
    name: 'replica.apply.after',
    description: 'After entries are applied, before their results are delivered.',
    onReturn: 'the replica fails and the results are lost',
  },
  {
    name: 'replica.checkpoint.captured',
    description: 'After the control record is captured, before the machine is synced.',
    onReturn: checkpointFails,
  },
  {
    name: 'replica.checkpoint.synced',
    description: 'After the machine is synced, before the control record is written.',
    onReturn: checkpointFails,
  },
  {
    name: 'replica.checkpoint.written',
    description: 'After the control record is written as a deferred write.',
    onReturn: checkpointFails,
  },
  {
    name: 'replica.snapshot.before',
    description: 'When a snapshot is due, before it starts.',
    onReturn: snapshotFails,
  },
  {
    name: 'replica.snapshot.after',
    description: 'After a snapshot is durable, before the log is purged.',
    onReturn: snapshotFails,
  },
  {
    name: 'replica.purge.before',
    description: 'Before the log is purged.',
    onReturn: 'the log is not purged',
  },
  {
    name: 'replica.purge.after',
    description: 'After the log is purged.',
    onReturn: 'the purge is reported as failed',
  },
  {
    name: 'replica.install.before',
    description: 'After a received snapshot is published, before the log is updated.',
    onReturn: 'the transfer fails and the old state remains active',
  },
  {
    name: 'replica.install.committed',
    description: 'After the log durably starts at a received snapshot, before the machine is restored.',
    onReturn: 'the replica fails, and the next open restores the machine',
  },
  {
    name: 'replica.install.after',
    description: 'After the machine is restored from a received snapshot.',
    onReturn: 'the replica fails, and the next open resumes normally',
  },
]
