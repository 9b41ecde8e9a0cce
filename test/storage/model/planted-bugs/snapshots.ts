/** The planted bugs of `src/storage/snapshots`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { follower, groups, paxosFollower, snapshots } from './common-tests.ts'

const retention = ['retention', 'removal spares'] as const
const snapshotCalls = 'src/storage/snapshots/snapshot-calls.ts'

export const snapshotsBugs: ModelBugs = {
  'snapshots removed before the log is flushed': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'await this.#log.flush()',
    '',
  ],
  'snapshots below the purge boundary kept': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'this.#isPurged(found.id) || ',
    '',
  ],
  'retain trusts the newest snapshot': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'survivor === undefined || survivor === verified',
    'true',
  ],
  'remove trusts the surviving snapshot': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'if (survivor === verified) break',
    'break',
  ],
  'overlapping removals rely on each other': [
    retention,
    'src/storage/snapshots/snapshot-store.ts',
    'for (const id of ids) this.#hiddenIds.add(id)',
    '',
  ],
  'snapshot chunk not copied': [
    snapshots,
    'src/storage/snapshots/snapshot-writer.ts',
    'super.write(copyChunk(chunk)',
    'super.write(chunk',
  ],
  'snapshot membership not copied': [
    snapshots,
    'src/storage/snapshots/snapshot-info.ts',
    "copyBytes('membership', membership)",
    'membership',
  ],
  'snapshot reader shares its metadata': [
    snapshots,
    'src/storage/snapshots/snapshot-reader.ts',
    'structuredClone(info)',
    'info',
  ],
  'groups: a snapshot is read without a flush': [
    groups,
    'src/storage/snapshots/snapshot-reader.ts',
    'await deps.flush()',
    '',
  ],
  'groups: a snapshot is published in an unflushed directory': [
    groups,
    'src/storage/snapshots/snapshot-writer.ts',
    'await this.#deps.flushParents()',
    '',
  ],
  'follower: the SHA-256 is not compared': [
    follower('sources that fail'),
    'src/storage/snapshots/snapshot-writer.ts',
    'info.sha256 !== sha256',
    'false',
  ],
  'follower: a compaction makes no room': [
    follower('a later compaction'),
    snapshotCalls,
    'await this.#keepOnly(previous, meta.index)',
    '',
  ],
  'follower: a compaction purges through the new snapshot': [
    follower('the first compaction'),
    snapshotCalls,
    'if (!keepPrevious) await this.#keepOnly',
    'await this.#keepOnly',
  ],
  'follower: snapshots are written at the same time': [
    follower('a stalled transfer'),
    snapshotCalls,
    'readonly #turns = new Mutex()',
    'get #turns() { return new Mutex() }',
  ],
  'follower: a duplicate is acknowledged before its entries are durable': [
    follower('a duplicate snapshot'),
    snapshotCalls,
    'await this.#log.flush()\n      return',
    'return',
  ],
  'follower: an overtaken snapshot stays': [
    follower('entries that overtake'),
    snapshotCalls,
    'if (!isInstalled)',
    'if (false)',
  ],
  'follower: an unreadable snapshot is reported as missing': [
    follower('an installation'),
    'src/storage/snapshots/snapshot-store.ts',
    'if (failure !== undefined) throw failure',
    '',
  ],
  'follower: a recovery reads the snapshots twice': [
    follower('a restore at the start'),
    'src/storage/snapshots/recovery.ts',
    'candidates = inspected',
    'candidates = store.inspectAll()',
  ],
  'follower: the files that an error has left take the room of a snapshot': [
    follower('a later compaction'),
    'src/storage/snapshots/snapshot-store.ts',
    'this.#removeLeftovers()',
    '',
  ],
  'Paxos follower: a duplicate is acknowledged before its entries are durable': [
    paxosFollower('a duplicate snapshot'),
    snapshotCalls,
    'await this.#log.flush()\n      return',
    'return',
  ],
}
