/** Opens the log and the snapshots of a Paxos node. If `build` throws, nothing is left open. */
import { Path } from '../../base/files/index.ts'
import {
  buildOnLog,
  type EngineKind,
  type LogStore,
  type OpenLogOptions,
  openGroupLog,
  openLog,
  type SharedJournal,
  type SharedLogOptions,
} from '../log/index.ts'
import { SnapshotStore } from '../snapshots/index.ts'

/** @param home The directory of the node or group. */
type Build<Storage> = (deps: { log: LogStore; snapshots: SnapshotStore }, home: Path) => Storage

export function openNode<Storage>(
  directory: string,
  options: OpenLogOptions,
  kind: EngineKind,
  build: Build<Storage>,
): Storage {
  // Open the log first, because its lock also protects the snapshots.
  const log = openLog(directory, options)
  const home = new Path(directory, options.fileSystem)
  return buildOnLog(log, kind, () =>
    build({ log, snapshots: SnapshotStore.openIn(home, 'node', log.name) }, home),
  )
}

export function openGroup<Storage>(
  journal: SharedJournal,
  name: string,
  options: SharedLogOptions,
  kind: EngineKind,
  build: Build<Storage>,
): Storage {
  let snapshots: SnapshotStore | undefined
  const { log, home } = openGroupLog(journal, name, options, () => snapshots?.close())
  return buildOnLog(log, kind, () => {
    snapshots = SnapshotStore.openIn(home, 'group', log.name)
    return build({ log, snapshots }, home)
  })
}
