/** Failpoint sites of a replica, located between its log operations and its state machine operations. */
import type { FailpointSite } from '../../../failpoints/index.ts'

export type ReplicaSite =
  | 'replica.open.checked'
  | 'replica.apply.before'
  | 'replica.apply.after'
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
const snapshotFails = 'the snapshot is reported as failed and the log is not purged'

export const replicaSites: readonly ReplicaFailpointSite[] = [
  {
    name: 'replica.open.checked',
    description: 'After the log and state machine are found consistent, before interrupted work is resumed.',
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
    description: 'Before a received snapshot is activated.',
    onReturn: 'the installation fails and the old state remains active',
  },
  {
    name: 'replica.install.committed',
    description: 'After a received snapshot is activated, before the log is updated.',
    onReturn: 'the replica fails, and the next open updates the log',
  },
  {
    name: 'replica.install.after',
    description: 'After a received snapshot is activated and the log is updated to start after it.',
    onReturn: 'the replica fails, and the next open resumes normally',
  },
]
