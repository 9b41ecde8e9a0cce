/** The planted bugs of `src/storage/raft`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { durable, follower, groups, pipelined } from './common-tests.ts'

const raft = ['stores', 'the Raft storage matches'] as const
const raftInstallation = 'src/storage/raft/installation.ts'
const carelessFollower = ['rejected-writes', 'ignores rejections'] as const
const staleEntry = 'src/storage/raft/stale-entries.ts'

export const raftBugs: ModelBugs = {
  'a save follows a rejected one': [
    pipelined('Raft'),
    'src/storage/raft/core.ts',
    'if (changed.suffix?.entries.length) this.undelivered',
    'if (false) this.undelivered',
  ],
  'entries follow a stale one': [carelessFollower, staleEntry, 'if (suffix?.entries.length)', 'if (false)'],
  'a stale entry is committed': [carelessFollower, staleEntry, 'if (index >= stale.index)', 'if (false)'],
  'cached hard state returned': [
    raft,
    'src/storage/raft/raft-storage.ts',
    'hardState && { ...hardState }',
    'hardState',
  ],
  'cached term start returned': [
    raft,
    'src/storage/raft/raft-log.ts',
    '{ ...firstOfTerm(state, index) }',
    'firstOfTerm(state, index)',
  ],
  'a conflicting snapshot counts as durable': [
    durable,
    'src/storage/raft/core.ts',
    'from: boundary.index,',
    'from: boundary.index + 1,',
  ],
  'a discarded entry counts as durable': [
    durable,
    'src/storage/raft/core.ts',
    'committedIndex(before)',
    'Infinity',
  ],
  'purged prefix not skipped': [raft, 'src/storage/raft/raft-state.ts', 'skipPurged(state, batch)', 'batch'],
  'groups: a purge relies on an unflushed snapshot': [
    groups,
    'src/storage/raft/raft-storage.ts',
    'this.snapshots.flushSync(newest.id)',
    'void 0',
  ],
  'follower: the term of a snapshot is not saved first': [
    follower('an installation'),
    raftInstallation,
    'state: withTermOf(state, meta)',
    'state',
  ],
  'follower: an installation is acknowledged before its flush': [
    follower('a duplicate snapshot'),
    raftInstallation,
    'await core.log.flush({ operation })',
    '',
  ],
}
