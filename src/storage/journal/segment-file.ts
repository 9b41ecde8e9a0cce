/** Segment files are preallocated, so that a commit changes neither their size nor their block allocation. */

import { randomUUID } from 'node:crypto'
import {
  assertSpace,
  bestEffort,
  type OpenFile,
  openAsWriter,
  type Path,
  tryLockIfSupported,
  writeFully,
  writeFullySync,
} from '../../base/files/index.ts'
import { isOutOfDescriptors } from '../../base/index.ts'

/**
 * Files are zeroed in small chunks, because Linux caches a large write as one folio (a group of pages). It
 * scans the whole folio on each later write, which slows small commits by 10%.
 */
const zeros = Buffer.alloc(64 * 1024)
const minFillStepBytes = 256 * 1024
const fillSteps = 16

/** A segment file that is open for durable writes, and locked against other writers. */
export class SegmentFile {
  readonly path: Path
  // Linux reports a writeback error only once per open file. If the main thread and the thread pool shared a
  // descriptor, one of them could consume the error and the other would acknowledge a lost write.
  readonly #forSyncWrites: OpenFile
  readonly #forAsyncWrites: OpenFile
  #isHandedOver = false

  constructor(path: Path) {
    this.path = path
    this.#forSyncWrites = openAsWriter(path, 'write-durable')
    try {
      this.#forAsyncWrites = path.open('write-durable')
    } catch (error) {
      this.#forSyncWrites.closeSync()
      throw error
    }
  }

  /** Durably writes the range `[from, to)` of the segment's image, which must not change meanwhile. */
  write(image: Buffer, from: number, to: number): Promise<void> {
    return writeFully(this.#forAsyncWrites, [image.subarray(from, to)], from)
  }

  writeSync(image: Buffer, from: number, to: number): void {
    writeFullySync(
      this.#forSyncWrites,
      new Uint8Array(image.buffer, image.byteOffset + from, to - from),
      from,
    )
  }

  /** @throws {DiskChangedError} If the file was deleted, moved or replaced, so that writes to it would be lost. */
  assertLinked(): void {
    this.path.assertNames(this.#forSyncWrites)
  }

  /** Lets the next owner write to the file, but not recycle it until it is closed. */
  pin(): void {
    tryLockIfSupported(this.#forAsyncWrites, 'shared')
    this.#isHandedOver = true
    this.#forSyncWrites.closeSync()
  }

  close(): void {
    if (!this.#isHandedOver) this.#forSyncWrites.closeSync()
    this.#forAsyncWrites.closeSync()
  }
}

/** Returns whether the two descriptors of a {@link SegmentFile} are available now. */
export function canOpenSegment(directory: Path): boolean {
  try {
    return directory.withFile('directory', () => directory.withFile('directory', () => true))
  } catch (error) {
    if (isOutOfDescriptors(error)) return false
    throw error
  }
}

/** Returns a unique path, because a previous owner in this process may still be writing its own file. */
export function temporaryPath(directory: Path): Path {
  return directory.join(`new-${randomUUID()}`)
}

export function isTemporaryName(name: string): boolean {
  return /^new-[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/.test(name)
}

/**
 * Atomically creates or replaces `target` with `prefix`, padded with zeros to `bytes`. The content is
 * durable; the caller flushes the directory.
 */
export function allocateFileSync(target: Path, bytes: number, prefix?: Uint8Array): void {
  assertSpace(target.parent, bytes)
  const temporary = temporaryPath(target.parent)
  try {
    temporary.withFile('create-new', (file) => {
      for (let at = 0; at < bytes; at += zeros.length) writeFullySync(file, zeros.subarray(0, bytes - at), at)
      if (prefix !== undefined) writeFullySync(file, prefix, 0)
      file.flushSync()
    })
    temporary.renameTo(target)
  } catch (error) {
    // The caller gets the first error, and the next open deletes a file that remains.
    bestEffort(() => temporary.unlink())
    throw error
  }
}

/**
 * Fills a new file with `bytes` zeros, flushes it and closes it.
 *
 * This work competes with commits for the thread pool and the disk. It therefore makes one system call at a
 * time, and writes and flushes the file in steps, so that a commit queues behind at most one step.
 *
 * @param isAwaited Returns whether commits are waiting for this file. If so, only the last step is flushed.
 * @param commitBytes The expected size of the commits that run meanwhile.
 */
export async function fillFile(
  file: OpenFile,
  bytes: number,
  isAwaited: () => boolean,
  commitBytes: number,
): Promise<void> {
  // On a busy event loop, a step takes two ticks (a write and a flush), while a commit takes one. So a step
  // must cover at least two commits. Otherwise the tail would fill up faster than this file, and the commit
  // that needs this file would have to wait for it.
  const stepBytes = roundUpToPage(Math.max(minFillStepBytes, bytes / fillSteps, 2 * commitBytes))
  try {
    for (let from = 0; from < bytes; from += stepBytes) {
      const to = Math.min(bytes, from + stepBytes)
      const chunks: Buffer[] = []
      for (let at = from; at < to; at += zeros.length) chunks.push(zeros.subarray(0, to - at))
      await writeFully(file, chunks, from)
      if (to === bytes || !isAwaited()) await file.flush()
    }
  } finally {
    file.closeSync()
  }
}

export function roundUpToPage(bytes: number): number {
  return Math.ceil(bytes / 4096) * 4096
}
