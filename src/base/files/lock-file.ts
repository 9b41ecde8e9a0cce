/**
 * The content of `holdfast.lock`. Each of its two sectors holds one line of JSON, and a line with its CRC-32.
 *
 * The first sector is written only by blocking calls, under the lock. The second holds the {@link Progress},
 * which is written asynchronously. Closing the store cannot wait for that write, so it may complete after
 * another owner has taken the lock. Such a late write is harmless: a reader uses the second sector only if it
 * names the same store as the first, and only for values that are ahead of those in the first.
 */
import { crc32 } from 'node:zlib'
import { hasCode, type LockOwner } from '../index.ts'
import type { OpenFile } from './file-system.ts'
import type { Path } from './path.ts'
import { readFullySync, writeFully, writeFullySync } from './read-write.ts'

export const lockFileName = 'holdfast.lock'

/**
 * The name of the subdirectory in which a restore builds a store, before it moves the files up into the store's
 * directory. While it exists, no store opens or is created there, so its durable removal commits the restore.
 */
export const unfinishedRestoreName = 'holdfast.restoring'
/** A record fills exactly one sector, so that an update is atomic and needs no free space. */
const sectorBytes = 512

/** A segment number and an offset; for LMDB, a transaction id and 0. */
export type DurableEnd = readonly [number, number]

export interface LockContent {
  /**
   * Id of the store created in this directory. It distinguishes a store that lost its files from a new one.
   */
  readonly store?: string | undefined
  /** A position up to which the store was durable. Recovering less than this means corruption. */
  readonly durableEnd?: DurableEnd | undefined
  /** The last owner that has not closed the store. It may have been killed. */
  readonly owner?: LockOwner | undefined
  /** Incremented whenever the owner may overwrite a pinned file, so that readers can detect it. */
  readonly ignoredPins?: number | undefined
  /**
   * The time at which this record was last written, in Unix milliseconds. An owner updates it only after it
   * has made every file of the store durable.
   */
  readonly flushedAtMs?: number | undefined
  /** Set once the store was given up. Whatever remains of its files must be deleted before a new one is created. */
  readonly isDiscarded?: true | undefined
}

type Progress = Pick<LockContent, 'store' | 'durableEnd' | 'flushedAtMs'>

/** Reads the lock file without locking it. A missing or corrupt file has no content. */
export function readLockFile(directory: Path): LockContent {
  try {
    return directory.join(lockFileName).withFile('read', readLockContent)
  } catch (error) {
    if (hasCode(error, 'ENOENT', 'ENOTDIR')) return {}
    throw error
  }
}

export function readLockContent(file: OpenFile): LockContent {
  const bytes = readFullySync(file, Buffer.alloc(2 * sectorBytes), 0)
  const content = decodeSector(bytes.subarray(0, sectorBytes))
  const { store, durableEnd, flushedAtMs = 0 }: Progress = decodeSector(bytes.subarray(sectorBytes))
  if (store === undefined || store !== content.store || durableEnd === undefined) return content
  const [sequence, offset] = content.durableEnd ?? [0, 0]
  const isAhead = (durableEnd[0] - sequence || durableEnd[1] - offset) > 0
  return {
    ...content,
    ...(isAhead && { durableEnd }),
    flushedAtMs: Math.max(flushedAtMs, content.flushedAtMs ?? 0),
  }
}

export function writeLockContent(file: OpenFile, content: LockContent): void {
  writeFullySync(file, encodeSector(content), 0)
}

export function writeProgress(file: OpenFile, { store, durableEnd, flushedAtMs }: Progress): Promise<void> {
  return writeFully(file, [encodeSector({ store, durableEnd, flushedAtMs })], sectorBytes)
}

/** Allocates the second sector, so that {@link writeProgress} works on a full disk. */
export function clearProgress(file: OpenFile): void {
  writeFullySync(file, encodeSector({}), sectorBytes)
}

function decodeSector(bytes: Buffer): LockContent {
  const [json = '', checksum = ''] = bytes.toString().split('\n')
  return json !== '' && checksum.trim() === String(crc32(json)) ? (JSON.parse(json) as LockContent) : {}
}

function encodeSector(content: LockContent): Buffer {
  const json = JSON.stringify(content)
  const bytes = Buffer.alloc(sectorBytes, ' ')
  bytes.write(`${json}\n${crc32(json)}\n`)
  return bytes
}

/** Returns whether a store was ever created in `directory`. */
export function hasStoreId(directory: Path): boolean {
  return readLockFile(directory).store !== undefined
}
