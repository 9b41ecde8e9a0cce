/**
 * Makes the system calls behind `node:fs`, and reports each as strace would on Linux. So the same code replays
 * the calls of both recorders, and a bug gets the same finding from both.
 */
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { resolve, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { getSystemErrorMap } from 'node:util'
import { isWithin } from '../trace/layout.ts'
import { type CallAddress, escapeText, type TracedCall } from '../trace/traced-call.ts'
import { Aim, type AimedFault, type Fault } from './aim.ts'
import type { Operation } from './call-queue.ts'

/** The path under which the calls show the recorded directory, on every platform. */
export const recordedRoot = '/disk'

/** Copied when this module loads, which is before they are replaced. */
const real = { ...fs, openHandle: fs.promises.open }

/** `null` stands for the file's own offset. */
export type Position = number | null

interface Call {
  readonly name: string
  readonly args: readonly string[]
  readonly address: CallAddress
  readonly fault: Fault | undefined
  readonly thread?: number
  readonly data?: Buffer
}

interface OpenFile {
  path: string
  isDeleted: boolean
  /** Held so that the garbage collector cannot close the descriptor unseen. */
  readonly handle: FileHandle | undefined
}

export class SystemCalls {
  readonly #root: string
  readonly #aim: Aim
  readonly #report: (call: TracedCall) => void
  readonly #files = new Map<number, OpenFile>()
  #threads = 1
  #isInRealCall = false
  /** What a short write has left out. The disk is full, so an attempt to write it fails. */
  #unwritten: { readonly descriptor: number; readonly bytes: Buffer } | undefined

  /** @param root The real path of the directory to record. */
  constructor(root: string, fault: AimedFault | undefined, report: (call: TracedCall) => void) {
    this.#root = root
    this.#aim = new Aim(fault)
    this.#report = report
  }

  /** Checks whether an argument of a function is a path or a descriptor whose calls must be recorded. */
  covers(target: unknown): boolean {
    // Node.js builds some of its functions from others, which would be recorded twice.
    if (this.#isInRealCall) return false
    // A handle that has been closed has the descriptor -1.
    if (typeof target === 'number')
      return this.#files.has(target) && this.#files.get(target)?.handle?.fd !== -1
    return isPath(target) && isWithin(this.#toRecorded(target), recordedRoot)
  }

  *open(path: fs.PathLike, flags?: fs.OpenMode, mode?: fs.Mode): Operation<number> {
    yield 'call'
    const call = this.#beginOpen(path, flags)
    const descriptor = this.#attempt(call, () => real.openSync(path, flags ?? 'r', mode))
    this.#endOpen(call, path, descriptor, undefined)
    return descriptor
  }

  /** Only the real asynchronous function can create a `FileHandle`. */
  async openHandle(path: fs.PathLike, flags?: fs.OpenMode, mode?: fs.Mode): Promise<FileHandle> {
    const call = this.#beginOpen(path, flags)
    const opening = this.#attempt(call, () => real.openHandle(path, flags, mode))
    const handle = await opening.catch((error) => this.#fail(call, error))
    this.#endOpen(call, path, handle.fd, handle)
    return handle
  }

  *close(descriptor: number): Operation<void> {
    yield 'call'
    this.#files.delete(descriptor)
    real.closeSync(descriptor)
  }

  *read(descriptor: number, buffers: readonly Buffer[], position: Position): Operation<number> {
    yield 'call'
    const name = position === null ? 'read' : 'pread64'
    const call = this.#beginOn(name, descriptor, '', '', `${position ?? -1}`)
    return this.#perform(call, () => real.readvSync(descriptor, buffers, position ?? undefined), String)
  }

  *readToEnd(descriptor: number): Operation<Buffer> {
    yield 'call'
    const call = this.#beginOn('read', descriptor)
    return this.#perform(
      call,
      () => real.readFileSync(descriptor),
      ({ length }) => `${length}`,
    )
  }

  *write(descriptor: number, data: Buffer, position: Position): Operation<number> {
    yield 'call'
    const name = position === null ? 'write' : 'pwrite64'
    const begun = this.#beginOn(name, descriptor, '', '', `${position ?? -1}`)
    const call = {
      ...begun,
      data,
      fault: this.#isUnwritten(descriptor, data) ? 'ENOSPC' : begun.fault,
    } as const
    const length = call.fault === 'short write' ? Math.ceil(data.length / 2) : data.length
    if (length < data.length) this.#unwritten = { descriptor, bytes: Buffer.from(data.subarray(length)) }
    else if (this.#unwritten?.descriptor === descriptor) this.#unwritten = undefined
    return this.#perform(call, () => real.writeSync(descriptor, data, 0, length, position), String)
  }

  /**
   * Reports the start of the sync at once, and its result later. The sync therefore covers only the writes
   * that finished before it was called, because a real thread pool might start it immediately.
   */
  *sync(name: 'fsync' | 'fdatasync', descriptor: number): Operation<void> {
    const call = { ...this.#beginOn(name, descriptor), thread: ++this.#threads }
    this.#end(call, undefined)
    yield 'call'
    this.#attempt(call, () => real[`${name}Sync`](descriptor))
    yield 'sync'
    this.#end(call, '0')
  }

  *truncate(descriptor: number, length = 0): Operation<void> {
    yield 'call'
    const call = this.#beginOn('ftruncate', descriptor, `${Math.max(0, length)}`)
    this.#perform(call, () => real.ftruncateSync(descriptor, length))
  }

  *mkdir(path: fs.PathLike, mode: fs.Mode | undefined): Operation<void> {
    yield 'call'
    this.#perform(this.#beginAt('mkdir', path), () => real.mkdirSync(path, mode))
  }

  *remove(name: 'unlink' | 'rmdir', path: fs.PathLike): Operation<void> {
    yield 'call'
    this.#perform(this.#beginAt(name, path), () => real[`${name}Sync`](path))
    this.#markDeleted(this.#toRecorded(path))
  }

  *rename(from: fs.PathLike, to: fs.PathLike): Operation<void> {
    yield 'call'
    const [source, target] = [this.#toRecorded(from), this.#toRecorded(to)]
    this.#perform(this.#beginAt('rename', from, quote(target)), () => real.renameSync(from, to))
    // A rename between two links to the same file does nothing.
    const left = real.existsSync(from) ? real.lstatSync(from) : undefined
    if (left?.isFile() && left.nlink > 1) return
    if (source !== target) this.#markDeleted(target)
    for (const file of this.#files.values())
      if (!file.isDeleted && isWithin(file.path, source)) file.path = target + file.path.slice(source.length)
  }

  *link(from: fs.PathLike, to: fs.PathLike): Operation<void> {
    yield 'call'
    this.#perform(this.#beginAt('link', from, quote(this.#toRecorded(to))), () => real.linkSync(from, to))
  }

  *symlink(target: fs.PathLike, path: fs.PathLike, type?: fs.symlink.Type): Operation<void> {
    yield 'call'
    const call = this.#beginAt('symlink', path)
    const text = toText(target).replace(this.#root, recordedRoot).replaceAll(sep, '/')
    this.#perform({ ...call, args: [quote(text), ...call.args] }, () => real.symlinkSync(target, path, type))
  }

  /** Makes a call that changes nothing, and matters only because it can fail. */
  *query<T>(
    name: 'statx' | 'access' | 'getdents64',
    target: fs.PathLike | number,
    ask: () => T,
  ): Operation<T> {
    yield 'call'
    const call = typeof target === 'number' ? this.#beginOn(name, target) : this.#beginAt(name, target)
    // `stat` can return `undefined` for a missing file. A listing is never empty, because it has `.` and `..`.
    return this.#perform(call, ask, (answer) =>
      name === 'statx' && answer === undefined ? '-1 ENOENT' : name === 'getdents64' ? '1' : '0',
    )
  }

  #beginOpen(path: fs.PathLike, flags: fs.OpenMode | undefined): Call {
    return this.#beginAt('openat', path, formatFlags(flags ?? 'r'))
  }

  #endOpen(call: Call, path: fs.PathLike, descriptor: number, handle: FileHandle | undefined): void {
    this.#files.set(descriptor, { path: this.#toRecorded(followLinks(path)), isDeleted: false, handle })
    this.#end(call, this.#formatDescriptor(descriptor))
  }

  #beginAt(name: string, path: fs.PathLike, ...args: string[]): Call {
    const recorded = this.#toRecorded(path)
    return { name, args: [quote(recorded), ...args], ...this.#aim.next(name, recorded) }
  }

  #beginOn(name: string, descriptor: number, ...args: string[]): Call {
    const path = this.#files.get(descriptor)?.path ?? ''
    return { name, args: [this.#formatDescriptor(descriptor), ...args], ...this.#aim.next(name, path) }
  }

  #perform<T>(call: Call, body: () => T, formatResult: (value: T) => string = () => '0'): T {
    const value = this.#attempt(call, body)
    this.#end(call, formatResult(value))
    return value
  }

  /** Runs the real function, or injects the call's error instead. Reports only a failure. */
  #attempt<T>(call: Call, body: () => T): T {
    if (call.fault !== undefined && call.fault !== 'short write') {
      this.#end(call, `-1 ${call.fault} (INJECTED)`)
      throw createSystemError(call.fault, call.name, this.#realPathOf(call))
    }
    this.#isInRealCall = true
    try {
      return body()
    } catch (error) {
      return this.#fail(call, error)
    } finally {
      this.#isInRealCall = false
    }
  }

  #fail(call: Call, error: unknown): never {
    this.#end(call, `-1 ${(error as NodeJS.ErrnoException).code}`)
    throw error
  }

  #end({ thread = 1, name, args, address, data }: Call, result: string | undefined): void {
    this.#report({ thread, name, args, result, address, ...(data && { data }) })
  }

  #isUnwritten(descriptor: number, data: Buffer): boolean {
    if (this.#unwritten?.descriptor !== descriptor) return false
    const { bytes } = this.#unwritten
    // biome-ignore lint/nursery/noJsRestrictedProperties: Both are results of `subarray`.
    return data.subarray(0, bytes.length).equals(bytes.subarray(0, data.length))
  }

  #markDeleted(path: string): void {
    for (const file of this.#files.values()) file.isDeleted ||= file.path === path
  }

  #formatDescriptor(descriptor: number): string {
    const { path = '', isDeleted = false } = this.#files.get(descriptor) ?? {}
    return `${descriptor}<${escapeText(path)}>${isDeleted ? '(deleted)' : ''}`
  }

  #toRecorded(path: fs.PathLike): string {
    const absolute = resolve(toText(path))
    const isInside = absolute === this.#root || absolute.startsWith(this.#root + sep)
    return isInside ? recordedRoot + absolute.slice(this.#root.length).replaceAll(sep, '/') : '/outside'
  }

  /** Returns `undefined` for a call on a descriptor, whose error names no path. */
  #realPathOf({ args, address }: Call): string | undefined {
    return args[0]?.startsWith('"') ? resolve(address.path.replace(recordedRoot, this.#root)) : undefined
  }
}

export const isPath = (value: unknown): value is fs.PathLike =>
  typeof value === 'string' || value instanceof Uint8Array || value instanceof URL

/** Takes the second argument of `open`, which may also be missing or a callback. */
export const isReadOnly = (flags: unknown): boolean =>
  typeof flags === 'string'
    ? !/[wa+]/.test(flags)
    : (Number(flags) & (real.constants.O_WRONLY | real.constants.O_RDWR)) === 0

export const toText = (path: fs.PathLike): string =>
  path instanceof URL ? fileURLToPath(path) : typeof path === 'string' ? path : Buffer.from(path).toString()

const quote = (text: string): string => `"${escapeText(text)}"`

function followLinks(path: fs.PathLike): fs.PathLike {
  try {
    return real.realpathSync.native(path)
  } catch {
    // It was renamed or deleted while the thread pool opened it.
    return path
  }
}

const flagLetters = { O_CREAT: /[wa]/, O_TRUNC: /w/, O_APPEND: /a/, O_EXCL: /x/, O_SYNC: /s/, O_DSYNC: /s/ }

function formatFlags(flags: fs.OpenMode): string {
  const { constants } = real
  const names = Object.entries(flagLetters).flatMap(([name, letters]) =>
    (typeof flags === 'string' ? letters.test(flags) : flags & Reflect.get(constants, name)) ? name : [],
  )
  return [isReadOnly(flags) ? 'O_RDONLY' : 'O_RDWR', ...names].join('|')
}

/** What Node.js calls a system call in its errors, where that differs. */
const nodeNames: Readonly<Record<string, string>> = {
  openat: 'open',
  pread64: 'read',
  pwrite64: 'write',
  statx: 'stat',
  getdents64: 'scandir',
}

function createSystemError(code: string, name: string, path: string | undefined): Error {
  const [errno, [, text] = []] = [...getSystemErrorMap()].find(([, [other]]) => other === code) ?? []
  const syscall = nodeNames[name] ?? name
  const message = `${code}: ${text}, ${syscall}${path === undefined ? '' : ` '${path}'`}`
  return Object.assign(new Error(message), { errno, code, syscall }, path !== undefined && { path })
}
