/**
 * Does to a disk what a process asks of the kernel, call by call. Whatever it does without such a call, as through mapped memory or
 * io_uring, is missing: the disk is then not what is in the directory.
 */
import { posix } from 'node:path'
import { Content, type DiskChange, type DiskState, type Inode, type Link, rootInode } from 'holdfast/disk'
import { bytesIn, numberIn, shownPathIn, type TracedCall } from './traced-call.ts'

/** What calls do, and their names. A machine need not have all of them. */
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

export const followedCalls: readonly string[] = [...effects.keys()]

export interface FollowerOptions {
  /** What is below this directory counts: an absolute path without links. */
  readonly root: string
  /** What is in it. */
  readonly disk: DiskState
  /** Names of files whose content never matters after a loss of power. */
  readonly volatileFiles: ReadonlySet<string>
}

/** Descriptors that were duplicated share it. */
interface OpenFile {
  readonly node: Inode
  /** Each write is durable when it returns. */
  readonly isSynced: boolean
  readonly isAppending: boolean
  /** Where the next call begins that names no offset. */
  position: number
}

/** A name below the root. */
interface Place extends Link {
  readonly path: string
  /** What has the name; `undefined`: nothing. */
  readonly node: Inode | undefined
}

interface Write {
  readonly file: OpenFile
  /** `undefined`: at the position of the file. */
  readonly givenOffset: number | undefined
  readonly offset: number
  readonly bytes: Buffer
  readonly text: string
}

interface Sync {
  /** What was there when it began. */
  readonly covers: (change: DiskChange) => boolean
}

export class Follower {
  readonly #root: string
  readonly #volatileFiles: ReadonlySet<string>
  #disk: DiskState
  /** By descriptor: two processes of one storage are not expected to have different files open at the same number. */
  readonly #files = new Map<number, OpenFile>()
  /** By thread: of a write that has not returned any part may be on disk. */
  readonly #underWay = new Map<number, Write | Sync>()
  /** The last that was seen. */
  #workingDirectory = '/'

  constructor({ root, disk, volatileFiles }: FollowerOptions) {
    this.#root = root
    this.#disk = disk
    this.#volatileFiles = volatileFiles
  }

  /** As the process sees it. */
  get disk(): DiskState {
    return this.#disk
  }

  /** Yields the disk whenever a loss of power may have another outcome than before. */
  *take(call: TracedCall): Generator<DiskState> {
    const before = this.#disk
    let begun = this.#underWay.get(call.thread)
    if (begun === undefined) {
      begun = this.#begin(call)
      if (begun !== undefined) this.#underWay.set(call.thread, begun)
      // Where it is not synced, the same may be there when it has returned.
      if (begun !== undefined && 'file' in begun && begun.file.isSynced) yield this.#now()
    }
    if (call.result === undefined) return
    this.#underWay.delete(call.thread)
    const result = numberIn(call.result) ?? -1
    if (begun !== undefined && 'covers' in begun) this.#endSync(begun, call.result)
    else if (begun !== undefined && result > 0) this.#endWrite(begun, result)
    else if (begun === undefined && result >= 0) this.#do(call, result)
    if (this.#disk !== before) yield this.#now()
  }

  #now(): DiskState {
    let disk = this.#disk
    for (const one of this.#underWay.values())
      if ('file' in one) disk = disk.write(one.file.node, one.offset, one.bytes, `${one.text}, under way`)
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
    const bytes = bytesIn(args[1])
    const givenOffset = numberIn(args[3])
    const offset = file.isAppending ? this.#sizeOf(file.node) : (givenOffset ?? file.position)
    const text = `${name} ${this.#labelOf(args[0])}, ${bytes.length} bytes at ${offset}`
    return { file, givenOffset, offset, bytes, text }
  }

  #endSync({ covers }: Sync, result: string): void {
    if (result.startsWith('0')) this.#disk = this.#disk.flush(covers)
    else if (result.includes('EIO')) this.#disk = this.#disk.failFlush(covers)
  }

