/**
 * A backup is one snapshot in one file:
 *
 *     "holdfast backup\n"
 *     u32, big-endian        the length of the header
 *     header                 a checksummed frame: the format version in one byte, then a `Backup` in CBOR
 *     data                   the state machine's bytes, whose length and SHA-256 the header states
 */
import { createHash, randomBytes } from 'node:crypto'
import { createCborCodec, FormatVersionError, HoldfastError } from 'holdfast'
import { CliUsageError, type Progress, type ReportFields } from 'holdfast/cli'
import {
  bestEffort,
  compareBytes,
  decodeFrame,
  encodeFrame,
  flushDirectorySync,
  formatFrameError,
  GrowingFile,
  makeDirectoryDurable,
  Path,
  readFileSync,
} from 'holdfast/internal'
import type { SnapshotInfo } from 'holdfast/raft'
import type { BackupOrigin } from '../index.ts'

export interface Backup {
  readonly origin: BackupOrigin
  readonly snapshot: SnapshotInfo
}

const magic = Buffer.alloc(16, 'holdfast backup\n')
const version = 1
const headerOffset = magic.length + 4
/** More than the metadata of any snapshot needs. */
const maxHeaderBytes = 32 * 1024 * 1024
const chunkBytes = 1024 * 1024
const codec = createCborCodec<Backup>()

class InvalidBackupError extends HoldfastError {
  readonly code = 'HOLDFAST_INVALID_BACKUP'
  readonly reason = 'corrupt'

  constructor(path: Path, problem: string) {
    super(`${path} is not an intact backup: ${problem}. Use another backup`)
  }
}

export function assertNewFile(path: Path): void {
  if (path.exists()) throw new CliUsageError(`${path} already exists: specify a new file`)
}

/** Writes a temporary file, reads it back, and only then durably gives it the name `path`. */
export async function writeBackup(
  path: Path,
  backup: Backup,
  data: AsyncIterable<Uint8Array>,
  progress: Progress,
): Promise<void> {
  const header = encodeFrame(magic, Buffer.concat([Uint8Array.of(version), codec.encode(backup)]))
  const length = Buffer.alloc(4)
  length.writeUInt32BE(header.length)
  makeDirectoryDurable(path.parent)
  const temporary = new Path(`${path}.unfinished-${randomBytes(4).toString('hex')}`, path.fileSystem)
  const file = new GrowingFile(temporary)
  try {
    progress.begin(`Writing ${path}`, backup.snapshot.bytes)
    await file.append([magic, length, header])
    for await (const chunk of data) {
      await file.append([chunk])
      progress.advance(chunk.length)
    }
    await file.finish()
    for (const _chunk of parse(temporary, progress).data);
    assertNewFile(path)
    temporary.renameTo(path)
    flushDirectorySync(path.parent)
  } catch (error) {
    // The command reports the first error, and no command accepts a file that remains.
    bestEffort(() => temporary.unlink())
    throw error
  } finally {
    await file.close()
  }
}

/**
 * Reads the header. `data` is verified at its end, so trust none of it before then.
 *
 * @throws {InvalidBackupError} If the file is damaged, incomplete or no backup. Iterating `data` can throw it too.
 * @throws {FormatVersionError} If a newer version of Holdfast wrote it.
 */
export function readBackup(path: Path, progress: Progress): Backup & { readonly data: Iterable<Uint8Array> } {
  if (/\.unfinished-[\da-f]{8}$/.test(path.absolute))
    throw new InvalidBackupError(path, 'the command that wrote it has not finished')
  return parse(path, progress)
}

function parse(path: Path, progress: Progress): ReturnType<typeof readBackup> {
  const start = readFileSync(path, 0, headerOffset)
  if (start.length < headerOffset || compareBytes(magic, start.subarray(0, magic.length)) !== 0)
    throw new InvalidBackupError(path, 'it does not begin like a file from "holdfast-cluster backup"')
  const dataOffset = headerOffset + Math.min(start.readUInt32BE(magic.length), maxHeaderBytes)
  const { payload, error } = decodeFrame(magic, readFileSync(path, headerOffset, dataOffset))
  if (error) throw new InvalidBackupError(path, `its header has ${formatFrameError(error)}`)
  if (payload[0] !== version)
    throw new FormatVersionError(path.absolute, payload[0] ?? 0, version, 'the backup')
  const backup = codec.decode(payload.subarray(1))
  progress.begin(`Reading ${path}`, backup.snapshot.bytes)
  return { ...backup, data: readVerified(path, dataOffset, backup.snapshot, progress) }
}

/** Yields a file from `offset` on. Throws `InvalidBackupError` unless that part has the given size and hash. */
function* readVerified(
  path: Path,
  offset: number,
  { bytes, sha256 }: Pick<SnapshotInfo, 'bytes' | 'sha256'>,
  progress: Progress,
): Generator<Uint8Array> {
  const size = path.stat()?.size ?? 0
  if (size !== offset + bytes)
    throw new InvalidBackupError(path, `it has ${size} bytes, expected ${offset + bytes}`)
  const hash = createHash('sha256')
  for (let from = offset; from < size; from += chunkBytes) {
    const chunk = readFileSync(path, from, Math.min(from + chunkBytes, size))
    hash.update(chunk)
    progress.advance(chunk.length)
    yield chunk
  }
  const actual = hash.digest('hex')
  if (actual !== sha256)
    throw new InvalidBackupError(path, `its data has SHA-256 ${actual}, expected ${sha256}`)
}

export function describeBackup({ origin, snapshot }: Backup): string {
  const time = new Date(snapshot.createdAt).toISOString()
  return `backup of ${origin.protocol} cluster "${origin.cluster}" as of ${time}`
}

/** Returns those fields of a member's position that a backup has. All of its entries are committed. */
export function positionOfBackup({ origin, snapshot: { index, term } }: Backup): ReportFields {
  return origin.protocol === 'raft' ? { lastEntry: { index, term } } : { decidedIndex: index }
}
