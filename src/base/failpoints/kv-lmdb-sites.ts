/** Failpoint sites specific to the LMDB backend of the key-value state machine. */
import type { FailpointSite } from '../../../failpoints/index.ts'

export type LmdbStateSite =
  | 'state.lmdb.commit.before'
  | 'state.lmdb.copy.after'
  | 'state.lmdb.build.rows'
  | 'state.lmdb.publish.before_rename'
  | 'state.lmdb.publish.after_rename'
  | 'state.lmdb.publish.after_sync'
  | 'state.lmdb.remove_generation'

interface LmdbStateFailpointSite extends FailpointSite {
  readonly name: LmdbStateSite
}

const buildFails = 'the new state is discarded and the old state remains active'

/** The failpoints of the LMDB backend, by name. */
export const lmdbStateSites: readonly LmdbStateFailpointSite[] = [
  {
    name: 'state.lmdb.commit.before',
    description: 'Before the transaction that stores applied changes begins.',
    onReturn: 'the commit fails with no effect, and is retried together with later changes',
  },
  {
    name: 'state.lmdb.copy.after',
    description: 'After a native copy has been read, before its snapshot is complete.',
    onReturn: 'the snapshot fails and leaves no files',
  },
  {
    name: 'state.lmdb.build.rows',
    description: 'Before a batch of rows is written to a new generation.',
    onReturn: buildFails,
  },
  {
    name: 'state.lmdb.publish.before_rename',
    description: 'After the new CURRENT file is synced, before it is renamed into place.',
    onReturn: buildFails,
  },
  {
    name: 'state.lmdb.publish.after_rename',
    description: 'After CURRENT points to the new generation, before the directory is synced.',
    onReturn: 'the active generation is in doubt and the state machine fails',
  },
  {
    name: 'state.lmdb.publish.after_sync',
    description: 'After the new CURRENT file is durable, before reads switch to the new generation.',
    onReturn: 'the active generation is in doubt and the state machine fails',
  },
  {
    name: 'state.lmdb.remove_generation',
    description: 'Before an old generation with no remaining readers is removed.',
    onReturn: 'the generation remains until the next open',
  },
]
