/** Replays traced system calls into a `DiskState`. */
import { posix } from 'node:path'
import type { FileSync, Link } from 'holdfast/internal/disk'
import {
  type ChangeOrigin,
  Content,
  Directory,
  type DiskChange,
  type DiskState,
  type Inode,
  rootInode,
} from 'holdfast/internal/disk'
import { SymbolicLink } from './disk-image.ts'
import { isWithin, Layout } from './layout.ts'
import { Budget } from './limits.ts'
import { findMappedWrites } from './mapped-writes.ts'
import { type PermissionHistory, parsePermissionChange, permissionCalls } from './permissions.ts'
import { ProcessTable } from './process-table.ts'
import {
  bytesOfWrite,
  parseDescriptorPath,
  parseTracedBytes,
  parseTracedNumber,
  type TracedCall,
} from './traced-call.ts'
import { findEarlierWrites } from './write-order.ts'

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

export type SyscallEffect = keyof typeof calls

export const syscallEffects: ReadonlyMap<string, SyscallEffect> = new Map(
  Object.entries(calls).flatMap(([effect, names]) =>
    names.map((name) => [name as string, effect as SyscallEffect]),
  ),
)

export const isWritableMapping = ({ name, args }: TracedCall): boolean =>
  name === 'mmap' && /PROT_WRITE/.test(`${args[2]}`) && /MAP_SHARED/.test(`${args[3]}`)

/** What a call can do to a whole file. */
export const fileOperations = ['created', 'renamed', 'deleted', 'truncated'] as const

export type FileOperation = (typeof fileOperations)[number]

export interface SyscallReplayerOptions {
  /** Called only if a file has really changed, so not for an `O_CREAT` of an existing file, for example. */
  readonly onFileOperation?: (operation: FileOperation) => void
  /** The directory to model, as an absolute path without symlinks. Paths outside it are ignored. */
  readonly root: string
  /** The initial contents of `root`. */
  readonly disk: DiskState
  /** Names of files to ignore, because they need not survive a power failure. */
  readonly volatileFiles: readonly string[]
  /** Further directories to model. */
  readonly mounts?: Layout['mounts']
  /** The permissions of the initial files, to which the replayer adds. */
  readonly permissions?: PermissionHistory
  /** The file mode creation mask of the first process. */
  readonly umask?: number
  /** The working directory of the first process, until a call shows it. */
  readonly workingDirectory?: string
  /** The files at the end of the trace, which show the order of concurrent appends. */
  readonly finalDisk?: DiskState
  /** Whether a change to a directory is durable when its call returns. Default: `false`. */
  readonly syncsNames?: boolean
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
  readonly isAppending: boolean
  readonly bytes: Buffer
  readonly isSynced: boolean
  readonly name: string
  readonly path: string
  /** Whether the write was applied before it returned, because a write that returned came after it. */
  isApplied?: boolean
}

interface Sync {
  /** Selects the changes that this sync makes durable. Changes made after it started are excluded. */
  readonly covers: (change: DiskChange) => boolean
  /** The synced files. `undefined` stands for the whole file system. */
  readonly scopes: readonly (FileSync | undefined)[]
}

/** A shared memory mapping of a file. */
interface Mapping {
  /** `undefined` for a file that is not modelled. It may have the address of an earlier mapping. */
  readonly node: Inode | undefined
  /** The descriptor table of the process that made it. */
  readonly owner: object
  readonly address: number
  readonly length: number
  readonly offset: number
}

interface MappedFile {
  readonly node: Inode
  /** The path under which it was mapped. */
  readonly path: string
  /** The versions that were last found to agree. Most snapshots repeat the one before. */
  compared?: { readonly model: Content | undefined; readonly real: Content }
}

const roundToPages = (bytes: number): number => Math.ceil(bytes / 4096) * 4096

const offsetOf = (write: Write, disk: DiskState, position = write.file.position): number =>
  write.isAppending ? (disk.contentOf(write.file.node)?.size ?? 0) : (write.explicitOffset ?? position)

const competesForOffset = (one: Write, other: Write): boolean =>
  one.isAppending && other.isAppending
    ? one.file.node === other.file.node
    : one.file === other.file && one.explicitOffset === undefined && other.explicitOffset === undefined

