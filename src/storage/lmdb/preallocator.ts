/**
 * Keeps zeros at the end of the data file, so that a full disk rejects a transaction before it begins, and
 * leaves a reserve for votes and deletions. If LMDB itself meets a full disk, the write is in doubt.
 *
 *     | pages in use, and free ones | estimate of the next transaction | reserve |
 *
 * Once the file cannot grow, its free pages count as room too, so the space of deleted entries can be used again.
 *
 * Every size here is an estimate of what LMDB will do, and may be wrong. That can only cause an error: the file
 * is opened with `O_APPEND`, so the kernel puts the zeros after whatever LMDB has written, on any thread.
 *
 * The reserve needs a file system that overwrites in place, unlike Btrfs.
 */
import { closeSync, constants, fstatSync, openSync, writeSync } from 'node:fs'
import { Path } from '../../base/files/index.ts'
import { hasCode } from '../../base/index.ts'
import { countFreePages } from './data-file.ts'
import type { NativeRoot } from './native.ts'

/**
 * How much of the reserve a transaction may use on a full disk. Each must leave room for those below it:
 *
 * - `normal` adds entries or other bulk data.
 * - `metadata` adds little, and may be what allows a trim, as a small snapshot does.
 * - `firstVote` adds one of the first few small values of a log.
 * - `essential` adds nothing, like a later vote, a promise or a trim.
 * - `collection` deletes garbage. It is last, so that a trim is a way out even if the others have taken too much.
 */
export type Priority = 'normal' | 'metadata' | 'firstVote' | 'essential' | 'collection'

/**
 * The room in KiB that a transaction of each priority must leave free. Even `collection` leaves some, for
 * LMDB's free list and for reopening the environment.
 */
const reserveKib = { normal: 1024, metadata: 768, firstVote: 512, essential: 256, collection: 64 } as const
/**
 * The additional room that `normal` and `metadata` transactions must leave for each database, because a log's
 * first vote may split a page and add a parent page.
 */
const reserveBytesPerDatabase = 2 * 4096
/** The part of the reserve that must be at the end of the file, for a free list that needs adjacent pages. */
const reserveBytesAtEnd = 256 * 1024
/** A larger value takes several adjacent pages. */
const maxBytesInPage = 4000
/** Even an empty transaction frees a few pages. */
const maxNegligiblePages = 16
const zeros = new Uint8Array(256 * 1024)
/** The pages that LMDB copies or splits to change one key, if the transaction shares the upper levels. */
const bytesPerKey = 3 * 4096

/** Estimates the space for putting or deleting one key at any place, with a value of `bytes`. */
export function bytesToWrite(bytes: number): number {
  return bytesPerKey + bytes
}

/**
 * The space for any change at one or two places of a log. LMDB copies the paths to them, in a tree of up to four
 * levels, and may split or merge pages along both.
 */
export const bytesPerRange: number = 4 * bytesToWrite(0)

/** Estimates the space for one of a series of adjacent keys, which has `bytes` together with its value. */
export function bytesToInsert(bytes: number): number {
  // Pages may be left half empty, and a split before the last key halves them again.
  return Math.min(4 * (bytes + 64), bytesToWrite(bytes))
}

/** Estimates by how much the free list grows when adjacent keys with values of `bytes` are deleted. */
export function bytesToFree(bytes: number): number {
  return 16 + bytes / 256
}

export interface SpaceEstimate {
  /** The file space that a transaction needs. */
  readonly bytes: number
  /** The part of it that needs adjacent pages, as a value larger than a page does. Default: all. */
  readonly contiguousBytes?: number
  /** Default: `normal`. */
  readonly priority?: Priority
}

/** Counts writes at any places of the trees. */
export class WriteTally {
  keys = 0
  addedBytes = 0
  contiguousBytes = 0

  /** @param bytes The size of a key with its value, or 0 for a deletion. */
  add(bytes: number): void {
    this.keys += 1
    if (bytes > 0) this.addedBytes += bytesToInsert(bytes)
    if (bytes > maxBytesInPage) this.contiguousBytes += bytesToInsert(bytes)
  }
}

