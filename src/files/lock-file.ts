/** The content of `holdfast.lock`: one line of JSON, followed by a line with its CRC-32. */
import { crc32 } from 'node:zlib'
import type { LockOwner } from '../base/index.ts'
import { hasCode, type OpenFile } from './file-system.ts'
import type { Path } from './path.ts'
import { readFullySync, writeFullySync } from './read-write.ts'

export const lockFileName = 'holdfast.lock'
/** The file that describes a backup, in its top directory. */
export const manifestName = 'holdfast.manifest'
/** Exactly one sector, so that an update is atomic and needs no free space. */
const lockFileBytes = 512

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
  /** When an owner that had made every file durable last wrote this record, in Unix milliseconds. */
  readonly flushedAtMs?: number | undefined
  /** Set once the store was given up. Whatever remains of its files must be deleted before a new one is created. */
  readonly isDiscarded?: true | undefined
  /** Present in a backup: its creation time in ISO 8601. */
  readonly backup?: string | undefined
}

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
  const [json = '', checksum = ''] = readFullySync(file, Buffer.alloc(lockFileBytes), 0)
    .toString()
    .split('\n')
  return json !== '' && checksum.trim() === String(crc32(json)) ? (JSON.parse(json) as LockContent) : {}
}

export function writeLockContent(file: OpenFile, content: LockContent): void {
  const json = JSON.stringify(content)
  const bytes = Buffer.alloc(lockFileBytes, ' ')
  bytes.write(`${json}\n${crc32(json)}\n`)
  writeFullySync(file, bytes, 0)
}

/** Marks `directory` as a backup, which can be inspected but not opened. The caller flushes the directory. */
export function markBackup(directory: Path): void {
  directory.join(lockFileName).withFile('create', (file) => {
    writeLockContent(file, { ...readLockContent(file), owner: undefined, backup: new Date().toISOString() })
    file.flushSync()
  })
}

/** Returns whether a store was ever created in `directory`. */
export function hasStoreId(directory: Path): boolean {
  return readLockFile(directory).store !== undefined
}
