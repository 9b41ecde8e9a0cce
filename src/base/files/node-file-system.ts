import * as fs from 'node:fs'
import { promisify } from 'node:util'
import { hasCode } from '../index.ts'
import type { FileStats, FileSystem, LockMode, OpenFile, OpenMode } from './file-system.ts'
import { privateFileMode } from './modes.ts'
import { loadLocks, locksUnavailable } from './native-locks.ts'
import { fsyncDisabled } from './permission-model.ts'
import { maxOpenFiles } from './process-limits.ts'

const { O_CREAT, O_DIRECT, O_DIRECTORY, O_DSYNC, O_EXCL, O_RDONLY, O_RDWR } = fs.constants
const isWindows = process.platform === 'win32'
const hasRangeLocks = isWindows || process.platform === 'linux'
/**
 * Whether a write through an `O_DSYNC` descriptor is durable. On macOS, it leaves the data in the drive's cache. Only
 * fsync, which Node maps to `F_FULLFSYNC`, is durable there.
 */
export const isDsyncDurable: boolean = process.platform === 'linux'

const openFlags: Readonly<Record<OpenMode, number>> = {
  read: O_RDONLY,
  'read-direct': O_RDONLY | O_DIRECT,
  write: O_RDWR,
  'write-durable': O_RDWR | (isDsyncDurable ? O_DSYNC : 0),
  create: O_RDWR | O_CREAT,
  'create-new': O_RDWR | O_CREAT | O_EXCL,
  directory: O_RDONLY | O_DIRECTORY,
}

/** The `statfs` types of ext4 and tmpfs. Elsewhere a block may be shared, and Node has no way to ask. */
const typesWithoutSharing = [0xef53, 0x01021994]

const read = promisify(fs.read)
const writev = promisify(fs.writev)
const fsync = promisify(fs.fsync)
const ftruncate = promisify(fs.ftruncate)
const close = promisify(fs.close)

/** The operating system's file system, through `node:fs`. Asynchronous calls use libuv's thread pool. */
export const nodeFileSystem: FileSystem = {
  clock: {
    now: () => performance.now(),
    setTimer(delayMs, callback) {
      const timer = setTimeout(callback, delayMs).unref()
      return () => clearTimeout(timer)
    },
  },
  openSync: (path, mode) => (mode === 'read-direct' ? new DirectFile(path) : new NodeFile(path, mode)),
  statSync(path) {
    const stats = fs.statSync(path, { bigint: true, throwIfNoEntry: false })
    return stats && toFileStats(stats)
  },
  readdirSync: (path) =>
    fs.readdirSync(path, { withFileTypes: true }).map((entry) => ({ name: entry.name, kind: kindOf(entry) })),
  mkdirSync: (path, permissions) => fs.mkdirSync(path, permissions),
  rmdirSync: (path) => fs.rmdirSync(path),
  unlinkSync: (path) => fs.unlinkSync(path),
  renameSync: (from, to) => fs.renameSync(from, to),
  statfsSync(path) {
    // Blocks are counted in units of `frsize`, which older versions of Node.js do not report. `bsize` is the
    // preferred size of a transfer, and is 256 times as large on the bind mounts of Docker Desktop.
    const stats: fs.StatsFs & { readonly frsize?: number } = fs.statfsSync(path)
    const { blocks, bavail } = stats
    const blockBytes = stats.frsize || stats.bsize
    if (blocks === 0) return { totalBytes: Number.POSITIVE_INFINITY, freeBytes: Number.POSITIVE_INFINITY }
    return { totalBytes: blocks * blockBytes, freeBytes: bavail * blockBytes }
  },
  ownsBlocksSync(path) {
    const { blocks, size } = fs.statSync(path)
    return blocks * 512 >= size && typesWithoutSharing.includes(fs.statfsSync(path).type)
  },
  spareDescriptorsSync() {
    const limit = maxOpenFiles()
    return Number.isFinite(limit) ? limit - fs.readdirSync('/proc/self/fd').length : limit
  },
}

class NodeFile implements OpenFile {
  readonly #descriptor: number
  readonly #flushesWrites: boolean
  readonly #canFlush: boolean

  constructor(path: string, mode: OpenMode) {
    this.#descriptor = fs.openSync(path, openFlags[mode], privateFileMode)
    this.#flushesWrites = mode === 'write-durable' && !isDsyncDurable
    // Windows cannot flush a directory; NTFS journals directory changes in order.
    this.#canFlush = !(isWindows && mode === 'directory')
  }