const originOf = ({ name, path, bytes }: Write, offset: number): ChangeOrigin => ({
  operation: 'write',
  syscall: name,
  path,
  range: { offset, length: bytes.length },
})

export class SyscallReplayer {
  /** The first operation that the model cannot follow, as a phrase that completes "the store ...". */
  unsupported: string | undefined
  /** The first file that was mapped for writing. Only a trace with snapshots shows such writes. */
  mappedPath: string | undefined
  readonly syncedFiles: Set<Inode> = new Set()
  /** The file offset at which the last write ended. */
  lastWriteEnd = 0
  /** The number of bytes that the last copy would have written if nothing had cut it short. */
  lastCopyBytes = 0
  /** Returns the disk that a failure of the last sync would have left. */
  failLastSync: (() => DiskState) | undefined
  readonly #budget = new Budget()
  readonly #mappings: Mapping[] = []
  /** The files that snapshots hold, by their key there. */
  readonly #watched = new Map<string, MappedFile>()
  readonly #layout: Layout
  readonly #permissions: PermissionHistory | undefined
  readonly #finalDisk: DiskState | undefined
  readonly #volatileFiles: readonly string[]
  readonly #syncsNames: boolean
  #disk: DiskState
  /**
   * Open files are keyed by descriptor. They are also keyed by descriptor and inode, because processes share
   * one table if the trace omits their creation.
   */
  readonly #processes: ProcessTable<OpenFile>
  /** The descriptors of the thread whose call is being applied. */
  #files = new Map<string, OpenFile>()
  /** Unfinished calls by thread. Any part of an unfinished write may already be on disk. */
  readonly #inFlight = new Map<number, Write | Sync>()
  readonly #onFileOperation: SyscallReplayerOptions['onFileOperation']

  constructor(options: SyscallReplayerOptions) {
    this.#onFileOperation = options.onFileOperation
    this.#layout = new Layout(options.root, options.mounts)
    this.#disk = options.disk
    this.#volatileFiles = options.volatileFiles
    this.#syncsNames = options.syncsNames ?? false
    this.#permissions = options.permissions
    this.#finalDisk = options.finalDisk
    this.#processes = new ProcessTable(options.umask, options.workingDirectory)
  }

  /** The disk state as the process sees it. */
  get disk(): DiskState {
    return this.#disk
  }

