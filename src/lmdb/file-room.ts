/**
 * Room at the end of the data file, allocated before LMDB needs it.
 *
 * lmdb 3.5.6 must not meet a full disk: to say which write failed it prints up to 130 characters into a buffer of 100
 * (`mdb_page_flush` in its mdb.c), and the process dies of a damaged heap, then or later. So the file is always longer than what is in use
 * of it, by zeros that were written, and a transaction that might need more than these is refused before it is committed.
 *
 * Assumes a file system that overwrites in place: one that copies on write, as btrfs, may have no room for that either.
 */
import { closeSync, fstatSync, openSync, writeSync } from 'node:fs'
import type { NativeRoot } from './native.ts'
import { unusedBytes } from './stats.ts'

const growthBytes = 256 * 1024
/** What a transaction may need besides what it takes: for the branches of its trees, and the list of free pages. */
const overheadBytes = 256 * 1024
/** Kept from transactions that add: on a full disk the others are what makes room. */
const reserveBytes = 1024 * 1024
const zeros = new Uint8Array(growthBytes)

/** There is less room than a transaction may need. Nothing of it was written. */
export class NoRoomError extends Error {
  readonly code = 'ENOSPC'
}

export class FileRoom {
  readonly #root: NativeRoot
  readonly #pageBytes: number
  readonly #descriptor: number
  /** Size of the file. */
  #bytes: number
  /** What the present transaction may still take. */
  #leftBytes = 0
  #isDiskFull = false

  /** In the data file at `path`, which `root` has open. */
  constructor(path: string, root: NativeRoot) {
    this.#root = root
    this.#pageBytes = root.getStats().pageSize
    this.#descriptor = openSync(path, 'r+')
    this.#bytes = fstatSync(this.#descriptor).size
  }

  /**
   * A transaction is about to begin. One that does not add may use the reserve.
   * @throws {NoRoomError} the disk is full, and the file has no room left for it
   * @throws errors of the file system as they are (`EROFS`: it has become read-only)
   */
  begin(isAdding: boolean): void {
    writeSync(this.#descriptor, zeros, 0, 0, 0)
    const usedBytes = (this.#root.env.info().lastPageNumber + 1) * this.#pageBytes
    // On a full disk free pages stand in for the reserve. Half of them may not be to be had yet: those of the last transactions.
    const freeBytes = isAdding && this.#isDiskFull ? unusedBytes(this.#root) / 2 : 0
    const keptBytes = isAdding ? Math.max(reserveBytes - freeBytes, overheadBytes) : overheadBytes
    this.#leftBytes = this.#bytes - usedBytes - keptBytes
    this.take(0)
  }

  /** The transaction writes up to `bytes` more. @throws {NoRoomError} @throws errors of the file system as they are */
  take(bytes: number): void {
    this.#leftBytes -= bytes
    if (this.#leftBytes < 0) this.#grow()
    if (this.#leftBytes < 0) throw this.#noRoom(bytes)
  }

  /** Returns whether the reserve is intact, after growing the file if necessary. */
  hasReserve(): boolean {
    this.#isDiskFull = false
    try {
      this.begin(true)
    } catch (error) {
      if (!(error instanceof NoRoomError)) throw error
    }
    return !this.#isDiskFull
  }

  close(): void {
    closeSync(this.#descriptor)
  }

  /** Until there is enough, or the disk is full. */
  #grow(): void {
    const wantedBytes = this.#bytes - this.#leftBytes + growthBytes
    try {
      while (this.#bytes < wantedBytes) {
        const written = writeSync(this.#descriptor, zeros, 0, zeros.length, this.#bytes)
        this.#bytes += written
        this.#leftBytes += written
      }
      this.#isDiskFull = false
    } catch (error) {
      if (!isFull(error)) throw error
      this.#isDiskFull = true
    }
  }

  #noRoom(bytes: number): NoRoomError {
    return new NoRoomError(`ENOSPC: the data file may need ${bytes} bytes more, and the disk is full`)
  }
}

function isFull(error: unknown): boolean {
  const { code } = error as NodeJS.ErrnoException
  return code === 'ENOSPC' || code === 'EDQUOT' || code === 'EFBIG'
}
