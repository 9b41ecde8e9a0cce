import type { Path } from '../../base/files/index.ts'
import { hasCode, SnapshotError } from '../../base/index.ts'
import {
  listSnapshotNames,
  type SnapshotInfo,
  type SnapshotReader,
  SnapshotStore,
  stripStateSuffix,
} from '../../storage/snapshots/index.ts'
import type { ToolExtension } from '../extension.ts'
import type { Progress } from '../progress.ts'
import {
  type IntegrityError,
  isIntegrityError,
  type ReportFields,
  type Store,
  tryRead,
  tryReadAsync,
} from './store.ts'

/** Pins the current snapshots, so that they stay readable if their owner removes them. */
export function openSnapshots(directory: Path, extension: ToolExtension | undefined): Store {
  const describePosition = (info: SnapshotInfo): ReportFields =>
    extension?.describeSnapshot?.(info) ?? { index: info.index, term: info.term }
  const store = SnapshotStore.view(directory.absolute, { fileSystem: directory.fileSystem })
  const { readers, openErrors } = pinSnapshots(store, directory)
  const list = readers.map(({ info }) => info)
  const logIds = store.logIds()
  const corruptIds = new Set<string>()
  const [newest] = list
  const fileBytes = list.reduce((sum, { bytes }) => sum + bytes, 0)
  return {
    kind: 'snapshots',
    unit: 'snapshots',
    get snapshots() {
      return list.filter(({ id }) => !corruptIds.has(id))
    },
    logIds,
    workUnits: fileBytes,
    openErrors,
    summary: () => ({
      snapshots: list.length,
      newest: newest && tryRead(() => describePosition(newest)),
      members: newest?.membership && { index: newest.index, data: newest.membership },
      fileBytes,
      logId: logIds.join(', ') || undefined,
    }),
    async *items(progress) {
      for (const reader of readers) {
        const { id, bytes, createdAt, membership } = reader.info
        const error = await tryReadAsync(() => readToEnd(reader, progress))
        if (error) corruptIds.add(id)
        yield error ??
          tryRead(() => ({
            ...describePosition(reader.info),
            fileBytes: bytes,
            createdAt: new Date(createdAt).toISOString(),
            id,
            data: membership,
          }))
      }
    },
    close: () => store.close(),
  }
}

function pinSnapshots(
  store: SnapshotStore,
  directory: Path,
): { readers: SnapshotReader[]; openErrors: IntegrityError[] } {
  const readers: SnapshotReader[] = []
  const openErrors: IntegrityError[] = []
  const tried = new Set<string>()
  // If a snapshot vanishes before it is pinned, list again to find the one that superseded it.
  for (let isOutdated = true; isOutdated;) {
    isOutdated = false
    for (const id of listSnapshotNames(directory).directories.filter(
      (name) => stripStateSuffix(name) === name && !tried.has(name),
    )) {
      tried.add(id)
      try {
        readers.push(store.open(id))
      } catch (error) {
        if (
          (error instanceof SnapshotError || hasCode(error, 'ENOENT')) &&
          !listSnapshotNames(directory).directories.includes(id)
        )
          isOutdated = true
        else if (isIntegrityError(error)) openErrors.push(error)
        else throw error
      }
    }
  }
  return { readers: readers.sort((a, b) => (a.info.id < b.info.id ? 1 : -1)), openErrors }
}

/** The reader verifies the data, and fails if it is corrupt. */
async function readToEnd(reader: SnapshotReader, progress: Progress): Promise<undefined> {
  for await (const chunk of reader) progress.advance(chunk.length)
}
