/**
 * Replays traced system calls into a `DiskState`. Writes through mmap or io_uring do not appear in the trace,
 * so they make the model diverge from the real directory.
 */
import { posix } from 'node:path'
import { Content, type DiskChange, type DiskState, type Inode, type Link, rootInode } from 'holdfast/disk'
import { parseDescriptorPath, parseTracedBytes, parseTracedNumber, type TracedCall } from './traced-call.ts'

/** System calls grouped by effect. Not every architecture has all of them. */
const calls = {
  write: ['write', 'writev', 'pwrite64', 'pwritev', 'pwritev2'],
  sync: ['fsync', 'fdatasync', 'sync', 'syncfs'],
  open: ['open', 'openat', 'openat2', 'creat'],
  duplicate: ['dup', 'dup2', 'dup3', 'fcntl'],
  seek: ['lseek'],
  resize: ['ftruncate', 'truncate'],
  allocate: ['fallocate'],
  copy: ['copy_file_range', 'sendfile', 'ioctl'],
  makeDirectory: ['mkdir', 'mkdirat'],
  remove: ['rmdir', 'unlink', 'unlinkat'],
  rename: ['rename', 'renameat', 'renameat2'],
  link: ['link', 'linkat'],
} as const

const effects = new Map(
  Object.entries(calls).flatMap(([effect, names]) =>
    names.map((name) => [name as string, effect as keyof typeof calls]),
  ),
)

export const replayedSyscalls: readonly string[] = [...effects.keys()]

interface SyscallReplayerOptions {
  /** The directory to model, as an absolute path without symlinks. Paths outside it are ignored. */
  readonly root: string
  /** The initial contents of `root`. */
  readonly disk: DiskState
  /** Names of files to ignore, because they need not survive a power failure. */
  readonly volatileFiles: ReadonlySet<string>
}

/** An open file description, shared by duplicated descriptors. */
interface OpenFile {
  readonly node: Inode
  /** Whether the file was opened with O_SYNC or O_DSYNC, which makes each write durable on return. */
  readonly isSynced: boolean
  readonly isAppending: boolean
  /** The file offset, used by calls without an explicit one. */
  position: number
}

/** A directory entry under the root. */
interface Location extends Link {
  readonly path: string
  /** The inode, or `undefined` if the path does not exist. */
  readonly node: Inode | undefined
}

interface Write {
  readonly file: OpenFile
  /** The offset argument, or `undefined` if the call uses the file offset. */
  readonly explicitOffset: number | undefined
  readonly offset: number
  readonly bytes: Buffer
  readonly text: string
}

interface Sync {
  /** Selects the changes that this sync makes durable. Changes made after it started are excluded. */
  readonly covers: (change: DiskChange) => boolean
}

export class SyscallReplayer {
  readonly #root: string
  readonly #volatileFiles: ReadonlySet<string>
  #disk: DiskState
  /** Open files by descriptor. Assumes that a store's processes never use one number for different files. */
  readonly #files = new Map<number, OpenFile>()
  /** Unfinished calls by thread. Any part of an unfinished write may already be on disk. */
  readonly #inFlight = new Map<number, Write | Sync>()
  /** The working directory most recently seen in the trace. */
  #workingDirectory = '/'

  constructor({ root, disk, volatileFiles }: SyscallReplayerOptions) {
    this.#root = root
    this.#disk = disk
    this.#volatileFiles = volatileFiles
  }

  /** The disk state as the process sees it. */
  get disk(): DiskState {
    return this.#disk
  }

