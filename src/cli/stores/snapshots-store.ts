import { createHash } from 'node:crypto'
import { hasCode, makeDirectoryDurable, type Path } from '../../base/files/index.ts'
import { SnapshotError } from '../../base/index.ts'
import { decodeControlRecord } from '../../state/replica/index.ts'
import {
  listSnapshotDirectories,
  type SnapshotFile,
  type SnapshotInfo,
  SnapshotStore,
  StagedDirectory,
  stripStateSuffix,
} from '../../storage/snapshots/index.ts'
import type { Progress } from '../progress.ts'
import { summarizeControl } from './replica-records.ts'
import {
  type IntegrityError,
  isIntegrityError,
  type ReportFields,
  type Store,
  tryRead,
  tryReadAsync,
} from './store.ts'

const chunkBytes = 1024 * 1024

/** Pins the current snapshots, so that they stay readable if their owner removes them. */
export function openSnapshots(directory: Path): Store {
  const { files, openErrors } = pinSnapshots(directory)
  const list = files.map(({ info }) => info)
  const corruptIds = new Set<string>()
  const [newest] = list
  const fileBytes = list.reduce((sum, { bytes }) => sum + bytes, 0)
  return {
    kind: 'snapshots',
    unit: 'snapshots',
    get snapshots() {
      return list.filter(({ id }) => !corruptIds.has(id))
    },
    workUnits: fileBytes,
    openErrors,
    summary: () => ({
      snapshots: list.length,
      newest: newest && tryRead(() => describePosition(newest)),
      members: newest?.membership && { index: newest.index, data: newest.membership },
      fileBytes,
    }),
    async *items(progress) {
      for (const file of files) {
        const { id, bytes, createdAt, membership } = file.info
        const error = await tryReadAsync(() => readVerified(file, progress))
        if (error) corruptIds.add(id)
        yield error ??
          tryRead(() => ({
            ...describePosition(file.info),
            fileBytes: bytes,
            createdAt: new Date(createdAt).toISOString(),
            id,
            data: membership,
          }))
      }
    },
    async copyTo(target, progress) {
      const results = []
      for (const file of files) results.push(await tryReadAsync(() => copySnapshot(file, target, progress)))
      return results.filter(isIntegrityError)
    },
    close() {
      for (const file of files) void file.close()
    },
  }
}

function describePosition({ id, index, term, control }: SnapshotInfo): ReportFields {
  return control ? summarizeControl(decodeControlRecord(control, id)) : { index, term }
}

function pinSnapshots(directory: Path): { files: SnapshotFile[]; openErrors: IntegrityError[] } {
  const store = SnapshotStore.view(directory.absolute, {
    name: directory.absolute,
    fileSystem: directory.fileSystem,
  })
  const files: SnapshotFile[] = []
  const openErrors: IntegrityError[] = []
  const tried = new Set<string>()
  // If a snapshot vanishes before it is pinned, list again to find the one that superseded it.
  for (let isOutdated = true; isOutdated; ) {
    isOutdated = false
    for (const id of listSnapshotDirectories(directory).filter(
      (name) => stripStateSuffix(name) === name && !tried.has(name),
    )) {
      tried.add(id)
      try {
        files.push(store.openFile(id))
      } catch (error) {
        if ((error instanceof SnapshotError || hasCode(error, 'ENOENT')) && !directory.join(id).exists())
          isOutdated = true
        else if (isIntegrityError(error)) openErrors.push(error)
        else throw error
      }
    }
  }
  return { files: files.sort((a, b) => (a.info.id < b.info.id ? 1 : -1)), openErrors }
}

async function readVerified(
  file: SnapshotFile,
  progress: Progress,
  sink?: StagedDirectory,
): Promise<undefined> {
  const { bytes, sha256 } = file.info
  const hash = createHash('sha256')
  for (let position = 0; position < bytes; position += chunkBytes) {
    const chunk = await file.read(position, Math.min(chunkBytes, bytes - position))
    hash.update(chunk)
    await sink?.append([chunk])
    progress.advance(chunk.length)
  }
  const actual = hash.digest('hex')
  if (actual !== sha256)
    throw file.markCorrupt('corrupt', `its data has SHA-256 ${actual}, expected ${sha256}`)
}

async function copySnapshot(file: SnapshotFile, target: Path, progress: Progress): Promise<void> {
  makeDirectoryDurable(target)
  const staged = new StagedDirectory(target, file.info)
  try {
    await readVerified(file, progress, staged)
    await staged.seal()
    staged.publish()
    await staged.flushParent()
  } finally {
    await staged.close()
    staged.discard()
  }
}
