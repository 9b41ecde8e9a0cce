/**
 * Preallocates space at the end of the data file, so that LMDB never encounters a full disk.
 *
 * When a write fails, lmdb 3.5.6 formats a message of up to 130 characters into a 100-byte buffer
 * (`mdb_page_flush` in mdb.c), which corrupts the heap. The file is therefore extended with zeros in advance,
 * and a transaction that might exceed the preallocated space is rejected before it commits.
 *
 * This assumes that the file system overwrites in place. On a copy-on-write file system such as Btrfs, an
 * overwrite can also fail with ENOSPC.
 */
import { closeSync, fstatSync, openSync, writeSync } from 'node:fs'
import type { NativeRoot } from './native.ts'
import { unusedBytes } from './stats.ts'

const growthBytes = 256 * 1024
/** Allowance per transaction for branch pages and the free list. */
const overheadBytes = 256 * 1024
/** Space withheld from transactions that add data, so that deletions still succeed on a full disk. */
const reserveBytes = 1024 * 1024
const zeros = new Uint8Array(growthBytes)

/** A transaction was rejected because it might need more space than is available. Nothing was written. */
export class NoSpaceError extends Error {
  readonly code = 'ENOSPC'
}

export class Preallocator {
  readonly #root: NativeRoot
  readonly #pageBytes: number
  readonly #descriptor: number
  /** Size of the file. */
  #bytes: number
  /** Space still available to the current transaction. */
  #budgetBytes = 0
  #isDiskFull = false

  /** @param path The data file that `root` has open. */
  constructor(path: string, root: NativeRoot) {
    this.#root = root
    this.#pageBytes = root.getStats().pageSize
    this.#descriptor = openSync(path, 'r+')
    this.#bytes = fstatSync(this.#descriptor).size
  }

  /**
   * Computes the space budget of a new transaction, which may use the reserve unless `isAdding` is set.
   *
   * @throws {NoSpaceError} If the disk is full and too little preallocated space remains.
   * @throws Other file system errors unchanged, such as `EROFS` after a read-only remount.
   */
  begin(isAdding: boolean): void {
    writeSync(this.#descriptor, zeros, 0, 0, 0)
    const usedBytes = (this.#root.env.info().lastPageNumber + 1) * this.#pageBytes
    // On a full disk, free pages count towards the reserve. Count only half of them, because pages freed by
    // the latest transactions cannot be reused yet.
    const freeBytes = isAdding && this.#isDiskFull ? unusedBytes(this.#root) / 2 : 0
    const withheldBytes = isAdding ? Math.max(reserveBytes - freeBytes, overheadBytes) : overheadBytes
    this.#budgetBytes = this.#bytes - usedBytes - withheldBytes
    this.reserve(0)
  }

  /**
   * Reserves `bytes` for the current transaction, growing the file if necessary. Throws like {@link begin}.
   */
  reserve(bytes: number): void {
    this.#budgetBytes -= bytes
    if (this.#budgetBytes < 0) this.#grow()
    if (this.#budgetBytes < 0) throw this.#noSpaceError(bytes)
  }

  /** Returns whether the file has room for `bytes` besides an intact reserve, after growing it if necessary. */
  hasReserve(bytes = 0): boolean {
    this.#isDiskFull = false
    try {
      this.begin(true)
      this.reserve(bytes)
    } catch (error) {
      if (!(error instanceof NoSpaceError)) throw error
    }
    return !this.#isDiskFull
  }

  close(): void {
    closeSync(this.#descriptor)
  }

  /** Extends the file until the budget is covered or the disk is full. */
  #grow(): void {
    const targetBytes = this.#bytes - this.#budgetBytes + growthBytes
    try {
      while (this.#bytes < targetBytes) {
        const written = writeSync(this.#descriptor, zeros, 0, zeros.length, this.#bytes)
        this.#bytes += written
        this.#budgetBytes += written
      }
      this.#isDiskFull = false
    } catch (error) {
      if (!isFull(error)) throw error
      this.#isDiskFull = true
    }
  }

  #noSpaceError(bytes: number): NoSpaceError {
    return new NoSpaceError(
      `ENOSPC: cannot reserve ${bytes} more bytes in the data file because the disk is full`,
    )
  }
}

function isFull(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code === 'ENOSPC' || code === 'EDQUOT' || code === 'EFBIG'
}
