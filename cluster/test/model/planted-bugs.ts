/**
 * Bugs that the models of replicas, tools and backups must find unaided. Plant one with `HOLDFAST_BUG='name' npx vitest
 * run cluster/test/model/NAME.model`.
 */
import type { ModelBugs } from '../../../test/support/model-bugs.ts'

const replica = ['replica', 'a replica recovers'] as const
const copied = ['copies', 'opening makes'] as const
const busy = ['tools', 'verify passes on busy nodes'] as const
const interrupted = ['backup', 'is interrupted'] as const
const opens = ['tools', 'verify passes exactly'] as const
const damagedBackup = ['backup', 'reject a backup'] as const
const gaps = ['tools', 'dump prints'] as const

export const plantedBugs: ModelBugs = {
  'a copied journal is not flushed': [
    copied,
    'src/storage/journal/copied-store.ts',
    '(segment|reserve|value|checkpoint)',
    '(reserve)',
  ],
  'the name of a copied store is not flushed': [
    copied,
    'src/base/files/copied-files.ts',
    'parents.push(path.parent)',
    '',
  ],
  'verify ignores a concurrent purge': [
    busy,
    'src/cli/stores/capture.ts',
    'isOvertaken(node, earlier)',
    'false',
  ],
  'pinned segments recycled': [
    busy,
    'src/base/files/pins.ts',
    "tryLockIfSupported(file, 'shared') !== false &&",
    '',
  ],
  'a view opens a file that Windows is deleting': [
    busy,
    'src/storage/journal/consistent-view.ts',
    "'ENOENT', 'EPERM'",
    "'ENOENT'",
  ],
  'logs paired with the first state': [
    busy,
    'src/cli/stores/nodes.ts',
    'parts.get(location)?.state',
    '[...parts.values()][0]?.state',
  ],
  'verify ignores the time of a state': [
    opens,
    'cluster/src/cli/replica-records.ts',
    "plan.kind === 'restore'",
    'true',
  ],
  'verify counts a corrupt snapshot': [opens, 'src/cli/stores/snapshots-store.ts', 'corruptIds.add(id)', ';'],
  'verify passes a node without its state': [opens, 'src/cli/check-stores.ts', "check.missing = 'state'", ''],
  'lost+found searched': [busy, 'src/cli/stores/walk-tree.ts', "|| entry.name === 'lost+found'", ''],
  'backup checksums ignored': [damagedBackup, 'cluster/src/cli/backup-file.ts', '!== sha256', "=== ''"],
  'dump stops at a bad sector': [gaps, 'src/cli/stores/bad-sectors.ts', '!isMediaError(error)', 'true'],
  'salvage needs a header': [
    gaps,
    'src/storage/journal/salvage.ts',
    'if (recorded !== undefined) return recorded',
    '',
  ],
  'R1: entries applied before they are durable': [
    replica,
    'cluster/src/replica/replica-log.ts',
    'storage.durable.index',
    'log.lastIndex',
  ],
  'R2: control record without a sync': [
    replica,
    'cluster/src/replica/compactor.ts',
    'machine.disk?.flush()',
    'undefined',
  ],
  'R3: purge behind the machine without a record': [
    replica,
    'cluster/src/replica/compactor.ts',
    'writeReserved(controlRecordKey',
    "writeReserved('holdfast.unused'",
  ],
  'R4: restore before the log is durable': [
    replica,
    'cluster/src/replica/apply-loop.ts',
    'await log.flush(index)',
    '',
  ],
  'a later control record is replayed': [
    opens,
    'src/storage/snapshots/recovery.ts',
    '&& record.index <= state.index',
    '',
  ],
  'backup not flushed': [interrupted, 'cluster/src/cli/backup-file.ts', 'await file.finish()', ''],
  'name of a backup not flushed': [
    interrupted,
    'cluster/src/cli/backup-file.ts',
    'flushDirectorySync(path.parent)',
    '',
  ],
  'end of a restore not flushed': [
    interrupted,
    'cluster/src/cli/restore.ts',
    'flushDirectorySync(target)\n  return',
    'return',
  ],
  'unfinished restore opened': [
    interrupted,
    'src/base/files/owner-lock.ts',
    'directory.names().includes(unfinishedRestoreName)',
    'false',
  ],
}