  async read(buffer: Uint8Array, position: number): Promise<number> {
    return (await read(this.#descriptor, buffer, 0, buffer.length, position)).bytesRead
  }

  readSync(buffer: Uint8Array, position: number): number {
    return fs.readSync(this.#descriptor, buffer, 0, buffer.length, position)
  }

  async write(chunks: readonly Uint8Array[], position: number): Promise<number> {
    const { bytesWritten } = await writev(this.#descriptor, chunks, position)
    if (this.#flushesWrites) await this.flush()
    return bytesWritten
  }

  writeSync(bytes: Uint8Array, position: number): number {
    const written = fs.writeSync(this.#descriptor, bytes, 0, bytes.length, position)
    if (this.#flushesWrites) this.flushSync()
    return written
  }

  async flush(): Promise<void> {
    try {
      if (this.#canFlush) await fsync(this.#descriptor)
    } catch (error) {
      throw explainDenial(error)
    }
  }

  flushSync(): void {
    try {
      if (this.#canFlush) fs.fsyncSync(this.#descriptor)
    } catch (error) {
      throw explainDenial(error)
    }
  }

  truncate(size: number): Promise<void> {
    return ftruncate(this.#descriptor, size)
  }

  truncateSync(size: number): void {
    fs.ftruncateSync(this.#descriptor, size)
  }

  statSync(): FileStats {
    return toFileStats(fs.fstatSync(this.#descriptor, { bigint: true }))
  }

  tryLock(mode: LockMode): boolean {
    if (mode === 'writer' && !hasRangeLocks) return true
    // Each kind of lock has its own byte. They are far beyond the data, because Windows locks are mandatory.
    const [offset, length] = hasRangeLocks ? [2 ** 50 + (mode === 'writer' ? 1 : 0), 1] : [0, 0]
    try {
      return loadLocks().tryLock(this.#descriptor, offset, length, { shared: mode === 'shared' })
    } catch (cause) {
      if (!hasCode(cause, 'ENOLCK', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP', 'EINVAL')) throw cause
      throw locksUnavailable('its file system has no locks', cause)
    }
  }

  close(): Promise<void> {
    return close(this.#descriptor)
  }

  closeSync(): void {
    fs.closeSync(this.#descriptor)
  }
}

function explainDenial(error: unknown): unknown {
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ERR_ACCESS_DENIED'
    ? fsyncDisabled(error)
    : error
}

/** Direct I/O transfers whole blocks of the device, to an address that is aligned to them. */
const directBlockBytes = 4096
let directBuffer: Uint8Array | undefined

/** Node has this global, but only the browser's type declarations include it. */
declare const WebAssembly: {
  Memory: new (pages: { initial: number; maximum: number }) => { buffer: ArrayBuffer }
}

/** WebAssembly memory is the only page-aligned memory in Node. It reserves gigabytes of address space. */
function allocateDirectBuffer(): Uint8Array | undefined {
  try {
    return new Uint8Array(new WebAssembly.Memory({ initial: 16, maximum: 16 }).buffer)
  } catch {
    return undefined
  }
}

/** All direct files share one buffer, so their reads are synchronous. */
class DirectFile extends NodeFile {
  readonly #blocks: Uint8Array

  constructor(path: string) {
    directBuffer ??= allocateDirectBuffer()
    if (O_DIRECT === undefined || directBuffer === undefined)
      throw Object.assign(new Error('this host has no direct I/O'), { code: 'EINVAL', syscall: 'open' })
    super(path, 'read-direct')
    this.#blocks = directBuffer
  }

  override async read(buffer: Uint8Array, position: number): Promise<number> {
    return this.readSync(buffer, position)
  }

  override readSync(buffer: Uint8Array, position: number): number {
    const skipped = position % directBlockBytes
    const end = skipped + buffer.length
    const blocks = this.#blocks.subarray(0, Math.ceil(end / directBlockBytes) * directBlockBytes)
    const wanted = blocks.subarray(skipped, Math.min(end, super.readSync(blocks, position - skipped)))
    buffer.set(wanted)
    return wanted.length
  }
}

function kindOf(entry: fs.BigIntStats | fs.Dirent): FileStats['kind'] {
  return entry.isFile() ? 'file' : entry.isDirectory() ? 'directory' : 'other'
}

function toFileStats(stats: fs.BigIntStats): FileStats {
  return {
    kind: kindOf(stats),
    size: Number(stats.size),
    links: Number(stats.nlink),
    device: Number(stats.dev),
    inode: stats.ino,
    userId: Number(stats.uid),
    changedAtMs: Number(stats.ctimeNs) / 1e6,
  }
}