  /** Applies a system call, and yields the disk state whenever the possible crash states change. */
  *apply(call: TracedCall): Generator<DiskState> {
    const before = this.#disk
    this.#files = this.#processes.taskOf(call.thread).files
    this.#processes.apply(call)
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
    else if (started !== undefined && result > 0) this.#endConcurrentWrite(started, result)
    else if (started === undefined && result >= 0) this.#applyCompleted(call, result)
    else if (syscallEffects.get(call.name) === 'open' && call.result.includes('EMFILE')) this.#failOpen(call)
    if (this.#disk === before) return
    yield this.#withInFlightWrites()
    const isName = ({ kind }: DiskChange): boolean => kind === 'name'
    if (!this.#syncsNames || !this.#disk.pending(2).some(isName)) return
    this.#disk = this.#disk.flush(isName)
    yield this.#withInFlightWrites()
  }

  /**
   * Applies the differences between a snapshot and the model as unsynced writes. Yields the path of each file
   * that has changed.
   */
  *applySnapshot(snapshot: ReadonlyMap<string, Content>): Generator<string> {
    for (const [key, file] of this.#watched) {
      const { node, compared } = file
      const [model, real] = [this.#disk.contentOf(node) as Content, snapshot.get(key) as Content]
      if (compared?.model === model && compared.real === real) continue
      const writes = findMappedWrites(model, real)
      const path = this.#pathOfNode(node) ?? file.path
      for (const { bytes } of writes) this.#spendOnWrite(bytes.length, node, path)
      for (const { offset, bytes, run: range } of writes)
        this.#disk = this.#disk.write(node, offset, bytes, {
          operation: 'write',
          syscall: 'mmap',
          path,
          range,
        })
      file.compared = { model: this.#disk.contentOf(node), real }
      if (writes.length > 0) yield path
    }
  }

  /** Checks whether a snapshot shows a change of size whose call has not been applied yet. */
  isBehind(snapshot: ReadonlyMap<string, Content>): boolean {
    return [...this.#watched].some(([key, { node }]) => snapshot.get(key)?.size !== this.#fileSize(node))
  }

  /** Returns the path that a call operates on, relative to the root, or `undefined` if it is outside. */
  pathOf(call: TracedCall): string | undefined {
    if (call.name === 'msync') return this.#pathOfNode(this.#mappedRanges(call)[0]?.node)
    const descriptor = call.args[call.name === 'copy_file_range' ? 2 : 0]
    const [first, second] = this.#processes.pathArguments(call)
    const path = (this.namesTemporaryFile(call) ? second : first) ?? parseDescriptorPath(descriptor) ?? ''
    const inner = this.#layout.toInner(path) || undefined
    if (inner?.split('/').some((name) => this.#volatileFiles.includes(name))) return undefined
    // A trace that is filtered by path may not show the creation of the parent directory.
    return this.#locate(path)?.path ?? inner
  }

  /** A file from O_TMPFILE gets its name by a link from /proc. */
  namesTemporaryFile(call: TracedCall): boolean {
    return call.name === 'linkat' && this.#processes.pathArguments(call)[0]?.startsWith('/proc/') === true
  }

  #pathOfNode(node: Inode | undefined): string | undefined {
    return [...this.#disk.paths()].find((entry) => entry.node === node)?.path
  }

  #withInFlightWrites(): DiskState {
    let disk = this.#disk
    const positions = new Map<OpenFile, number>()
    for (const write of this.#unappliedWrites()) {
      const offset = offsetOf(write, disk, positions.get(write.file))
      if (write.explicitOffset === undefined) positions.set(write.file, offset + write.bytes.length)
      disk = disk.write(write.file.node, offset, write.bytes, {
        ...originOf(write, offset),
        isInFlight: true,
      })
    }
    return disk
  }

  #unappliedWrites(): Write[] {
    return [...this.#inFlight.values()].filter((item): item is Write => 'file' in item && !item.isApplied)
  }

  #begin(call: TracedCall): Write | Sync | undefined {
    const { name, args } = call
    const file = this.#fileAt(args[0])
    const effect = syscallEffects.get(name)
    if (name === 'msync') return this.#beginMappedSync(call)
    if (effect === 'sync') {
      if (file !== undefined) this.syncedFiles.add(file.node)
      const { changeCount } = this.#disk
      if (name === 'syncfs') return this.#beginFileSystemSync(parseDescriptorPath(args[0]) ?? '')
      const isAll = name === 'sync'
      if (!isAll && file === undefined) return undefined
      return {
        covers: ({ node, number }) => number < changeCount && (isAll || node === file?.node),
        scopes: [file && { node: file.node, isDataOnly: name === 'fdatasync', changeCount }],
      }
    }
    if (effect !== 'write' || !this.#isWritable(file)) return undefined
    const bytes = bytesOfWrite(call)
    if (args[1]?.includes('"...')) this.unsupported ??= `makes a ${name} call that is too large to record`
    const flags = args[4] ?? ''
    const explicitOffset = args[3] === '-1' ? undefined : parseTracedNumber(args[3])
    const isAppending = (file.isAppending && !flags.includes('RWF_NOAPPEND')) || flags.includes('RWF_APPEND')
    const isSynced = file.isSynced || /RWF_D?SYNC/.test(flags)
    const path = this.#formatPath(args[0])
    this.#spendOnWrite(bytes.length, file.node, path)
    return { file, explicitOffset, isAppending, bytes, isSynced, name, path }
  }

  /** The crash points keep every write in memory, even that of a hole or of a copy. */
  #spendOnWrite(bytes: number, node: Inode, path: string): void {
    this.#budget.spend(bytes, 'bytes written', path, this.#fileSize(node))
  }

  /** Each data directory counts as a file system of its own, and all other paths as a further one. */
  #beginFileSystemSync(path: string): Sync | undefined {
    const inner = this.#layout.toInner(path)
    if (inner === undefined) return undefined
    const mountOf = (member: string) => [...this.#layout.mounts.keys()].find((name) => isWithin(member, name))
    const elsewhere = new Set<Inode>()
    for (const entry of this.#disk.paths())
      if (mountOf(entry.path) !== mountOf(inner)) elsewhere.add(entry.node)
    const { changeCount } = this.#disk
    return { covers: ({ node, number }) => number < changeCount && !elsewhere.has(node), scopes: [undefined] }
  }

  #beginMappedSync(call: TracedCall): Sync | undefined {
    const ranges = this.#mappedRanges(call)
    if (ranges.length === 0 || !call.args[2]?.includes('MS_SYNC')) return undefined
    for (const { node } of ranges) this.syncedFiles.add(node)
    const { changeCount } = this.#disk
    const isInRange = (change: DiskChange): boolean =>
      ranges.some(
        ({ node, from, to }) =>
          change.node === node &&
          (change.kind !== 'data' || (change.offset < to && change.offset + change.bytes.length > from)),
      )
    return {
      covers: (change) => change.number < changeCount && isInRange(change),
      scopes: ranges.map(({ node }) => ({ node, isDataOnly: true, changeCount })),
    }
  }

  /** Returns the parts of files that an `msync` covers. Its addresses can span several mappings. */
  #mappedRanges(call: TracedCall): { node: Inode; from: number; to: number }[] {
    const start = Number(call.args[0])
    const end = start + roundToPages(Number(call.args[1]))
    const edges = this.#mappings.flatMap(({ address, length }) => [address, address + roundToPages(length)])
    const cuts = [start, ...new Set(edges.filter((at) => at > start && at < end))].sort((a, b) => a - b)
    return cuts.flatMap((address, at) => {
      const mapping = this.#mappingAt(call, address)
      if (mapping?.node === undefined) return []
      const shift = mapping.offset - mapping.address
      return { node: mapping.node, from: address + shift, to: (cuts[at + 1] ?? end) + shift }
    })
  }

  /** Forked processes tend to use the same addresses. A mapping of another process may have been inherited. */
  #mappingAt({ thread, args }: TracedCall, at = Number(args[0])): Mapping | undefined {
    const { files } = this.#processes.taskOf(thread)
    const matches = this.#mappings.filter(({ address, length }) => at >= address && at < address + length)
    return matches.findLast(({ owner }) => owner === files) ?? matches.at(-1)
  }

  #map(call: TracedCall, address: number): void {
    const { name, args, mappedFile } = call
    const owner = this.#files
    const moved = name === 'mremap' ? this.#mappingAt(call) : undefined
    if (moved !== undefined) this.#mappings.push({ ...moved, owner, address, length: Number(args[2]) })
    if (!args[3]?.includes('MAP_SHARED')) return
    const node = this.#fileAt(args[4])?.node
    this.#mappings.push({ node, owner, address, length: Number(args[1]), offset: Number(args[5]) })
    if (node === undefined || !isWritableMapping(call)) return
    const path = this.#formatPath(args[4])
    this.mappedPath ??= path
    if (mappedFile !== undefined) this.#watched.set(mappedFile, { node, path })
  }

