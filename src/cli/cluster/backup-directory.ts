/**
 * Reads the earlier format of a backup, which is no longer written: a copy of a member's directory. Its manifest
 * has one line of JSON that lists every file, and a line with the SHA-256 of the first.
 */
import { createHash } from 'node:crypto'
import { basename } from 'node:path'
import {
  flushDirectorySync,
  GrowingFile,
  lockFileName,
  makeDirectoryDurable,
  manifestName,
  type Path,
  readFileSync,
} from '../../base/files/index.ts'
import { type BackupOrigin, markRestored, openStore, readIdentity } from '../../cluster/index.ts'
import { openLogView } from '../../storage/log/index.ts'
import { CliUsageError } from '../errors.ts'
import type { Progress } from '../progress.ts'
import { InvalidBackupError, readVerified } from './backup-file.ts'

interface Manifest {
  /** Descriptions of the data that could not be copied. */
  readonly lost: readonly string[]
  readonly files: readonly { readonly path: string; readonly bytes: number; readonly sha256: string }[]
}

export async function unpackDirectory(
  source: Path,
  directory: Path,
  progress: Progress,
): Promise<BackupOrigin> {
  const { files } = readManifest(source)
  const { absolute, fileSystem } = directory
  const view = openLogView(source.absolute, { fileSystem: source.fileSystem })
  const origin = readIdentity(view)
  view.close()
  if (origin === undefined)
    throw new CliUsageError(`${source} is not the backup of a cluster member. Read it with "holdfast dump"`)
  // The lock files only mark the stores as a backup.
  for (const { path, ...expected } of files.filter(({ path }) => basename(path) !== lockFileName)) {
    progress.begin(`Copying ${path}`, expected.bytes)
    const copy = directory.join(path)
    makeDirectoryDurable(copy.parent)
    const file = new GrowingFile(copy)
    try {
      for (const chunk of readVerified(source.join(path), 0, expected, progress)) await file.append([chunk])
      await file.seal()
    } finally {
      await file.close()
    }
    flushDirectorySync(copy.parent)
  }
  const store = openStore(origin.protocol, absolute, { name: absolute, fileSystem })
  await markRestored(store, origin).finally(() => store.close())
  return origin
}

/** @throws {InvalidBackupError} If a file differs from the manifest. */
export function verifyManifest(root: Path, progress: Progress): void {
  for (const { path, ...expected } of readManifest(root).files)
    for (const _chunk of readVerified(root.join(path), 0, expected, progress));
}

function readManifest(root: Path): Manifest {
  if (!root.join(manifestName).exists())
    throw new CliUsageError(`${root} is a directory: specify a file from "holdfast backup"`)
  const [json = '', checksum] = readFileSync(root.join(manifestName)).toString().split('\n')
  if (checksum !== createHash('sha256').update(json).digest('hex'))
    throw new InvalidBackupError(root, `${manifestName} fails its checksum`)
  const manifest = JSON.parse(json) as Manifest
  if (manifest.lost.length > 0)
    throw new InvalidBackupError(root, `it was salvaged with losses (${manifest.lost[0]})`)
  if (manifest.files.some(({ path }) => path.includes('..')))
    throw new InvalidBackupError(root, `${manifestName} lists a file outside it`)
  return manifest
}
