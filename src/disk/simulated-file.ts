import assert from 'node:assert/strict'
import { isErrnoName } from '../../failpoints/index.ts'
import { privateSlab } from '../base/codec/index.ts'
import type { FileStats, LockMode, OpenFile, OpenMode } from '../base/files/index.ts'
import type { Content } from './content.ts'
import type { DiskChange, Inode } from './disk-change.ts'
import type { DiskState } from './disk-state.ts'
import type { Scheduler, Steps } from './scheduler.ts'
import type { SharedBlocks } from './shared-blocks.ts'
import type { RandomBelow } from './survivors.ts'

/** A system call that is about to run. A durable write appears as a `write` followed by an `fsync`. */
export interface DiskCall {
  readonly syscall:
    | 'open'
    | 'read'
    | 'write'
    | 'fsync'
    | 'ftruncate'
    | 'stat'
    | 'readdir'
    | 'mkdir'
    | 'rmdir'
    | 'unlink'
    | 'rename'
    | 'statfs'
  /** For a call on an open file, the path that it was opened with. It has the POSIX form, even on Windows. */
  readonly path: string
  /** The byte range of a read or write. */
  readonly range?: { readonly from: number; readonly to: number } | undefined
}

/** A fault that `onCall` injects into one system call. */
export type DiskFault =
  /** Fails the call with a POSIX error code, such as `EIO`. */
  | { readonly kind: 'error'; readonly code: string }
  /** Transfers a random non-empty prefix. Affects only reads and writes. */
  | { readonly kind: 'short' }
  /** Suspends the call until `resume()`. Affects only asynchronous calls. */
  | { readonly kind: 'hang' }

export function isDiskFault(value: unknown): value is DiskFault {
  const { kind, code, ...unknown }: { kind?: unknown; code?: unknown } = Object(value)
  if (Object.keys(unknown).length > 0) return false
  return kind === 'error' ? isErrnoName(code) : (kind === 'short' || kind === 'hang') && code === undefined
}

/** The state that a disk shares with its open files. */
export interface Kernel {
  state: DiskState
  sharedBlocks: SharedBlocks
  flushes: number
  readonly files: Set<SimulatedFile>
  readonly scheduler: Scheduler
  readonly random: RandomBelow
  faultFor(call: DiskCall): DiskFault | undefined
  freeBytes(): number
  stat(inode: Inode): FileStats
  onClose(inode: Inode): void
}

export function systemError(code: string, syscall: string, path: string): Error {
  return Object.assign(new Error(`${code}: simulated failure, ${syscall} '${path}'`), { code, syscall, path })
}

export function isReadOnly(mode: OpenMode): boolean {
  return mode === 'read' || mode === 'read-direct' || mode === 'directory'
}

export class SimulatedFile implements OpenFile {
  readonly inode: Inode
  readonly #kernel: Kernel
  readonly #path: string
  readonly #mode: OpenMode
  #lock: LockMode | undefined
  #isWriter = false
  /** Linux reports a writeback error once to each file that was open when it occurred. */
  #unreportedError: string | undefined
  #callsInFlight = 0

  constructor(kernel: Kernel, inode: Inode, path: string, mode: OpenMode) {
    this.#kernel = kernel
    this.inode = inode
    this.#path = path
    this.#mode = mode
    kernel.files.add(this)
  }

  read(buffer: Uint8Array, position: number): Promise<number> {
    return this.#run(this.#read(buffer, position))
  }

  readSync(buffer: Uint8Array, position: number): number {
    return this.#kernel.scheduler.runSync(this.#read(buffer, position))
  }

  write(chunks: readonly Uint8Array[], position: number): Promise<number> {
    return this.#run(this.#write(chunks, position))
  }

  writeSync(bytes: Uint8Array, position: number): number {
    return this.#kernel.scheduler.runSync(this.#write([bytes], position))
  }

  flush(): Promise<void> {
    return this.#run(this.#flush())
  }

  flushSync(): void {
    this.#kernel.scheduler.runSync(this.#flush())
  }

  truncate(size: number): Promise<void> {
    return this.#run(this.#truncate(size))
  }

  truncateSync(size: number): void {
    this.#kernel.scheduler.runSync(this.#truncate(size))
  }

  statSync(): FileStats {
    this.#kernel.scheduler.runSync(this.#begin('stat'))
    return this.#kernel.stat(this.inode)
  }