  #endSync({ covers, scopes }: Sync, result: string): void {
    const before = this.#disk
    this.failLastSync = () => before.failFlush(covers)
    if (result.startsWith('0')) for (const scope of scopes) this.#disk = this.#disk.flush(covers, scope)
    else if (result.includes('EIO')) this.#disk = this.#disk.failFlush(covers)
  }

  /** Writes that compete for an offset may return in another order than that in which they took effect. */
  #endConcurrentWrite(write: Write, count: number): void {
    if (write.isApplied) return
    const rivals = this.#unappliedWrites().filter((other) => competesForOffset(write, other))
    if (rivals.length > 0 && this.#finalDisk !== undefined)
      for (const earlier of findEarlierWrites(write, rivals, offsetOf(write, this.#disk), this.#finalDisk)) {
        this.#endWrite(earlier, earlier.bytes.length)
        earlier.isApplied = true
      }
    this.#endWrite(write, count)
  }

  #endWrite(write: Write, count: number): void {
    const { file, explicitOffset, bytes, isSynced } = write
    const { changeCount } = this.#disk
    const offset = offsetOf(write, this.#disk)
    const written = bytes.subarray(0, count)
    this.lastWriteEnd = offset + count
    if (explicitOffset === undefined) file.position = offset + count
    this.#disk = this.#disk.write(file.node, offset, written, originOf({ ...write, bytes: written }, offset))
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
    const [from, to] = this.#processes.pathArguments(call).map((path) => this.#locate(path))
    const path = from?.path ?? this.#formatPath(args[0])
    const as = (operation: ChangeOrigin['operation']): ChangeOrigin => ({ operation, syscall: name, path })
    if (permissionCalls.includes(name)) this.#changePermissions(call, file, from)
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
      case 'symlink':
        if (from !== undefined) this.#symlink(call, from, as('symlink'))
        break
      case 'opaque': {
        // Pipes and sockets hold no data, and are left out of the model.
        if (/S_IF(IFO|SOCK)/.test(args.join())) break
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
        this.#resize(file?.node ?? this.#follow(from), parseTracedNumber(args[1]) ?? 0, as('resize'))
        break
      case 'allocate':
        this.#allocate(call, as('resize'))
        break
      case 'copy':
        this.#copy(call, result)
        break
      case 'makeDirectory':
        if (from !== undefined) this.#create(call, from, new Directory(), as('mkdir'))
        break
      case 'remove': {
        if (from?.node === undefined) break
        const isFile = this.#disk.contentOf(from.node) !== undefined
        if (isFile) this.#onFileOperation?.('deleted')
        this.#disk = this.#disk.setName(from.directory, from.name, undefined, as(isFile ? 'unlink' : 'rmdir'))
        break
      }
      case 'rename':
      case 'link':
        this.#rename(call, from, to)
        break
    }
  }

  /** Registers a descriptor. Takes the path from the result, where strace has already resolved it. */
  #open(call: TracedCall, descriptor: number): void {
    const { name, args, result } = call
    const path = parseDescriptorPath(result) ?? ''
    const flags = name === 'creat' ? 'O_CREAT|O_TRUNC' : args.slice(1).join('|')
    const location = this.#locate(path)
    const origin = { syscall: name, path: location?.path ?? this.#formatPath(result) }
    let node = this.#nodeAt(path)
    if (location !== undefined && flags.includes('O_TMPFILE')) {
      const [disk, unlinked] = this.#disk.createUnlinked()
      this.#disk = disk
      this.#setInitialPermissions(call, unlinked)
      node = unlinked
    } else if (location !== undefined && node === undefined && flags.includes('O_CREAT')) {
      node = this.#create(call, location, new Content(), { ...origin, operation: 'creation' })
      this.#onFileOperation?.('created')
    }
    // The file is unknown if a kill hid the result of its creation. The descriptor's last use must not apply.
    if (node === undefined) return void this.#files.delete(`${descriptor}`)
    if (flags.includes('O_TRUNC')) this.#resize(node, 0, { ...origin, operation: 'resize' })
    const isSynced = /O_D?SYNC/.test(flags)
    this.#register(descriptor, { node, isSynced, isAppending: flags.includes('O_APPEND'), position: 0 })
  }

  /** A store that cannot open a directory cannot sync it either, so that has the effect of a failed sync. */
  #failOpen(call: TracedCall): void {
    const directory = this.#nodeAt(this.#processes.pathArguments(call)[0] ?? '')
    if (directory !== undefined && this.#disk.contentOf(directory) === undefined)
      this.#disk = this.#disk.failFlush(({ node }) => node === directory)
  }

  #register(descriptor: number, file: OpenFile): void {
    this.#files.set(`${descriptor}`, file).set(`${descriptor} ${file.node}`, file)
  }

  #create(call: TracedCall, link: Link, state: Content | Directory, origin: ChangeOrigin): Inode {
    this.#disk = this.#disk.create(link.directory, link.name, state, origin)
    const node = this.#disk.namesIn(link.directory).get(link.name) as Inode
    this.#setInitialPermissions(call, node)
    return node
  }

  #setInitialPermissions({ thread, args }: TracedCall, node: Inode): void {
    const { context, uid, gid } = this.#processes.taskOf(thread)
    const [, mode = '777'] =
      /(?:^|mode=)(0[0-7]*)\b/.exec(args.findLast((text) => /^0|mode=/.test(text)) ?? '') ?? []
    this.#permissions?.set(this.#disk, node, { mode: Number.parseInt(mode, 8) & ~context.umask, uid, gid })
  }

  #changePermissions({ name, args }: TracedCall, file: OpenFile | undefined, at: Location | undefined): void {
    const isOfLink = name === 'lchown' || args.at(-1)?.includes('AT_SYMLINK_NOFOLLOW')
    const node = /^fch(mod|own)$/.test(name) ? file?.node : isOfLink ? at?.node : this.#follow(at)
    const before = node === undefined ? undefined : this.#permissions?.get(this.#disk, node)
    if (node !== undefined && before !== undefined)
      this.#permissions?.set(this.#disk, node, { ...before, ...parsePermissionChange(name, args) })
  }

  #symlink(call: TracedCall, location: Location, origin: ChangeOrigin): void {
    const link = new SymbolicLink(parseTracedBytes(call.args[0]).toString(), this.#layout.root)
    const target = link.resolve(this.#layout, location.path)
    if (this.#layout.toInner(target) === undefined)
      this.unsupported ??= `links ${location.path} to ${target}, outside its directory`
    this.#create(call, location, link, origin)
  }

  /** Returns the inode at a location, or the one that a symbolic link there leads to. */
  #follow(location: Location | undefined, maxLinks = 40): Inode | undefined {
    if (location?.node === undefined || maxLinks === 0) return undefined
    const content = this.#disk.contentOf(location.node)
    if (!(content instanceof SymbolicLink)) return location.node
    return this.#follow(this.#locate(content.resolve(this.#layout, location.path)), maxLinks - 1)
  }

  #resize(node: Inode | undefined, size: number, origin: ChangeOrigin): void {
    if (node === undefined || !this.#disk.contentOf(node)) return
    if (size < this.#fileSize(node)) this.#onFileOperation?.('truncated')
    this.#disk = this.#disk.truncate(node, size, origin)
  }

  #allocate({ args }: TracedCall, origin: ChangeOrigin): void {
    const file = this.#fileAt(args[0])
    if (!this.#isWritable(file)) return
    const [, mode = ''] = args
    const [offset = 0, length = 0] = args.slice(2).map(parseTracedNumber)
    const size = this.#fileSize(file.node)
    if (/COLLAPSE|INSERT/.test(mode)) this.unsupported ??= `shifts the data of a file with ${mode}`
    if (/PUNCH_HOLE|ZERO_RANGE/.test(mode)) {
      const count = Math.max(0, Math.min(length, size - offset))
      this.#spendOnWrite(count, file.node, this.#formatPath(args[0]))
      this.#disk = this.#disk.write(file.node, offset, Buffer.alloc(count), origin)
    }
    if (!mode.includes('KEEP_SIZE')) this.#resize(file.node, Math.max(size, offset + length), origin)
  }

  /** Replays an in-kernel copy. The trace omits the data, so it is read from the modelled source file. */
  #copy({ name, args }: TracedCall, count: number): void {
    this.lastCopyBytes = 0
    if (name === 'ioctl' && args[1]?.endsWith('FICLONERANGE') && this.#fileAt(args[0]))
      this.unsupported ??= `changes ${this.#formatPath(args[0])} with FICLONERANGE`
    if (name === 'ioctl' && !args[1]?.endsWith('FICLONE')) return
    const order = { copy_file_range: [2, 0, 3, 1], sendfile: [0, 1, -1, 2] }[name] ?? [0, 2, -1, -1]
    const [to, from, toOffset, fromOffset] = order.map((at) => args[at])
    const [target, source] = [this.#fileAt(to), this.#fileAt(from)]
    const content = source && this.#disk.contentOf(source.node)
    if (target !== undefined && source === undefined)
      this.unsupported ??= `fills ${this.#formatPath(to)} with ${name} from outside its directory`
    if (!this.#isWritable(target) || source === undefined || content === undefined) return
    const sourceOffset = parseTracedNumber(fromOffset?.slice(1)) ?? source.position
    const length = name === 'ioctl' ? content.size : count
    const requested = Number(args[name === 'sendfile' ? 3 : 4])
    if (name !== 'ioctl') this.lastCopyBytes = Math.min(requested, content.size - sourceOffset)
    this.#spendOnWrite(length, source.node, this.#formatPath(from))
    const bytes = content.read(sourceOffset, length)
    const explicitOffset = parseTracedNumber(toOffset?.slice(1))
    this.#endWrite(
      {
        file: target,
        explicitOffset,
        isAppending: false,
        bytes,
        isSynced: target.isSynced,
        name,
        path: this.#formatPath(to),
      },
      bytes.length,
    )
    if (fromOffset === undefined || fromOffset === 'NULL') source.position = sourceOffset + bytes.length
  }

  #rename(call: TracedCall, from: Location | undefined, to: Location | undefined): void {
    const { name, args } = call
    const [, descriptor] =
      /^\/proc\/[^/]+\/fd\/(\d+)$/.exec(this.#processes.pathArguments(call)[0] ?? '') ?? []
    const node =
      from?.node ?? (args[1] === '""' ? this.#fileAt(args[0]) : this.#files.get(`${descriptor}`))?.node
    const operation = syscallEffects.get(name) === 'rename' ? 'rename' : 'link'
    const paths = { path: from?.path ?? 'an unnamed file', newPath: to?.path ?? 'elsewhere' }
    const origin: ChangeOrigin = { operation, syscall: name, ...paths }
    const isMove = operation === 'rename' && from !== undefined
    if (isMove || to !== undefined) this.#onFileOperation?.(isMove ? 'renamed' : 'created')
    if (to === undefined) {
      if (isMove) this.#disk = this.#disk.setName(from.directory, from.name, undefined, origin)
    } else if (node === undefined) this.unsupported ??= `moves ${to.path} in from outside its directory`
    else if (!isMove) this.#disk = this.#disk.setName(to.directory, to.name, node, origin)
    else if (node !== to.node)
      this.#disk = this.#disk.rename(from, to, origin, args[4]?.includes('EXCHANGE') ? to.node : undefined)
  }

  #nodeAt(path: string): Inode | undefined {
    return path === this.#layout.root ? rootInode : this.#locate(path)?.node
  }

  #fileSize(node: Inode): number {
    return this.#disk.contentOf(node)?.size ?? 0
  }

  /** Returns the open file for a descriptor argument, if it is under the root. */
  #fileAt(argument: string | undefined): OpenFile | undefined {
    const path = parseDescriptorPath(argument)?.replace(/ \(deleted\)$/, '')
    if (path === undefined || this.#layout.toInner(path) === undefined) return undefined
    if (this.#volatileFiles.includes(posix.basename(path))) return undefined
    const descriptor = parseTracedNumber(argument)
    const node = argument?.endsWith('(deleted)') ? undefined : this.#nodeAt(path)
    return this.#files.get(`${descriptor} ${node}`) ?? this.#files.get(`${descriptor}`)
  }

  /** A filtered trace can omit an open, so the descriptor of a file may still be mapped to a directory. */
  #isWritable(file: OpenFile | undefined): file is OpenFile {
    return file !== undefined && this.#disk.contentOf(file.node) !== undefined
  }

  #formatPath(argument: string | undefined): string {
    return this.#layout.toInner(parseDescriptorPath(argument) ?? '') || 'the directory'
  }

  /** Returns `undefined` for the root itself, paths outside it, volatile files and missing parents. */
  #locate(path: string, maxLinks = 40): Location | undefined {
    const inner = this.#layout.toInner(path)
    if (!inner || maxLinks === 0) return undefined
    const names = inner.split('/')
    const name = names.pop() ?? ''
    let directory = rootInode
    for (const [at, item] of names.entries()) {
      const node = this.#disk.namesIn(directory).get(item)
      const content = node === undefined ? undefined : this.#disk.contentOf(node)
      if (content instanceof SymbolicLink) {
        const target = content.resolve(this.#layout, names.slice(0, at + 1).join('/'))
        return this.#locate(posix.join(target, ...names.slice(at + 1), name), maxLinks - 1)
      }
      if (node === undefined || content !== undefined) return undefined
      directory = node
    }
    if (this.#volatileFiles.includes(name)) return undefined
    return { path: inner, directory, name, node: this.#disk.namesIn(directory).get(name) }
  }
}
