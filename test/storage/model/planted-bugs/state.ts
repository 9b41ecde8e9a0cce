/** The planted bugs of `src/state`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { follower } from './common-tests.ts'

const applier = 'src/state/applier.ts'

export const stateBugs: ModelBugs = {
  'the close of a file state hides a failed flush': [
    ['stores', 'file state machine matches'],
    'src/state/kv/file-state/files-backend.ts',
    'this.#journal.abort()\n      throw error',
    'this.#journal.abort()',
  ],
  'the close of an LMDB state hides a failed flush': [
    ['more-stores', 'LMDB state machine matches'],
    'src/state/kv/lmdb-state/buffered-backend.ts',
    '!== undefined) await this.flush()',
    '!== undefined) await this.flush().catch(() => undefined)',
  ],
  'follower: entries are applied before their flush': [
    follower('overlapping calls'),
    'src/state/applied-log.ts',
    'index > storage.durable.index',
    'false',
  ],
  'follower: a start does not count the stored entries': [
    follower('a later compaction'),
    applier,
    'this.#at.index < this.#committedIndex',
    'false',
  ],
  'a key-value store flushes half of a batch': [
    ['allocations', 'a key-value store in LMDB survives'],
    'src/state/kv/lmdb-state/buffered-backend.ts',
    "this.#failure = toInDoubtError({ log: this.name, operation: 'apply' }, cause)",
    'throw cause',
  ],
}