  #endWrite({ file, givenOffset, offset, bytes, text }: Write, count: number): void {
    const { changeCount } = this.#disk
    if (givenOffset === undefined) file.position = offset + count
    this.#disk = this.#disk.write(file.node, offset, bytes.subarray(0, count), text)
    if (file.isSynced) this.#disk = this.#disk.flush(({ number }) => number >= changeCount)
  }

  #do(call: TracedCall, result: number): void {
    const { name, args } = call
    const file = this.#fileAt(args[0])
    const [from, to] = this.#placesIn(args)
    const text = `${name} ${from?.path ?? this.#labelOf(args[0])}`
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
        this.#resize(file?.node ?? from?.node, numberIn(args[1]) ?? 0, text)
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

  /** Which file it is says the result. */
  #open({ name, args, result }: TracedCall, descriptor: number): void {
    const path = shownPathIn(result) ?? ''
    const flags = name === 'creat' ? 'O_CREAT|O_TRUNC' : args.slice(1).join('|')
    const place = this.#placeOf(path)
    const text = `${name} ${place?.path}`
    if (place !== undefined && place.node === undefined)
      this.#disk = this.#disk.create(place.directory, place.name, new Content(), text)
    const node = path === this.#root ? rootInode : this.#placeOf(path)?.node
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
    const [offset = 0, length = 0] = args.slice(2).map(numberIn)
    const size = this.#sizeOf(file.node)
    if (/PUNCH_HOLE|ZERO_RANGE/.test(mode)) {
      const zeros = Buffer.alloc(Math.max(0, Math.min(length, size - offset)))
      this.#disk = this.#disk.write(file.node, offset, zeros, text)
    }
    if (!mode.includes('KEEP_SIZE')) this.#resize(file.node, Math.max(size, offset + length), text)
  }

  /** Within the kernel, so that the bytes are those of the source. */
  #copy({ name, args }: TracedCall, count: number): void {
    if (name === 'ioctl' && !args[1]?.endsWith('FICLONE')) return
    const order = { copy_file_range: [2, 0, 3, 1], sendfile: [0, 1, -1, 2] }[name] ?? [0, 2, -1, -1]
    const [to, from, toOffset, fromOffset] = order.map((at) => args[at])
    const [target, source] = [this.#fileAt(to), this.#fileAt(from)]
    const content = source && this.#disk.contentOf(source.node)
    if (target === undefined || source === undefined || content === undefined) return
    const offset = numberIn(toOffset?.slice(1)) ?? target.position
    const sourceOffset = numberIn(fromOffset?.slice(1)) ?? source.position
    const bytes = content.read(sourceOffset, name === 'ioctl' ? content.size : count)
    const text = `${name} ${this.#labelOf(from)} to ${this.#labelOf(to)}, ${bytes.length} bytes at ${offset}`
    this.#disk = this.#disk.write(target.node, offset, bytes, text)
    if (toOffset === undefined || toOffset === 'NULL') target.position = offset + bytes.length
    if (fromOffset === undefined || fromOffset === 'NULL') source.position = sourceOffset + bytes.length
  }

  #rename({ name }: TracedCall, from: Place | undefined, to: Place | undefined): void {
    if (from?.node === undefined || to === undefined || from.node === to.node) return
    const text = `${name} ${from.path} to ${to.path}`
    this.#disk = name.startsWith('rename')
      ? this.#disk.rename(from, to, text)
      : this.#disk.setName(to.directory, to.name, from.node, text)
  }

  #sizeOf(node: Inode): number {
    return this.#disk.contentOf(node)?.size ?? 0
  }

  /** The file or directory of a descriptor, where it is below the root. */
  #fileAt(argument: string | undefined): OpenFile | undefined {
    const isBelow = shownPathIn(argument)?.startsWith(this.#root)
    return isBelow ? this.#files.get(numberIn(argument) ?? -1) : undefined
  }

  #labelOf(argument: string | undefined): string {
    return posix.relative(this.#root, shownPathIn(argument) ?? '') || 'the directory'
  }

  /** Of the paths among the arguments. Each may be relative to the directory that stands before it. */
  #placesIn(args: readonly string[]): (Place | undefined)[] {
    return args.flatMap((argument, at) => {
      if (!argument.startsWith('"')) return []
      const shown = shownPathIn(args[at - 1])
      if (args[at - 1]?.startsWith('AT_FDCWD')) this.#workingDirectory = shown ?? this.#workingDirectory
      const path = bytesIn(argument)?.toString() ?? ''
      return [this.#placeOf(posix.resolve(shown ?? this.#workingDirectory, path))]
    })
  }

  /** `undefined`: it does not count. The root has no place. */
  #placeOf(path: string): Place | undefined {
    if (!path.startsWith(`${this.#root}/`)) return undefined
    const inner = path.slice(this.#root.length + 1)
    const names = inner.split('/')
    const name = names.pop() ?? ''
    let directory: Inode | undefined = rootInode
    for (const one of names)
      directory = directory === undefined ? undefined : this.#disk.namesIn(directory).get(one)
    if (directory === undefined || this.#volatileFiles.has(name)) return undefined
    return { path: inner, directory, name, node: this.#disk.namesIn(directory).get(name) }
  }
}
