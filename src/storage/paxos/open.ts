/** Opens the log and the snapshots of a Paxos node. If `build` throws, nothing is left open. */
import { bytesCodec } from '../../base/codec/index.ts'
import { Path } from '../../base/files/index.ts'
import {
  buildOnLog,
  type EngineKind,
  type LogStore,
  type OpenLogOptions,
  openGroupLog,
  openLog,
  readCodecName,
  readKind,
  type SharedJournal,
  type SharedLogOptions,
} from '../log/index.ts'
import { SnapshotStore } from '../snapshots/index.ts'
import { PaxosCore, paxosMetaKeys } from './core.ts'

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

/**
 * Reads the log of a `PaxosStorage` or an `Acceptor`, for a tool that has none of the application's codecs. Do not
 * write through the result.
 */
export function readPaxosStore(log: LogStore): PaxosCore<Uint8Array, Uint8Array> {
  const named = (key: string) => ({ ...bytesCodec, name: readCodecName(log, key) })
  return new PaxosCore(
    { log },
    {
      kind: readKind(log) === 'acceptor' ? 'acceptor' : 'paxos',
      entryCodec: named(paxosMetaKeys.entryCodec),
      snapshotCodec: named(paxosMetaKeys.snapshotCodec),
      strict: true,
      allowUncoveredTrims: false,
    },
  )
}