  tryLock(mode: LockMode): boolean {
    this.#checkAccess('fcntl', mode !== 'shared')
    if (mode === 'writer') {
      this.#isWriter ||= ![...this.#kernel.files].some(
        (other) => other.inode === this.inode && other.#isWriter,
      )
      return this.#isWriter
    }
    for (const other of this.#kernel.files) {
      if (other === this || other.inode !== this.inode || other.#lock === undefined) continue
      if (mode === 'exclusive' || other.#lock === 'exclusive') return false
    }
    this.#lock = mode
    return true
  }

  async close(): Promise<void> {
    this.closeSync()
  }

  closeSync(): void {
    // On a real system either mistake could hit another file that has reused the descriptor.
    assert(this.#callsInFlight === 0, `${this.#path} was closed during an asynchronous call`)
    assert(this.#kernel.files.delete(this), `${this.#path} was closed twice`)
    this.#kernel.onClose(this.inode)
  }

  #run<T>(steps: Steps<T>): Promise<T> {
    this.#callsInFlight += 1
    return this.#kernel.scheduler.run(steps).finally(() => {
      this.#callsInFlight -= 1
    })
  }

  #checkAccess(syscall: string, needsWrite: boolean): void {
    if (!this.#kernel.files.has(this) || (needsWrite && isReadOnly(this.#mode)))
      throw systemError('EBADF', syscall, this.#path)
  }

  #content(syscall: string): Content {
    const content = this.#kernel.state.contentOf(this.inode)
    if (content === undefined) throw systemError('EISDIR', syscall, this.#path)
    return content
  }

  /** Applies the injected fault, if any. Returns the number of bytes to transfer. */
  *#begin(syscall: DiskCall['syscall'], range?: DiskCall['range']): Steps<number> {
    this.#checkAccess(syscall, syscall === 'write' || syscall === 'ftruncate')
    const fault = this.#kernel.faultFor({ syscall, path: this.#path, range })
    if (fault?.kind === 'hang') yield 'hang'
    if (fault?.kind === 'error') throw systemError(fault.code, syscall, this.#path)
    const length = range === undefined ? 0 : range.to - range.from
    return fault?.kind === 'short' && length > 1 ? 1 + this.#kernel.random(length - 1) : length
  }

  *#read(buffer: Uint8Array, position: number): Steps<number> {
    const length = yield* this.#begin('read', { from: position, to: position + buffer.length })
    return this.#content('read').readInto(buffer.subarray(0, length), position)
  }

  *#write(chunks: readonly Uint8Array[], position: number): Steps<number> {
    const kernel = this.#kernel
    const to = chunks.reduce((end, { length }) => end + length, position)
    const requested = yield* this.#begin('write', { from: position, to })
    if (requested === 0) return 0
    const length = Math.min(requested, this.#content('write').size + kernel.freeBytes() - position)
    if (
      length <= 0 ||
      !kernel.sharedBlocks.allocate(this.inode, position, position + length, kernel.freeBytes)
    )
      throw systemError('ENOSPC', 'write', this.#path)
    const firstChange = kernel.state.changeCount
    const bytes = privateSlab.concat(chunks).subarray(0, length)
    kernel.state = kernel.state.write(this.inode, position, bytes)
    const endChange = kernel.state.changeCount
    yield
    // O_DSYNC covers this write only.
    if (this.#mode === 'write-durable') yield* this.#flush(firstChange, endChange)
    return length
  }

  *#flush(firstChange = 0, endChange = this.#kernel.state.changeCount): Steps<void> {
    const kernel = this.#kernel
    this.#checkAccess('fsync', false)
    const fault = kernel.faultFor({ syscall: 'fsync', path: this.#path })
    if (fault?.kind === 'hang') yield 'hang'
    kernel.flushes += 1
    const isOwn = ({ node }: DiskChange): boolean => node === this.inode
    if (fault?.kind === 'error') {
      // Writeback fails for dirty pages regardless of which thread or descriptor wrote them.
      kernel.state = kernel.state.failFlush((change) => isOwn(change) && change.kind === 'data')
      for (const file of kernel.files) if (file.inode === this.inode) file.#unreportedError = fault.code
    } else {
      kernel.state = kernel.state.flush(
        (change) => change.number >= firstChange && change.number < endChange,
        { node: this.inode, isDataOnly: true, changeCount: endChange },
      )
      if (this.#mode === 'directory')
        kernel.state = kernel.state.collectGarbage(Array.from(kernel.files, ({ inode }) => inode))
    }
    yield
    const code = this.#unreportedError
    this.#unreportedError = undefined
    if (code !== undefined) throw systemError(code, 'fsync', this.#path)
  }

  *#truncate(size: number): Steps<void> {
    const kernel = this.#kernel
    yield* this.#begin('ftruncate')
    if (size - this.#content('ftruncate').size > kernel.freeBytes())
      throw systemError('ENOSPC', 'ftruncate', this.#path)
    kernel.state = kernel.state.truncate(this.inode, size)
    kernel.sharedBlocks.truncate(this.inode, size)
  }
}
