/** A backup's manifest: one line of JSON that lists every file, then a line with the SHA-256 of the first. */
import { createHash } from 'node:crypto'
import {
  createFileSync,
  flushDirectorySync,
  flushFileSync,
  manifestName,
  type Path,
  readFileSync,
  readFullySync,
} from '../../base/files/index.ts'
import { FormatVersionError, HoldfastError } from '../../base/index.ts'
import type { Progress } from '../progress.ts'
import type { Gap } from '../stores/log-store.ts'
import { type Alias, isStoreEntry } from '../stores/walk-tree.ts'

const version = 1

export interface BackupInfo {
  /** Whether the application backs up its own state. */
  readonly hasExternalState: boolean
  /** Descriptions of the data that `salvage` could not copy. */
  readonly lost: readonly string[]
  /** Symbolic links within the node's directory, which `restore` recreates. */
  readonly aliases: readonly Alias[]
  /** The gaps in each salvaged log. */
  readonly gaps: Readonly<Record<string, readonly Gap[]>>
}

interface Manifest extends BackupInfo {
  readonly version: number
  readonly files: readonly { readonly path: string; readonly bytes: number; readonly sha256: string }[]
}

class InvalidBackupError extends HoldfastError {
  readonly code = 'HOLDFAST_INVALID_BACKUP'
  readonly reason = 'corrupt'

  constructor(root: Path, problem: string) {
    super(
      `${root} is not an intact backup: ${problem}. Use another backup, or run "holdfast salvage" on this one and restore the result`,
    )
  }
}

/**
 * Makes all files in `root` durable, including writes that their stores did not need to flush, and lists
 * them.
 */
export function writeManifest(root: Path, info: BackupInfo, progress: Progress): void {
  const sized = listFiles(root).map((path) => ({ path, bytes: root.join(path).stat()?.size ?? 0 }))
  progress.begin('Writing the manifest', totalBytes(sized))
  const files = sized.map((file) => ({ ...file, sha256: hashFile(root.join(file.path), progress) }))
  for (const { path } of files) {
    flushFileSync(root.join(path))
    flushDirectorySync(root.join(path).parent)
  }
  const json = JSON.stringify({ version, ...info, files } satisfies Manifest)
  createFileSync(root.join(manifestName), Buffer.from(withChecksum(json)))
}

/** Compares every file with the manifest. @throws {InvalidBackupError} On any difference. */
export function verifyBackupManifest(root: Path, progress: Progress): BackupInfo {
  if (!root.join(manifestName).exists()) throw new InvalidBackupError(root, `${manifestName} is missing`)
  const text = readFileSync(root.join(manifestName)).toString()
  const [json = ''] = text.split('\n')
  if (text !== withChecksum(json)) throw new InvalidBackupError(root, `${manifestName} fails its checksum`)
  const manifest = JSON.parse(json) as Manifest
  if (manifest.version !== version)
    throw new FormatVersionError(root.absolute, manifest.version, version, manifestName)
  progress.begin('Checking the manifest', totalBytes(manifest.files))
  for (const { path, sha256 } of manifest.files) {
    if (!root.join(path).exists()) throw new InvalidBackupError(root, `${path} is missing`)
    if (hashFile(root.join(path), progress) !== sha256)
      throw new InvalidBackupError(root, `${path} fails its checksum`)
  }
  const listed = new Set([manifestName, ...manifest.files.map(({ path }) => path)])
  const extra = listFiles(root).find(
    (path) => !listed.has(path) && path.split('/').some((name) => isStoreEntry({ name, kind: 'file' })),
  )
  if (extra !== undefined) throw new InvalidBackupError(root, `${extra} is not in the manifest`)
  return manifest
}

function withChecksum(json: string): string {
  return `${json}\n${createHash('sha256').update(json).digest('hex')}\n`
}

function totalBytes(files: readonly { readonly bytes: number }[]): number {
  return files.reduce((sum, { bytes }) => sum + bytes, 0)
}

function listFiles(directory: Path): string[] {
  return directory.entries().flatMap(({ name, kind }) => {
    if (name === 'lost+found') return []
    return kind === 'directory' ? listFiles(directory.join(name)).map((inner) => `${name}/${inner}`) : [name]
  })
}

function hashFile(path: Path, progress: Progress): string {
  const hash = createHash('sha256')
  const buffer = Buffer.allocUnsafe(256 * 1024)
  return path.withFile('read', (file) => {
    for (let position = 0; ; position += buffer.length) {
      const chunk = readFullySync(file, buffer, position)
      if (chunk.length === 0) return hash.digest('hex')
      hash.update(chunk)
      progress.advance(chunk.length)
    }
  })
}