  /** Applies a system call, and yields the disk state whenever the possible crash states change. */
  *apply(call: TracedCall): Generator<DiskState> {
    const before = this.#disk
    let started = this.#inFlight.get(call.thread)
    if (started === undefined) {
      started = this.#begin(call)
      if (started !== undefined) this.#inFlight.set(call.thread, started)
      // Only synchronous writes need a crash point here. Buffered writes can still tear after they return.
      if (started !== undefined && 'file' in started && started.file.isSynced)
        yield this.#withInFlightWrites()
    }
    if (call.result === undefined) return
    this.#inFlight.delete(call.thread)
    const result = parseTracedNumber(call.result) ?? -1
    if (started !== undefined && 'covers' in started) this.#endSync(started, call.result)
    else if (started !== undefined && result > 0) this.#endWrite(started, result)
    else if (started === undefined && result >= 0) this.#applyCompleted(call, result)
    if (this.#disk !== before) yield this.#withInFlightWrites()
  }

  #withInFlightWrites(): DiskState {
    let disk = this.#disk
    for (const item of this.#inFlight.values())
      if ('file' in item)
        disk = disk.write(item.file.node, item.offset, item.bytes, `${item.text}, in flight`)
    return disk
  }

  #begin({ name, args }: TracedCall): Write | Sync | undefined {
    const file = this.#fileAt(args[0])
    const effect = effects.get(name)
    if (effect === 'sync') {
      const { changeCount } = this.#disk
      const isAll = name === 'sync' || name === 'syncfs'
      return { covers: ({ node, number }) => number < changeCount && (isAll || node === file?.node) }
    }
    if (effect !== 'write' || file === undefined) return undefined
    const bytes = parseTracedBytes(args[1])
    const explicitOffset = parseTracedNumber(args[3])
    const offset = file.isAppending ? this.#fileSize(file.node) : (explicitOffset ?? file.position)
    const text = `${name} ${this.#formatPath(args[0])}, ${bytes.length} bytes at ${offset}`
    return { file, explicitOffset, offset, bytes, text }
  }

