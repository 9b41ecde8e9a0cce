/** Replays traced system calls into a `DiskState`. */
import { posix } from 'node:path'
import {
  Content,
  Directory,
  type DiskChange,
  type DiskState,
  type FileSync,
  type Inode,
  type Link,
  rootInode,
} from 'holdfast/disk'
import { SymbolicLink } from './disk-image.ts'
import { parseDescriptorPath, parseTracedBytes, parseTracedNumber, type TracedCall } from './traced-call.ts'

/** System calls grouped by effect. Not every architecture has all of them. */
const calls = {
  write: ['write', 'writev', 'pwrite64', 'pwritev', 'pwritev2'],
  sync: ['fsync', 'fdatasync', 'sync', 'syncfs', 'msync'],
  read: ['read', 'readv', 'pread64', 'preadv', 'preadv2'],
  map: ['mmap', 'mremap'],
  changeDirectory: ['chdir', 'fchdir'],
  symlink: ['symlink', 'symlinkat'],
  opaque: ['splice', 'io_submit', 'mknod', 'mknodat'],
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

export const syscallEffects: ReadonlyMap<string, keyof typeof calls> = new Map(
  Object.entries(calls).flatMap(([effect, names]) =>
    names.map((name) => [name as string, effect as keyof typeof calls]),
  ),
)

export interface SyscallReplayerOptions {
  /** The directory to model, as an absolute path without symlinks. Paths outside it are ignored. */
  readonly root: string
  /** The initial contents of `root`. */
  readonly disk: DiskState
  /** Names of files to ignore, because they need not survive a power failure. */
  readonly volatileFiles: readonly string[]
}

/** An open file description, shared by duplicated descriptors. */
interface OpenFile {
  readonly node: Inode
  /** Whether the file was opened with O_SYNC or O_DSYNC, which makes each write durable on return. */
  readonly isSynced: boolean
  isAppending: boolean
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
  readonly isSynced: boolean
  readonly text: string
}

interface Sync {
  /** Selects the changes that this sync makes durable. Changes made after it started are excluded. */
  readonly covers: (change: DiskChange) => boolean
  /** `undefined` for a sync of the whole file system. */
  readonly scope: FileSync | undefined
}

/** A shared memory mapping of a file. */
interface Mapping {
  readonly node: Inode
  readonly address: number
  readonly length: number
  readonly offset: number
}

export class SyscallReplayer {
  /** The first operation that the model cannot follow, as a phrase that completes "the store ...". */
  unsupported: string | undefined
  /** The paths of files that were mapped for writing. Such writes do not appear in the trace. */
  readonly mappedFiles: Map<Inode, string> = new Map()
  readonly syncedFiles: Set<Inode> = new Set()
  /** The file offset at which the last write ended. */
  lastWriteEnd = 0
  readonly #mappings: Mapping[] = []
  readonly #root: string
  readonly #volatileFiles: readonly string[]
  #disk: DiskState
  /** Open files by descriptor, and by descriptor and inode because processes use the same numbers. */
  readonly #files = new Map<string, OpenFile>()
  /** Unfinished calls by thread. Any part of an unfinished write may already be on disk. */
  readonly #inFlight = new Map<number, Write | Sync>()
  /** Working directories by thread. Key 0 has the latest one, for threads that have not shown theirs. */
  readonly #workingDirectories = new Map<number, string>()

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
    if (call.args[0]?.startsWith('AT_FDCWD')) this.#changeDirectory(call, parseDescriptorPath(call.args[0]))
    let started = this.#inFlight.get(call.thread)
    if (started === undefined) {
      started = this.#begin(call)
      if (started !== undefined) this.#inFlight.set(call.thread, started)
      // Only synchronous writes need a crash point here. Buffered writes can still tear after they return.
      if (started !== undefined && 'file' in started && started.isSynced) yield this.#withInFlightWrites()
    }
    if (call.result === undefined) return
    this.#inFlight.delete(call.thread)
    const result = parseTracedNumber(call.result) ?? -1
    if (started !== undefined && 'covers' in started) this.#endSync(started, call.result)
    else if (started !== undefined && result > 0) this.#endWrite(started, result)
    else if (started === undefined && result >= 0) this.#applyCompleted(call, result)
    if (this.#disk !== before) yield this.#withInFlightWrites()
  }

  /** Returns the path that a call operates on, relative to the root, or `undefined` if it is outside. */
  pathOf(call: TracedCall): string | undefined {
    if (call.name === 'msync') {
      const mapped = this.#mappingAt(call.args[0])?.node
      return [...this.#disk.paths()].find(({ node }) => node === mapped)?.path
    }
    const path = this.#pathArguments(call)[0] ?? parseDescriptorPath(call.args[0]) ?? ''
    const inner = path.startsWith(`${this.#root}/`) ? path.slice(this.#root.length + 1) : undefined
    if (inner?.split('/').some((name) => this.#volatileFiles.includes(name))) return undefined
    // A trace that is filtered by path may not show the creation of the parent directory.
    return this.#locate(path)?.path ?? inner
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
    const effect = syscallEffects.get(name)
    if (name === 'msync') return this.#beginMappedSync(args)
    if (effect === 'sync') {
      if (file !== undefined) this.syncedFiles.add(file.node)
      const { changeCount } = this.#disk
      const isAll = name === 'sync' || name === 'syncfs'
      if (!isAll && file === undefined) return undefined
      return {
        covers: ({ node, number }) => number < changeCount && (isAll || node === file?.node),
        scope: isAll ? undefined : file && { node: file.node, isDataOnly: name === 'fdatasync', changeCount },
      }
    }
    // A filtered trace can omit an open, so the descriptor may still be mapped to a directory.
    if (effect !== 'write' || file === undefined || !this.#disk.contentOf(file.node)) return undefined
    const bytes = parseTracedBytes(args[1])
    if (args[1]?.includes('"...')) this.unsupported ??= `makes a ${name} call that is too large to record`
    const flags = args[4] ?? ''
    const explicitOffset = args[3] === '-1' ? undefined : parseTracedNumber(args[3])
    const isAppending = (file.isAppending && !flags.includes('RWF_NOAPPEND')) || flags.includes('RWF_APPEND')
    const offset = isAppending ? this.#fileSize(file.node) : (explicitOffset ?? file.position)
    const text = `${name} ${this.#formatPath(args[0])}, ${bytes.length} bytes at ${offset}`
    return { file, explicitOffset, offset, bytes, text, isSynced: file.isSynced || /RWF_D?SYNC/.test(flags) }
  }

  #beginMappedSync([address, length, flags]: readonly string[]): Sync | undefined {
    const mapping = this.#mappingAt(address)
    if (mapping === undefined || !flags?.includes('MS_SYNC')) return undefined
    this.syncedFiles.add(mapping.node)
    const { changeCount } = this.#disk
    const from = mapping.offset + Number(address) - mapping.address
    const to = from + Math.ceil(Number(length) / 4096) * 4096
    const isInRange = (change: DiskChange): boolean =>
      change.kind !== 'data' || (change.offset < to && change.offset + change.bytes.length > from)
    return {
      covers: (change) => change.node === mapping.node && change.number < changeCount && isInRange(change),
      scope: { node: mapping.node, isDataOnly: true, changeCount },
    }
  }

  #mappingAt(argument: string | undefined): Mapping | undefined {
    const at = Number(argument)
    return this.#mappings.findLast(({ address, length }) => at >= address && at < address + length)
  }

  #map({ name, args }: TracedCall, address: number): void {
    const moved = name === 'mremap' ? this.#mappingAt(args[0]) : undefined
    if (moved !== undefined) this.#mappings.push({ ...moved, address, length: Number(args[2]) })
    const node = this.#fileAt(args[4])?.node
    if (node === undefined || !args[3]?.includes('MAP_SHARED')) return
    this.#mappings.push({ node, address, length: Number(args[1]), offset: Number(args[5]) })
    if (args[2]?.includes('PROT_WRITE')) this.mappedFiles.set(node, this.#formatPath(args[4]))
  }

  #endSync({ covers, scope }: Sync, result: string): void {
    if (result.startsWith('0')) this.#disk = this.#disk.flush(covers, scope)
    else if (result.includes('EIO')) this.#disk = this.#disk.failFlush(covers)
  }

  #endWrite({ file, explicitOffset, offset, bytes, text, isSynced }: Write, count: number): void {
    const { changeCount } = this.#disk
    this.lastWriteEnd = offset + count
    if (explicitOffset === undefined) file.position = offset + count
    this.#disk = this.#disk.write(file.node, offset, bytes.subarray(0, count), text)
    if (isSynced)
      this.#disk = this.#disk.flush(({ number }) => number >= changeCount, {
        node: file.node,
        isDataOnly: true,
        changeCount,
      })
  }

  #applyCompleted(call: TracedCall, result: number): void {
    const { name, args } = call
    const file = this.#fileAt(args[0])
    const [from, to] = this.#pathArguments(call).map((path) => this.#locate(path))
    const text = `${name} ${from?.path ?? this.#formatPath(args[0])}`
    switch (syscallEffects.get(name)) {
      case 'open':
        this.#open(call, result)
        break
      case 'duplicate':
        if (file !== undefined && (name !== 'fcntl' || args[1]?.startsWith('F_DUPFD')))
          this.#register(result, file)
        if (file !== undefined && args[1] === 'F_SETFL') file.isAppending = /O_APPEND/.test(args[2] ?? '')
        break
      case 'read':
        if (file !== undefined && (args[3] ?? '-1') === '-1') file.position += result
        break
      case 'map':
        this.#map(call, result)
        break
      case 'changeDirectory':
        this.#changeDirectory(call, this.#pathArguments(call)[0] ?? parseDescriptorPath(args[0]))
        break
      case 'symlink':
        if (from !== undefined) this.#symlink(parseTracedBytes(args[0]).toString(), from, text)
        break
      case 'opaque': {
        const target =
          name === 'splice' ? args[2] : /(?:PWRITEV?|SYNC),.*?aio_fildes=(\S+)/.exec(args[2] ?? '')?.[1]
        if (from !== undefined || this.#fileAt(target) !== undefined)
          this.unsupported ??= `changes ${from?.path ?? this.#formatPath(target)} with ${name}`
        break
      }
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
        if (from !== undefined)
          this.#disk = this.#disk.create(from.directory, from.name, new Directory(), text)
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
    let node = this.#nodeAt(path)
    if (location !== undefined && flags.includes('O_TMPFILE'))
      [this.#disk, node] = this.#disk.createUnlinked()
    else if (location !== undefined && node === undefined && flags.includes('O_CREAT')) {
      this.#disk = this.#disk.create(location.directory, location.name, new Content(), text)
      node = this.#nodeAt(path)
    }
    // The file is unknown if a kill hid the result of its creation. The descriptor's last use must not apply.
    if (node === undefined) return void this.#files.delete(`${descriptor}`)
    if (flags.includes('O_TRUNC')) this.#resize(node, 0, text)
    const isSynced = /O_D?SYNC/.test(flags)
    this.#register(descriptor, { node, isSynced, isAppending: flags.includes('O_APPEND'), position: 0 })
  }

  #register(descriptor: number, file: OpenFile): void {
    this.#files.set(`${descriptor}`, file).set(`${descriptor} ${file.node}`, file)
  }

  #changeDirectory({ thread }: TracedCall, path: string | undefined): void {
    if (path !== undefined) this.#workingDirectories.set(thread, path).set(0, path)
  }

  #symlink(target: string, { directory, name, path }: Location, text: string): void {
    if (!posix.resolve(this.#root, path, '..', target).startsWith(this.#root))
      this.unsupported ??= `links ${path} to ${target}, outside its directory`
    this.#disk = this.#disk.create(directory, name, new SymbolicLink(target, this.#root), text)
  }

  #resize(node: Inode | undefined, size: number, text: string): void {
    if (node !== undefined && this.#disk.contentOf(node)) this.#disk = this.#disk.truncate(node, size, text)
  }

  #allocate({ args }: TracedCall, text: string): void {
    const file = this.#fileAt(args[0])
    if (file === undefined) return
    const [, mode = ''] = args
    const [offset = 0, length = 0] = args.slice(2).map(parseTracedNumber)
    const size = this.#fileSize(file.node)
    if (/COLLAPSE|INSERT/.test(mode)) this.unsupported ??= `shifts the data of a file with ${mode}`
    if (/PUNCH_HOLE|ZERO_RANGE/.test(mode)) {
      const zeros = Buffer.alloc(Math.max(0, Math.min(length, size - offset)))
      this.#disk = this.#disk.write(file.node, offset, zeros, text)
    }
    if (!mode.includes('KEEP_SIZE')) this.#resize(file.node, Math.max(size, offset + length), text)
  }

  /** Replays an in-kernel copy. The trace omits the data, so it is read from the modelled source file. */
  #copy({ name, args }: TracedCall, count: number): void {
    if (name === 'ioctl' && args[1]?.endsWith('FICLONERANGE') && this.#fileAt(args[0]))
      this.unsupported ??= `changes ${this.#formatPath(args[0])} with FICLONERANGE`
    if (name === 'ioctl' && !args[1]?.endsWith('FICLONE')) return
    const order = { copy_file_range: [2, 0, 3, 1], sendfile: [0, 1, -1, 2] }[name] ?? [0, 2, -1, -1]
    const [to, from, toOffset, fromOffset] = order.map((at) => args[at])
    const [target, source] = [this.#fileAt(to), this.#fileAt(from)]
    const content = source && this.#disk.contentOf(source.node)
    if (target !== undefined && source === undefined)
      this.unsupported ??= `fills ${this.#formatPath(to)} with ${name} from outside its directory`
    if (target === undefined || source === undefined || content === undefined) return
    const offset = parseTracedNumber(toOffset?.slice(1)) ?? target.position
    const sourceOffset = parseTracedNumber(fromOffset?.slice(1)) ?? source.position
    const bytes = content.read(sourceOffset, name === 'ioctl' ? content.size : count)
    const text = `${name} ${this.#formatPath(to)}, ${bytes.length} bytes at ${offset}`
    const explicitOffset = parseTracedNumber(toOffset?.slice(1))
    this.#endWrite(
      { file: target, explicitOffset, offset, bytes, text, isSynced: target.isSynced },
      bytes.length,
    )
    if (fromOffset === undefined || fromOffset === 'NULL') source.position = sourceOffset + bytes.length
  }

  #rename(call: TracedCall, from: Location | undefined, to: Location | undefined): void {
    const { name, args } = call
    const [, descriptor] = /^\/proc\/[^/]+\/fd\/(\d+)$/.exec(this.#pathArguments(call)[0] ?? '') ?? []
    const node =
      from?.node ?? (args[1] === '""' ? this.#fileAt(args[0]) : this.#files.get(`${descriptor}`))?.node
    const text = `${name} ${from?.path ?? 'an unnamed file'} to ${to?.path ?? 'elsewhere'}`
    const isMove = name.startsWith('rename') && from !== undefined
    if (to === undefined) {
      if (isMove) this.#disk = this.#disk.setName(from.directory, from.name, undefined, text)
    } else if (node === undefined) this.unsupported ??= `moves ${to.path} in from outside its directory`
    else if (!isMove) this.#disk = this.#disk.setName(to.directory, to.name, node, text)
    else if (node !== to.node)
      this.#disk = this.#disk.rename(from, to, text, args[4]?.includes('EXCHANGE') ? to.node : undefined)
  }

  #nodeAt(path: string): Inode | undefined {
    return path === this.#root ? rootInode : this.#locate(path)?.node
  }

  #fileSize(node: Inode): number {
    return this.#disk.contentOf(node)?.size ?? 0
  }

  /** Returns the open file for a descriptor argument, if it is under the root. */
  #fileAt(argument: string | undefined): OpenFile | undefined {
    const path = parseDescriptorPath(argument)?.replace(/ \(deleted\)$/, '')
    if (!path?.startsWith(this.#root) || this.#volatileFiles.includes(posix.basename(path))) return undefined
    const descriptor = parseTracedNumber(argument)
    const node = argument?.endsWith('(deleted)') ? undefined : this.#nodeAt(path)
    return this.#files.get(`${descriptor} ${node}`) ?? this.#files.get(`${descriptor}`)
  }

  #formatPath(argument: string | undefined): string {
    return posix.relative(this.#root, parseDescriptorPath(argument) ?? '') || 'the directory'
  }

  /** Resolves the path arguments. Each may be relative to a directory descriptor that precedes it. */
  #pathArguments({ thread, name, args }: TracedCall): string[] {
    const effect = syscallEffects.get(name)
    if (effect === 'write' || effect === 'read') return []
    const current = this.#workingDirectories.get(thread) ?? this.#workingDirectories.get(0) ?? '/'
    return args.flatMap((argument, at) => {
      if (!argument.startsWith('"') || (effect === 'symlink' && at === 0)) return []
      return posix.resolve(
        parseDescriptorPath(args[at - 1]) ?? current,
        parseTracedBytes(argument).toString(),
      )
    })
  }

  /** Returns `undefined` for the root itself, paths outside it, volatile files and missing parents. */
  #locate(path: string, maxLinks = 40): Location | undefined {
    if (!path.startsWith(`${this.#root}/`) || maxLinks === 0) return undefined
    const inner = path.slice(this.#root.length + 1)
    const names = inner.split('/')
    const name = names.pop() ?? ''
    let directory = rootInode
    for (const [at, item] of names.entries()) {
      const node = this.#disk.namesIn(directory).get(item)
      const content = node === undefined ? undefined : this.#disk.contentOf(node)
      if (content instanceof SymbolicLink) {
        const resolved = posix.resolve(this.#root, ...names.with(at, content.targetIn(this.#root)), name)
        return this.#locate(resolved, maxLinks - 1)
      }
      if (node === undefined || content !== undefined) return undefined
      directory = node
    }
    if (this.#volatileFiles.includes(name)) return undefined
    return { path: inner, directory, name, node: this.#disk.namesIn(directory).get(name) }
  }
}
