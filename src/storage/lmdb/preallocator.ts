/**
 * Keeps zeros at the end of the data file, so that a full disk rejects a transaction before it begins, and
 * leaves a reserve for votes and deletions. If LMDB itself meets a full disk, the write is in doubt.
 *
 *     | pages in use, and free ones | estimate of the next transaction | reserve |
 *
 * Every size here is an estimate of what LMDB will do, and may be wrong. That can only cause an error: the file
 * is opened with `O_APPEND`, so the kernel puts the zeros after whatever LMDB has written, on any thread.
 *
 * The reserve needs a file system that overwrites in place, unlike Btrfs.
 */
import { closeSync, constants, fstatSync, openSync, writeSync } from 'node:fs'
import { hasCode } from '../../base/files/index.ts'
import type { NativeRoot } from './native.ts'
import { unusedBytes } from './stats.ts'

/** Space that is withheld from transactions that add data. */
const reserveBytes = 1024 * 1024
/** The part of it that is withheld from small transactions too, for the free list and for reopening. */
const minReserveBytes = 256 * 1024
const zeros = new Uint8Array(256 * 1024)
/** The pages that LMDB copies or splits to change one key, if the transaction shares the upper levels. */
const bytesPerKey = 3 * 4096

/** Estimates the space for putting or deleting one key at any place, with a value of `bytes`. */
export function bytesToWrite(bytes: number): number {
  return bytesPerKey + bytes
}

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
  /** The file space that a transaction needs. Default: none, so that a full disk does not reject it. */
  readonly bytes?: number
  /** The part of it that needs adjacent pages, as a value larger than a page does. Default: all. */
  readonly contiguousBytes?: number
  /**
   * Whether the transaction adds almost no data. Small transactions may use the reserve that keeps votes and
   * deletions possible on a full disk. Default: false.
   */
  readonly isSmall?: boolean
}

/** A transaction was rejected because it might need more space than is available. Nothing was written. */
export class NoSpaceError extends Error {
  readonly code = 'ENOSPC'
}

export class Preallocator {
  readonly #root: NativeRoot
  readonly #pageBytes: number
  readonly #descriptor: number

  /** @param path The data file that `root` has open. */
  constructor(path: string, root: NativeRoot) {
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
    // Even an empty write reports a read-only file system.
    writeSync(this.#descriptor, zeros, 0, 0)
    let missingBytes = bytes + reserveBytes - this.#spareBytes()
    try {
      while (missingBytes > 0) missingBytes -= writeSync(this.#descriptor, zeros)
    } catch (error) {
      if (!hasCode(error, 'ENOSPC', 'EDQUOT', 'EFBIG')) throw error
    }
    return bytes - missingBytes
  }

  /**
   * Like {@link allocate}, but on a full disk it counts free pages too, and lets a small transaction use the
   * reserve.
   *
   * @throws {NoSpaceError} If there is still no room.
   */
  require({ bytes = 0, contiguousBytes = bytes, isSmall = false }: SpaceEstimate): void {
    if (this.allocate(bytes)) return
    // Recently freed pages cannot be reused yet, so only half of all count. They may be scattered, and so hold
    // nothing contiguous. The limit keeps the transaction within the file even if none can be reused.
    const freeBytes = unusedBytes(this.#root) / 2
    const newBytes = Math.max(contiguousBytes, bytes - Math.min(freeBytes, minReserveBytes))
    const spareBytes = this.#spareBytes()
    const fitsAtEnd = newBytes === 0 || spareBytes - newBytes >= (isSmall ? 0 : minReserveBytes)
    if (fitsAtEnd && spareBytes + freeBytes - bytes >= (isSmall ? minReserveBytes : reserveBytes)) return
    throw new NoSpaceError(
      `ENOSPC: cannot reserve ${Math.ceil(bytes)} bytes in the data file because the disk is full`,
    )
  }

  /** Estimates the space for `keys` writes at any places, which cannot copy more pages than exist. */
  bytesToCopy(keys: number): number {
    return Math.min(keys * bytesPerKey, this.#usedBytes())
  }

  close(): void {
    closeSync(this.#descriptor)
  }

  /** Returns the size of the file beyond LMDB's last page. */
  #spareBytes(): number {
    return fstatSync(this.#descriptor).size - this.#usedBytes()
  }

  #usedBytes(): number {
    return (this.#root.env.info().lastPageNumber + 1) * this.#pageBytes
  }
}
