/** Failpoint sites common to all backends of the key-value state machine. */
import type { FailpointSite } from '../../../failpoints/index.ts'

export type StateSite =
  | 'state.open'
  | 'state.apply.before'
  | 'state.apply.after'
  | 'state.collect'
  | 'state.snapshot.begin'
  | 'state.install.build'
  | 'state.install.publish'
  | 'state.reset.publish'

interface StateFailpointSite extends FailpointSite {
  readonly name: StateSite
}

const failsCleanly =
  'the operation fails with no effect; return(EIO) or return(ENOSPC) simulates that disk error'
const installFails = 'the restore fails and the old state remains active'

/** The failpoints that both key-value backends share, by name. */
export const stateSites: readonly StateFailpointSite[] = [
  { name: 'state.open', description: 'Before the state machine starts recovery.', onReturn: 'opening fails' },
  {
    name: 'state.apply.before',
    description: 'After a batch is validated and planned, before it is written.',
    onReturn: failsCleanly,
  },
  {
    name: 'state.apply.after',
    description: 'After a batch becomes visible, before the caller and the observer are notified.',
    onReturn: 'the batch is applied but reported as failed, and the state machine fails',
  },
  { name: 'state.collect', description: 'Before expired rows are removed.', onReturn: failsCleanly },
  {
    name: 'state.snapshot.begin',
    description: 'Before a snapshot is created.',
    onReturn: 'the snapshot fails and leaves no files',
  },
  {
    name: 'state.install.build',
    description: 'Before a new state is built from a snapshot.',
    onReturn: installFails,
  },
  {
    name: 'state.install.publish',
    description: 'After the new state is durable, before it is activated.',
    onReturn: installFails,
  },
  {
    name: 'state.reset.publish',
    description: 'After the empty state is durable, before it is activated.',
    onReturn: failsCleanly,
  },
]