  #endSync({ covers }: Sync, result: string): void {
    if (result.startsWith('0')) this.#disk = this.#disk.flush(covers)
    else if (result.includes('EIO')) this.#disk = this.#disk.failFlush(covers)
  }

  #endWrite({ file, explicitOffset, offset, bytes, text }: Write, count: number): void {
    const { changeCount } = this.#disk
    if (explicitOffset === undefined) file.position = offset + count
    this.#disk = this.#disk.write(file.node, offset, bytes.subarray(0, count), text)
    if (file.isSynced) this.#disk = this.#disk.flush(({ number }) => number >= changeCount)
  }

  #applyCompleted(call: TracedCall, result: number): void {
    const { name, args } = call
    const file = this.#fileAt(args[0])
    const [from, to] = this.#resolvePaths(args)
    const text = `${name} ${from?.path ?? this.#formatPath(args[0])}`
    switch (effects.get(name)) {
      case 'open':
        this.#open(call, result)
        break
      case 'duplicate':
        if (file !== undefined && (name !== 'fcntl' || args[1]?.startsWith('F_DUPFD')))
          this.#files.set(result, file)
        break
      case 'seek':
        if (file !== undefined) file.position = result
        break
      case 'resize':
        this.#resize(file?.node ?? from?.node, parseTracedNumber(args[1]) ?? 0, text)
        break
      case 'allocate':
        this.#allocate(call, text)
        break
      case 'copy':
        this.#copy(call, result)
        break
      case 'makeDirectory':
        if (from !== undefined) this.#disk = this.#disk.create(from.directory, from.name, new Map(), text)
        break
      case 'remove':
        if (from?.node !== undefined)
          this.#disk = this.#disk.setName(from.directory, from.name, undefined, text)
        break
      case 'rename':
      case 'link':
        this.#rename(call, from, to)
        break
    }
  }

  /** Registers a descriptor. Takes the path from the result, where strace has already resolved it. */
  #open({ name, args, result }: TracedCall, descriptor: number): void {
    const path = parseDescriptorPath(result) ?? ''
    const flags = name === 'creat' ? 'O_CREAT|O_TRUNC' : args.slice(1).join('|')
    const location = this.#locate(path)
    const text = `${name} ${location?.path}`
    if (location !== undefined && location.node === undefined)
      this.#disk = this.#disk.create(location.directory, location.name, new Content(), text)
    const node = path === this.#root ? rootInode : this.#locate(path)?.node
    this.#files.delete(descriptor)
    if (node === undefined) return
    if (flags.includes('O_TRUNC')) this.#resize(node, 0, text)
    const isSynced = /O_D?SYNC/.test(flags)
    this.#files.set(descriptor, { node, isSynced, isAppending: flags.includes('O_APPEND'), position: 0 })
  }

  #resize(node: Inode | undefined, size: number, text: string): void {
    if (node !== undefined) this.#disk = this.#disk.resize(node, size, text)
  }

  #allocate({ args }: TracedCall, text: string): void {
    const file = this.#fileAt(args[0])
    if (file === undefined) return
    const [, mode = ''] = args
    const [offset = 0, length = 0] = args.slice(2).map(parseTracedNumber)
    const size = this.#fileSize(file.node)
    if (/PUNCH_HOLE|ZERO_RANGE/.test(mode)) {
      const zeros = Buffer.alloc(Math.max(0, Math.min(length, size - offset)))
      this.#disk = this.#disk.write(file.node, offset, zeros, text)
    }
    if (!mode.includes('KEEP_SIZE')) this.#resize(file.node, Math.max(size, offset + length), text)
  }

  /** Replays an in-kernel copy. The trace omits the data, so it is read from the modelled source file. */
  #copy({ name, args }: TracedCall, count: number): void {
    if (name === 'ioctl' && !args[1]?.endsWith('FICLONE')) return
    const order = { copy_file_range: [2, 0, 3, 1], sendfile: [0, 1, -1, 2] }[name] ?? [0, 2, -1, -1]
    const [to, from, toOffset, fromOffset] = order.map((at) => args[at])
    const [target, source] = [this.#fileAt(to), this.#fileAt(from)]
    const content = source && this.#disk.contentOf(source.node)
    if (target === undefined || source === undefined || content === undefined) return
    const offset = parseTracedNumber(toOffset?.slice(1)) ?? target.position
    const sourceOffset = parseTracedNumber(fromOffset?.slice(1)) ?? source.position
    const bytes = content.read(sourceOffset, name === 'ioctl' ? content.size : count)
    const text = `${name} ${this.#formatPath(from)} to ${this.#formatPath(to)}, ${bytes.length} bytes at ${offset}`
    this.#disk = this.#disk.write(target.node, offset, bytes, text)
    if (toOffset === undefined || toOffset === 'NULL') target.position = offset + bytes.length
    if (fromOffset === undefined || fromOffset === 'NULL') source.position = sourceOffset + bytes.length
  }

  #rename({ name }: TracedCall, from: Location | undefined, to: Location | undefined): void {
    if (from?.node === undefined || to === undefined || from.node === to.node) return
    const text = `${name} ${from.path} to ${to.path}`
    this.#disk = name.startsWith('rename')
      ? this.#disk.rename(from, to, text)
      : this.#disk.setName(to.directory, to.name, from.node, text)
  }

  #fileSize(node: Inode): number {
    return this.#disk.contentOf(node)?.size ?? 0
  }

  /** Returns the open file for a descriptor argument, if it is under the root. */
  #fileAt(argument: string | undefined): OpenFile | undefined {
    const isBelow = parseDescriptorPath(argument)?.startsWith(this.#root)
    return isBelow ? this.#files.get(parseTracedNumber(argument) ?? -1) : undefined
  }

  #formatPath(argument: string | undefined): string {
    return posix.relative(this.#root, parseDescriptorPath(argument) ?? '') || 'the directory'
  }

  /** Resolves the path arguments. Each may be relative to a directory descriptor that precedes it. */
  #resolvePaths(args: readonly string[]): (Location | undefined)[] {
    return args.flatMap((argument, at) => {
      if (!argument.startsWith('"')) return []
      const base = parseDescriptorPath(args[at - 1])
      if (args[at - 1]?.startsWith('AT_FDCWD')) this.#workingDirectory = base ?? this.#workingDirectory
      const path = parseTracedBytes(argument)?.toString() ?? ''
      return [this.#locate(posix.resolve(base ?? this.#workingDirectory, path))]
    })
  }

  /** Returns `undefined` for the root itself, paths outside it, volatile files and missing parents. */
  #locate(path: string): Location | undefined {
    if (!path.startsWith(`${this.#root}/`)) return undefined
    const inner = path.slice(this.#root.length + 1)
    const names = inner.split('/')
    const name = names.pop() ?? ''
    let directory: Inode | undefined = rootInode
    for (const item of names)
      directory = directory === undefined ? undefined : this.#disk.namesIn(directory).get(item)
    if (directory === undefined || this.#volatileFiles.has(name)) return undefined
    return { path: inner, directory, name, node: this.#disk.namesIn(directory).get(name) }
  }
}