/** A transaction was rejected because it might need more space than is available. Nothing was written. */
export class NoSpaceError extends Error {
  readonly code = 'ENOSPC'

  constructor({ bytes }: SpaceEstimate) {
    super(`ENOSPC: cannot reserve ${Math.ceil(bytes)} bytes in the data file because the disk is full`)
  }
}

export class Preallocator {
  /** The number of databases, on which the size of the reserve depends. */
  databaseCount = 0
  readonly #path: Path
  readonly #root: NativeRoot
  readonly #pageBytes: number
  readonly #descriptor: number

  /** @param path The data file that `root` has open. */
  constructor(path: string, root: NativeRoot) {
    this.#path = new Path(path)
    this.#root = root
    this.#pageBytes = root.getStats().pageSize
    this.#descriptor = openSync(path, constants.O_WRONLY | constants.O_APPEND)
  }

  /**
   * Extends the file until it has room for `bytes` and an intact reserve. Returns false if the disk is too full.
   *
   * @throws Other file system errors unchanged, such as `EROFS` after a read-only remount.
   */
  allocate(bytes: number): boolean {
    return this.extend(bytes) >= bytes
  }

  /** Like {@link allocate}, but returns the room beyond the reserve. It lasts until the next transaction. */
  extend(bytes: number): number {
    let missingBytes = bytes + this.#reserveBytes('normal') - this.#spareBytes()
    try {
      // Even an empty write reports a read-only file system.
      writeSync(this.#descriptor, zeros, 0, 0)
      while (missingBytes > 0) missingBytes -= writeSync(this.#descriptor, zeros)
    } catch (error) {
      if (!hasCode(error, 'ENOSPC', 'EDQUOT', 'EFBIG')) throw error
    }
    return bytes - missingBytes
  }

  /**
   * Like {@link allocate}, but on a full disk it counts free pages too, and the part of the reserve that the
   * transaction may use.
   *
   * @param canReusePages False while a reader may keep LMDB from reusing free pages.
   */
  hasRoom(
    { bytes, contiguousBytes = bytes, priority = 'normal' }: SpaceEstimate,
    canReusePages: boolean,
  ): boolean {
    if (this.allocate(bytes)) return true
    const spareBytes = this.#spareBytes()
    // Free pages may be scattered, so only the end of the file is certain to have adjacent ones.
    const keptAtEnd = priority === 'essential' ? 0 : reserveBytesAtEnd
    if (contiguousBytes > 0 && spareBytes - contiguousBytes < keptAtEnd) return false
    const missingPages = Math.ceil((bytes + this.#reserveBytes(priority) - spareBytes) / this.#pageBytes)
    return (
      missingPages <= 0 ||
      (canReusePages && countFreePages(this.#path, missingPages).reusable >= missingPages)
    )
  }

  /** Returns whether another transaction, even an empty one, would make more pages reusable. */
  hasRecentlyFreedPages(): boolean {
    return countFreePages(this.#path, 1).recent > maxNegligiblePages
  }

  /** Estimates the space for the writes of `tally`, which cannot copy more pages than exist. */
  estimate({ keys, addedBytes, contiguousBytes }: WriteTally): SpaceEstimate {
    const copiedBytes = Math.min(keys * bytesPerKey, this.#usedBytes())
    return { bytes: bytesPerRange + copiedBytes + addedBytes, contiguousBytes }
  }

  close(): void {
    closeSync(this.#descriptor)
  }

  #reserveBytes(priority: Priority): number {
    const databases = priority === 'normal' || priority === 'metadata' ? this.databaseCount : 0
    return reserveKib[priority] * 1024 + databases * reserveBytesPerDatabase
  }

  /** Returns the size of the file beyond LMDB's last page. */
  #spareBytes(): number {
    return fstatSync(this.#descriptor).size - this.#usedBytes()
  }

  #usedBytes(): number {
    return (this.#root.env.info().lastPageNumber + 1) * this.#pageBytes
  }
}
