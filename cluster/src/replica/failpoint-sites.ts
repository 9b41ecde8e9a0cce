/** The replica's failpoint sites. The table in `cluster/docs/replica.md` is generated from this one. */

import { declareFailpoints } from 'holdfast/failpoints'
import { type BuiltInSite, failpointEffects, describeSite as site } from 'holdfast/internal'

const { rejected, reportedAsFailed, openFails } = failpointEffects
const replicaFails = { ...reportedAsFailed, store: 'poisoned' } as const

export const replicaSites: readonly BuiltInSite[] = [
  site('replica.open.checked', 'After the log and the state machine are found consistent.', openFails),
  site('replica.apply.before', 'Before a batch is applied. After a failure it is retried.', reportedAsFailed),
  site('replica.apply.after', 'After a batch is applied, before its results are delivered.', replicaFails),
  site(
    'replica.control_record.captured',
    'Before the state machine is synced for a control record.',
    rejected,
  ),
  site('replica.control_record.synced', 'After that sync, before the control record is written.', rejected),
  site('replica.control_record.written', 'After the control record is written, deferred.', reportedAsFailed),
  site('replica.snapshot.before', 'Before a snapshot is taken.', rejected),
  site('replica.snapshot.after', 'After a snapshot is durable, before the log is purged.', reportedAsFailed),
  site('replica.purge.before', 'Before the log is purged.', rejected),
  site('replica.purge.after', 'After the log is purged.', reportedAsFailed),
  site('replica.install.before', 'After a received snapshot is stored, before it is installed.', rejected),
  site('replica.install.committed', 'After the log durably starts at a received snapshot.', replicaFails),
  site('replica.install.after', 'After the state machine is restored from that snapshot.', replicaFails),
]

declareFailpoints(replicaSites)
