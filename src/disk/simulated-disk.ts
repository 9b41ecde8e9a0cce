import { resolve, sep } from 'node:path'
import { inspect } from 'node:util'
import { createRandom } from '../../failpoints/index.ts'
import type {
  Clock,
  DirectoryEntry,
  DiskSpace,
  FileStats,
  FileSystem,
  OpenFile,
  OpenMode,
} from '../base/files/index.ts'
import {
  checkObject,
  checkOptions,
  formatValue,
  InvalidArgumentError,
  invalidArgument,
} from '../base/index.ts'
import { Content } from './content.ts'
import { Directory } from './directory.ts'
import type { Inode } from './disk-change.ts'
import { DiskState, type Link, rootInode } from './disk-state.ts'
import { Scheduler } from './scheduler.ts'
import { SharedBlocks } from './shared-blocks.ts'
import {
  type DiskCall,
  type DiskFault,
  isDiskFault,
  isReadOnly,
  type Kernel,
  SimulatedFile,
  systemError,
} from './simulated-file.ts'
import { randomSurvivors } from './survivors.ts'

/** Options of {@link SimulatedDisk}. */
export interface SimulatedDiskOptions {
  /**
   * Determines every random choice. A non-negative integer, of which the low 32 bits are used. Default: 0.
   */
  readonly seed?: number | undefined
  /** Limit on the total size of all files. Default: `Infinity`. */
  readonly capacityBytes?: number | undefined
  /**
   * Mean number of event loop ticks by which each stage of an asynchronous call is delayed. Above 0, calls
   * complete out of order and overlap with synchronous calls. Default: 0, in order on the next tick.
   */
  readonly delayTicks?: number | undefined
  /**
   * What may be done to a file that is open. Default: `posix`, which allows everything. With `windows`:
   * - A rename fails with `EPERM` if it would replace an open file, or move a directory that contains one.
   * - A deleted file keeps its name until it is closed, as on FAT. It is still listed, its directory is
   *   not empty, any use of the name fails with `EPERM`, and a power failure undoes the deletion.
   */
  readonly rules?: 'posix' | 'windows' | undefined
}

/**
 * An in-memory {@link FileSystem} that tracks which changes are durable. Pass it to a store as `fileSystem`,
 * then open the store again on the result of {@link crash}.
 *
 * @see Rebello et al. 2020, Can Applications Recover from fsync Failures?
 */
export class SimulatedDisk implements FileSystem {
  /**
   * Called before each system call. It returns a fault to inject or `undefined`, and may call {@link crash}. Any
   * other result is an `InvalidArgumentError`. A store may swallow an error, so one from this hook, such as a failed
   * assertion, is thrown again by every later system call, {@link crash}, {@link kill} and {@link idle}.
   */
  onCall: ((call: DiskCall) => DiskFault | undefined) | undefined
  /** Growing a file beyond this total fails with `ENOSPC`. */
  capacityBytes: number
  /**
   * Makes a rename to a new name fail with `ENOSPC` on a full disk, as if its directory had to grow.
   * @internal
   */
  renameNeedsSpace = false
  /** A relative path starts at the root, whatever the working directory of the process. */
  readonly workingDirectory = '/'
  readonly #delayTicks: number
  readonly #rules: 'posix' | 'windows'
  readonly #kernel: Kernel
  /** The names of the open files that have been deleted, under the rules of Windows. */
  readonly #pendingDeletions = new Map<Inode, Link>()
  /** The result of `#linkedInodes` for one state. Walking the tree would dominate the cost of `stat`. */
  #linked: { readonly state: DiskState; readonly inodes: readonly Inode[] } | undefined
  #hookFailure: { readonly error: unknown } | undefined

