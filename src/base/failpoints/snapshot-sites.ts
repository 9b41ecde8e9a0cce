/** Failpoint sites of the snapshot store. */
import type { FailpointSite } from '../../../failpoints/index.ts'

/** The name of a failpoint in {@link snapshotSites}. */
export type SnapshotSite =
  | 'snapshot.create'
  | 'snapshot.write'
  | 'snapshot.finish.before_sync'
  | 'snapshot.finish.before_publish'
  | 'snapshot.finish.after_publish'
  | 'snapshot.open'
  | 'snapshot.read'
  | 'snapshot.remove'

interface SnapshotFailpointSite extends FailpointSite {
  readonly name: SnapshotSite
}

const snapshotFails =
  'the snapshot fails and leaves no files, and the store remains usable; ' +
  'return(EIO) or return(ENOSPC) simulates that disk error'
const reportedAsCorrupt = 'the snapshot is reported as corrupt'

/** The failpoints of a snapshot store, by name. */
export const snapshotSites: readonly SnapshotFailpointSite[] = [
  {
    name: 'snapshot.create',
    description: 'Before the staging directory of a snapshot is created.',
    onReturn: snapshotFails,
  },
  {
    name: 'snapshot.write',
    description: 'Before a chunk of snapshot data is written to the staging directory.',
    onReturn: snapshotFails,
  },
  {
    name: 'snapshot.finish.before_sync',
    description: 'After all snapshot data is written, before it is synced.',
    onReturn: snapshotFails,
  },
  {
    name: 'snapshot.finish.before_publish',
    description: 'After the data, metadata and staging directory are synced, before the rename.',
    onReturn: snapshotFails,
  },
  {
    name: 'snapshot.finish.after_publish',
    description: 'After a snapshot is renamed into place, before its parent directory is synced.',
    onReturn: `the rename is undone, ${snapshotFails}`,
  },
  {
    name: 'snapshot.open',
    description: 'Before a snapshot is opened for reading.',
    onReturn: reportedAsCorrupt,
  },
  {
    name: 'snapshot.read',
    description: 'Before a chunk of snapshot data is read.',
    onReturn: reportedAsCorrupt,
  },
  {
    name: 'snapshot.remove',
    description: 'Before a snapshot is renamed for deletion.',
    onReturn: 'the removal fails and the snapshot remains; return(EIO) simulates that disk error',
  },
]