  /** @throws {InvalidArgumentError} If an option is unknown or out of range. */
  constructor(options: SimulatedDiskOptions = {}) {
    checkObject('options', options, 'an object such as { seed: 1 }')
    const {
      seed = 0,
      capacityBytes = Number.POSITIVE_INFINITY,
      delayTicks = 0,
      rules = 'posix',
      ...unknown
    } = options
    for (const name of Object.keys(unknown))
      throw new InvalidArgumentError(
        name,
        `Unknown option "${name}": expected seed, capacityBytes, delayTicks or rules`,
      )
    checkInteger('seed', seed)
    checkInteger('delayTicks', delayTicks)
    if (capacityBytes !== Number.POSITIVE_INFINITY) checkInteger('capacityBytes', capacityBytes)
    if (rules !== 'posix' && rules !== 'windows')
      throw invalidArgument('rules', "'posix' or 'windows'", rules)
    const fraction = createRandom(seed, 'disk')
    const random = (count: number): number => Math.floor(fraction() * count)
    this.capacityBytes = capacityBytes
    this.#delayTicks = delayTicks
    this.#rules = rules
    this.#kernel = {
      state: DiskState.empty(),
      sharedBlocks: new SharedBlocks(),
      files: new Set(),
      flushes: 0,
      scheduler: new Scheduler(random, delayTicks),
      random,
      faultFor: (call) => this.#faultFor(call),
      freeBytes: () => this.#freeBytes(),
      stat: (inode) => this.#stat(inode),
      onClose: (inode) => this.#finishDeletion(inode),
    }
  }

  /** Stands still until {@link advanceTime} is called. */
  get clock(): Clock {
    return this.#kernel.scheduler
  }

  /** Total size of all files, including deleted files that are still open and overwritten shared blocks. */
  get usedBytes(): number {
    const { state, files, sharedBlocks } = this.#kernel
    const inodes = new Set([...this.#linkedInodes(), ...Array.from(files, ({ inode }) => inode)])
    return [...inodes].reduce(
      (sum, inode) => sum + (state.contentOf(inode)?.size ?? 0),
      sharedBlocks.allocatedBytes,
    )
  }

  /** Number of open files and directories, for detecting leaks. */
  get openFiles(): number {
    return this.#kernel.files.size
  }

  /** Number of flushes so far, including failed ones. Apart from {@link flipBit}, only they make changes durable. */
  get flushes(): number {
    return this.#kernel.flushes
  }

  /**
   * Returns the disk that a power failure could leave now: each unflushed sector, file size and directory
   * entry has independently survived or not. Writes to one sector survive in order, and a file that was moved
   * between directories may have both names. The result has no open files, locks, timers or `onCall` hook.
   *
   * This disk keeps running, and each call draws another outcome. With `{ unsynced: 'lost' }`, no unflushed
   * change survives. That draws nothing, so such a call does not affect the rest of a seeded run.
   *
   * @throws {InvalidArgumentError} If an option is unknown or invalid.
   */
  crash(options: { readonly unsynced?: 'random' | 'lost' | undefined } = {}): SimulatedDisk {
    checkOptions(options, ['unsynced'])
    const { unsynced = 'random' } = options
    const { state, random } = this.#kernel
    if (unsynced === 'lost') return this.#fork(state.afterPowerLoss(new Map()), state.changeCount)
    if (unsynced !== 'random') throw invalidArgument('unsynced', "'random' or 'lost'", unsynced)
    return this.#fork(state.afterPowerLoss(randomSurvivors(state.pending(), random)))
  }

  /**
   * Like {@link crash}, for SIGKILL: unflushed changes stay visible, and a later crash can still lose them.
   */
  kill(): SimulatedDisk {
    let { state } = this.#kernel
    for (const { directory, name } of this.#pendingDeletions.values())
      state = state.setName(directory, name, undefined)
    return this.#fork(state)
  }

  /**
   * Durably inverts bit `bit` (0 to 7) of the byte at `offset`.
   * @throws {InvalidArgumentError} If the file has no such bit.
   */
  flipBit(path: string, offset: number, bit = 0): void {
    const { state } = this.#kernel
    const inode = this.#existing('open', path)
    const content = state.contentOf(inode) ?? new Content()
    checkInteger('offset', offset, content.size)
    checkInteger('bit', bit, 8)
    const flipped = content.read(offset, 1).map((byte) => byte ^ (1 << bit))
    this.#kernel.state = state
      .write(inode, offset, flipped)
      .flush(({ number }) => number >= state.changeCount)
  }

  /**
   * Makes the file at `path`, or every file below it, share its blocks with a copy, as `cp` does on XFS. The
   * next write to each block of 4 KiB then needs free space, just like a write to a hole in a sparse file.
   * @internal
   */
  shareBlocks(path: string): void {
    const { state, sharedBlocks } = this.#kernel
    for (const inode of this.#linkedInodes(this.#existing('open', path)))
      sharedBlocks.share(inode, state.contentOf(inode)?.size ?? 0)
  }

  /** Advances the clock by a whole number of milliseconds, and runs the timers that become due. */
  advanceTime(durationMs: number): void {
    checkInteger('durationMs', durationMs)
    this.#kernel.scheduler.advanceTime(durationMs)
  }

  /** Resumes all calls suspended by a `hang` fault. */
  resume(): void {
    this.#kernel.scheduler.resume()
  }

  /** Resolves when no asynchronous call is in flight, apart from hung ones. */
  async idle(): Promise<void> {
    await this.#kernel.scheduler.idle()
    if (this.#hookFailure) throw this.#hookFailure.error
  }

  openSync(path: string, mode: OpenMode): OpenFile {
    this.#begin('open', path)
    if (mode === 'create-new' || (mode === 'create' && this.#find('open', path) === undefined))
      this.#create('open', path, new Content())
    const inode = this.#existing('open', path)
    const isDirectory = this.#kindOf(inode) === 'directory'
    if (mode === 'directory' && !isDirectory) throw systemError('ENOTDIR', 'open', path)
    if (!isReadOnly(mode) && isDirectory) throw systemError('EISDIR', 'open', path)
    return new SimulatedFile(this.#kernel, inode, path, mode)
  }

  statSync(path: string): FileStats | undefined {
    this.#begin('stat', path)
    const inode = this.#find('stat', path)
    return inode === undefined ? undefined : this.#stat(inode)
  }

  readdirSync(path: string): DirectoryEntry[] {
    this.#begin('readdir', path)
    const names = this.#namesIn(this.#existing('readdir', path), 'readdir', path)
    return names.entries().map(([name, inode]) => ({ name, kind: this.#kindOf(inode) }))
  }

  mkdirSync(path: string): void {
    this.#begin('mkdir', path)
    this.#create('mkdir', path, new Directory())
  }

  rmdirSync(path: string): void {
    this.#remove('rmdir', path, 'directory')
  }

  unlinkSync(path: string): void {
    this.#remove('unlink', path, 'file')
  }

  renameSync(from: string, to: string): void {
    this.#begin('rename', from)
    const inode = this.#existing('rename', from)
    const replaced = this.#find('rename', to)
    if (replaced === inode) return
    if (resolve('/', to).startsWith(resolve('/', from) + sep)) throw systemError('EINVAL', 'rename', to)
    if (this.#rules === 'windows') {
      const replacesDirectory = replaced !== undefined && this.#kindOf(replaced) === 'directory'
      const affected = [replaced, ...this.#linkedInodes(inode).slice(1)]
      if (replacesDirectory || affected.some((other) => this.#isOpen(other)))
        throw systemError('EPERM', 'rename', from)
    } else if (replaced !== undefined) this.#checkRemovable('rename', to, this.#kindOf(inode))
    if (replaced === undefined && this.renameNeedsSpace && this.#freeBytes() === 0)
      throw systemError('ENOSPC', 'rename', to)
    this.#kernel.state = this.#kernel.state.rename(this.#link('rename', from), this.#link('rename', to))
  }

  statfsSync(path: string): DiskSpace {
    this.#begin('statfs', path)
    this.#existing('statfs', path)
    return { totalBytes: this.capacityBytes, freeBytes: this.#freeBytes() }
  }

  ownsBlocksSync(path: string): boolean {
    this.#begin('stat', path)
    return !this.#kernel.sharedBlocks.has(this.#existing('stat', path))
  }

  spareDescriptorsSync(): number {
    return Number.POSITIVE_INFINITY
  }

  #fork(state: DiskState, seed = this.#kernel.random(2 ** 32)): SimulatedDisk {
    if (this.#hookFailure) throw this.#hookFailure.error
    const disk = new SimulatedDisk({ seed, delayTicks: this.#delayTicks, rules: this.#rules })
    disk.capacityBytes = this.capacityBytes
    disk.renameNeedsSpace = this.renameNeedsSpace
    disk.#kernel.state = state
    disk.#kernel.sharedBlocks = this.#kernel.sharedBlocks.clone()
    return disk
  }

  #faultFor(call: DiskCall): DiskFault | undefined {
    if (this.#hookFailure) throw this.#hookFailure.error
    try {
      return this.#callHook(call)
    } catch (error) {
      this.#hookFailure = { error }
      throw error
    }
  }

  #callHook(call: DiskCall): DiskFault | undefined {
    const { onCall } = this
    if (onCall === undefined) return undefined
    const posixCall = sep === '/' ? call : { ...call, path: `/${splitPath(call.path).join('/')}` }
    const isFunction = typeof onCall === 'function'
    const fault = isFunction ? onCall.call(this, posixCall) : onCall
    if (isFunction && (fault === undefined || isDiskFault(fault))) return fault
    throw new InvalidArgumentError(
      'onCall',
      `Invalid onCall: got ${inspect(fault, { depth: 0 })}, expected a synchronous function that returns undefined, ` +
        "{ kind: 'short' }, { kind: 'hang' }, or { kind: 'error', code } with a code such as 'EIO'",
    )
  }

  #begin(syscall: DiskCall['syscall'], path: string): void {
    const fault = this.#kernel.faultFor({ syscall, path })
    if (fault?.kind === 'error') throw systemError(fault.code, syscall, path)
  }

  #create(syscall: string, path: string, initial: Content | Directory): void {
    if (this.#find(syscall, path) !== undefined) throw systemError('EEXIST', syscall, path)
    const { directory, name } = this.#link(syscall, path)
    this.#kernel.state = this.#kernel.state.create(directory, name, initial)
  }

  #remove(syscall: DiskCall['syscall'], path: string, kind: FileStats['kind']): void {
    this.#begin(syscall, path)
    this.#checkRemovable(syscall, path, kind)
    const [inode, link] = [this.#existing(syscall, path), this.#link(syscall, path)]
    if (this.#rules === 'windows' && this.#isOpen(inode)) this.#pendingDeletions.set(inode, link)
    else this.#kernel.state = this.#kernel.state.setName(link.directory, link.name, undefined)
  }

  #finishDeletion(inode: Inode): void {
    const link = this.#pendingDeletions.get(inode)
    if (link === undefined || this.#isOpen(inode)) return
    this.#pendingDeletions.delete(inode)
    this.#kernel.state = this.#kernel.state.setName(link.directory, link.name, undefined)
  }

  #isOpen(inode: Inode | undefined): boolean {
    return [...this.#kernel.files].some((file) => file.inode === inode)
  }

  #checkRemovable(syscall: string, path: string, kind: FileStats['kind']): void {
    const inode = this.#existing(syscall, path)
    if (kind === 'directory' && this.#namesIn(inode, syscall, path).entries().length > 0)
      throw systemError('ENOTEMPTY', syscall, path)
    if (this.#kindOf(inode) !== kind) throw systemError('EISDIR', syscall, path)
  }

  #find(syscall: string, path: string): Inode | undefined {
    let inode: Inode | undefined = rootInode
    for (const name of splitPath(path)) {
      inode = this.#namesIn(inode, syscall, path).get(name)
      if (inode === undefined) break
      if (this.#pendingDeletions.has(inode)) throw systemError('EPERM', syscall, path)
    }
    return inode
  }

  #existing(syscall: string, path: string): Inode {
    const inode = this.#find(syscall, path)
    if (inode === undefined) throw systemError('ENOENT', syscall, path)
    return inode
  }

  #link(syscall: string, path: string): Link {
    const name = splitPath(path).at(-1)
    if (name === undefined) throw systemError('EBUSY', syscall, path)
    return { directory: this.#existing(syscall, resolve('/', path, '..')), name }
  }

  #namesIn(inode: Inode, syscall: string, path: string): Directory {
    if (this.#kindOf(inode) !== 'directory') throw systemError('ENOTDIR', syscall, path)
    return this.#kernel.state.namesIn(inode)
  }

  #kindOf(inode: Inode): FileStats['kind'] {
    return this.#kernel.state.contentOf(inode) === undefined ? 'directory' : 'file'
  }

  /** Lists each visible inode once per hard link. */
  #linkedInodes(top = rootInode): Inode[] {
    const inodes = [top]
    for (const inode of inodes)
      if (this.#kindOf(inode) === 'directory')
        for (const [, inner] of this.#kernel.state.namesIn(inode).entries()) inodes.push(inner)
    return inodes
  }

  #stat(inode: Inode): FileStats {
    const { state } = this.#kernel
    if (this.#linked?.state !== state) this.#linked = { state, inodes: this.#linkedInodes() }
    const size = state.contentOf(inode)?.size ?? 0
    const names = this.#linked.inodes.filter((linked) => linked === inode).length
    const links = this.#pendingDeletions.has(inode) ? 0 : names
    return { kind: this.#kindOf(inode), size, links, device: 0, inode, userId: 0 }
  }

  #freeBytes(): number {
    return Number.isFinite(this.capacityBytes)
      ? Math.max(0, this.capacityBytes - this.usedBytes)
      : this.capacityBytes
  }
}

/** Drops the root, which on Windows is a drive letter. */
function splitPath(path: string): string[] {
  // Most paths are already resolved, and resolving them again dominates the cost of a call.
  const isResolved = sep === '/' && path.startsWith('/') && !path.includes('/.')
  return (isResolved ? path : resolve('/', path)).split(sep).slice(1).filter(Boolean)
}

function checkInteger(argument: string, value: number, limit = 2 ** 53): void {
  if (Number.isInteger(value) && value >= 0 && value < limit) return
  throw new InvalidArgumentError(
    argument,
    `Invalid ${argument} ${formatValue(value)}: expected an integer in [0, ${limit})`,
  )
}
