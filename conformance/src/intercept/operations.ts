/**
 * The functions of `node:fs`, in terms of system calls. Each takes the arguments of its blocking form. Node.js
 * implements many of them natively, and differently in each version, so its own calls cannot be observed.
 */
import { randomBytes } from 'node:crypto'
import fs from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import type { Operation } from './call-queue.ts'
import { type Position, type SystemCalls, toText } from './system-calls.ts'

/** Copied when this module loads, which is before they are replaced. */
const {
  accessSync,
  copyFileSync,
  existsSync,
  fchmodSync,
  fstatSync,
  lstatSync,
  opendirSync,
  readdirSync,
  rmdirSync,
  rmSync,
  statSync,
} = fs

type Path = fs.PathLike
type Data = string | NodeJS.ArrayBufferView
export type FileOptions = NonNullable<Exclude<fs.WriteFileOptions, string>> & { readonly flag: string }
type GivenOptions = BufferEncoding | Partial<FileOptions> | null | undefined

// biome-ignore lint/suspicious/noExplicitAny: each function has its own parameters.
export type FileFunction = (calls: SystemCalls, ...args: any[]) => Operation<unknown>

/** By the name of the callback form. A function that is missing here is not recorded. */
export const operations: Readonly<Record<string, FileFunction>> = {
  open: (calls, path, flags, mode) => calls.open(path, flags, mode),
  close: (calls, descriptor) => calls.close(descriptor),
  read(calls, descriptor, buffer, ...range) {
    const { bytes, position } = selectRange(buffer, range)
    return calls.read(
      descriptor,
      [bytes],
      toPosition(typeof position === 'bigint' ? Number(position) : position),
    )
  },
  readv: (calls, descriptor, buffers, position) =>
    calls.read(descriptor, buffers.map(toBytes), toPosition(position)),
  write(calls, descriptor, data, ...range) {
    if (typeof data === 'string')
      return calls.write(descriptor, toBytes(data, range[1]), toPosition(range[0]))
    // Node.js takes an offset of `null` for empty options, and so ignores the position.
    const { bytes, position } = selectRange(data, range[0] === null ? [] : range)
    return calls.write(descriptor, bytes, toPosition(position))
  },
  writev: (calls, descriptor, buffers, position) =>
    calls.write(descriptor, Buffer.concat(buffers.map(toBytes)), toPosition(position)),
  fsync: (calls, descriptor) => calls.sync('fsync', descriptor),
  fdatasync: (calls, descriptor) => calls.sync('fdatasync', descriptor),
  ftruncate: (calls, descriptor, length) => calls.truncate(descriptor, length),
  truncate: (calls, file, length) =>
    withFile(calls, file, { flag: 'r+' }, (descriptor) => calls.truncate(descriptor, length)),
  readFile,
  writeFile,
  appendFile: (calls, file, data, options) => writeFile(calls, file, data, toOptions(options, 'a')),
  copyFile,
  rename: (calls, from, to) => calls.rename(from, to),
  link: (calls, from, to) => calls.link(from, to),
  symlink: (calls, target, path, type) => calls.symlink(target, path, type),
  unlink: (calls, path) => calls.remove('unlink', path),
  rmdir,
  rm,
  mkdir: (calls, path, options) =>
    options?.recursive
      ? mkdirWithParents(calls, resolve(toText(path)), options.mode)
      : calls.mkdir(path, typeof options === 'object' ? options?.mode : options),
  mkdtemp,
  stat: (calls, path, options) => calls.query('statx', path, () => statSync(path, options)),
  lstat: (calls, path, options) => calls.query('statx', path, () => lstatSync(path, options)),
  fstat: (calls, descriptor, options) =>
    calls.query('statx', descriptor, () => fstatSync(descriptor, options)),
  access: (calls, path, mode) => calls.query('access', path, () => accessSync(path, mode)),
  readdir: (calls, path, options) => calls.query('getdents64', path, () => readdirSync(path, options)),
  opendir: (calls, path, options) => calls.query('getdents64', path, () => opendirSync(path, options)),
}

/** The blocking forms that differ from their callback forms. */
export const blockingOperations: Readonly<Record<string, FileFunction>> = {
  writeFile: (calls, file, data, options) => writeFileBlocking(calls, file, data, toOptions(options, 'w')),
  appendFile: (calls, file, data, options) => writeFileBlocking(calls, file, data, toOptions(options, 'a')),
}

/** The callback form, which has no error argument, calls `access`. */
export function* exists(calls: SystemCalls, path: Path): Operation<boolean> {
  try {
    yield* calls.query('access', path, () => accessSync(path))
    return true
  } catch {
    return false
  }
}

export function toOptions(options: GivenOptions, defaultFlag: string): FileOptions {
  // Node.js also reads inherited properties.
  const { encoding, mode, flag, flush, signal } =
    typeof options === 'string' ? { encoding: options } : Object(options)
  return { encoding, mode, flag: flag || defaultFlag, flush, signal }
}

export function throwIfAborted(signal: AbortSignal | undefined): void {
  if (!signal?.aborted) return
  const error = new Error('The operation was aborted', { cause: signal.reason })
  throw Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' })
}

/** Returns a view of `data`, or its encoding if it is a string. */
export function toBytes(data: Data, encoding?: unknown): Buffer {
  if (typeof data === 'string')
    return Buffer.from(data, (encoding ?? undefined) as BufferEncoding | undefined)
  if (ArrayBuffer.isView(data)) return Buffer.from(data.buffer, data.byteOffset, data.byteLength)
  throw invalidType(`Expected a string, Buffer, TypedArray or DataView, but received ${typeof data}`)
}

export const invalidType = (message: string): TypeError =>
  Object.assign(new TypeError(message), { code: 'ERR_INVALID_ARG_TYPE' })

/** Only `read` accepts a bigint. The other functions take it for the file's own offset. */
const toPosition = (position: unknown): Position =>
  Number.isSafeInteger(position) && Number(position) >= 0 ? Number(position) : null

/** Interprets the `offset`, `length` and `position` of a read or a write, which may come as one object. */
function selectRange(buffer: Data, range: readonly unknown[]): { bytes: Buffer; position: unknown } {
  const whole = toBytes(buffer)
  const [first] = range
  const given =
    typeof first === 'object' && first !== null
      ? first
      : { offset: first, length: range[1], position: range[2] }
  const { offset, length, position } = given as fs.ReadOptions
  const from = offset ?? 0
  const to = from + (length ?? whole.length - from)
  if (from < 0 || to < from || to > whole.length) {
    const message = `The range from ${from} to ${to} is outside a buffer of ${whole.length} bytes`
    throw Object.assign(new RangeError(message), { code: 'ERR_OUT_OF_RANGE' })
  }
  return { bytes: whole.subarray(from, to), position }
}

/** Opens and closes `file`, unless it is a descriptor. */
function* withFile<T>(
  calls: SystemCalls,
  file: Path | number,
  { flag, mode, signal }: FileOptions,
  body: (descriptor: number) => Operation<T>,
): Operation<T> {
  throwIfAborted(signal)
  if (typeof file === 'number') return yield* body(file)
  const descriptor = yield* calls.open(file, flag, mode)
  try {
    return yield* body(descriptor)
  } finally {
    yield* calls.close(descriptor)
  }
}

function* readFile(
  calls: SystemCalls,
  file: Path | number,
  given?: GivenOptions,
): Operation<Buffer | string> {
  const options = toOptions(given, 'r')
  const read = yield* withFile(calls, file, options, (descriptor) => calls.readToEnd(descriptor))
  const { buffer } = Object(given)
  const bytes = buffer === undefined ? read : copyInto(buffer, read)
  return Buffer.isEncoding(`${options.encoding}`) ? bytes.toString(options.encoding ?? undefined) : bytes
}

/** Implements the option `buffer` of `readFile`. */
function copyInto(buffer: Data | ((size: number) => Data), bytes: Buffer): Buffer {
  const target = toBytes(typeof buffer === 'function' ? buffer(bytes.length) : buffer)
  if (target.length < bytes.length) {
    const message = `A buffer of ${target.length} bytes is smaller than the file size of ${bytes.length} bytes`
    throw Object.assign(new TypeError(message), { code: 'ERR_INVALID_ARG_VALUE' })
  }
  target.set(bytes)
  return target.subarray(0, bytes.length)
}

function writeFile(
  calls: SystemCalls,
  file: Path | number,
  data: Data,
  given: GivenOptions,
): Operation<void> {
  const options = toOptions(given, 'w')
  const bytes = toBytes(data, options.encoding)
  return withFile(calls, file, options, function* (descriptor) {
    yield* writeAll(calls, descriptor, bytes, options.signal)
    if (options.flush) yield* calls.sync('fsync', descriptor)
  })
}

/** Node.js has a fast path for a string whose encoding is given as UTF-8, and that path ignores `flush`. */
function writeFileBlocking(
  calls: SystemCalls,
  file: Path | number,
  data: Data,
  options: FileOptions,
): Operation<void> {
  const isFastPath = typeof data === 'string' && (options.encoding === 'utf8' || options.encoding === 'utf-8')
  return writeFile(calls, file, data, { ...options, flush: options.flush && !isFastPath, signal: undefined })
}

export function* writeAll(
  calls: SystemCalls,
  descriptor: number,
  bytes: Buffer,
  signal?: AbortSignal,
  maxWriteBytes: number = bytes.length,
): Operation<void> {
  for (let at = 0; at < bytes.length;) {
    throwIfAborted(signal)
    at += yield* calls.write(descriptor, bytes.subarray(at, at + maxWriteBytes), null)
  }
}

/** As in libuv, a copy onto the source itself changes nothing, and a failed copy is removed. */
function copyFile(calls: SystemCalls, from: Path, to: Path, flags = 0): Operation<void> {
  return withFile(calls, from, { flag: 'r' }, function* (source) {
    const stats = statSync(from, { bigint: true })
    // Windows refuses a directory before it touches the target.
    if (process.platform === 'win32' && stats.isDirectory()) return copyFileSync(from, to)
    const flag = flags & fs.constants.COPYFILE_EXCL ? 'wx' : 'w'
    const existing = flag === 'w' && existsSync(to) ? statSync(to, { bigint: true }) : undefined
    if (existing?.isFile() && existing.ino === stats.ino && existing.dev === stats.dev) return
    yield* withFile(calls, to, { flag }, function* (target) {
      try {
        fchmodSync(target, Number(stats.mode & 0o777n))
        yield* writeAll(calls, target, yield* calls.readToEnd(source))
      } catch (error) {
        yield* calls.remove('unlink', to)
        throw error
      }
    })
  })
}

function* rmdir(calls: SystemCalls, path: Path, options?: { readonly recursive?: boolean }): Operation<void> {
  // Let Node.js word its refusal of the option.
  if (options?.recursive !== undefined) return Reflect.apply(rmdirSync, fs, [path, options])
  yield* calls.remove('rmdir', path)
}

function* rm(calls: SystemCalls, path: Path, { force, recursive }: fs.RmOptions = {}): Operation<void> {
  try {
    const stats = yield* calls.query('statx', path, () => lstatSync(path))
    if (!stats.isDirectory()) return yield* calls.remove('unlink', path)
    // Let Node.js word its refusal.
    if (!recursive) return rmSync(path)
    for (const name of yield* calls.query('getdents64', path, () => readdirSync(path)))
      yield* rm(calls, join(toText(path), name), { force: true, recursive })
    yield* calls.remove('rmdir', path)
  } catch (error) {
    if (!force || (error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
  }
}

/** Returns the first directory that it has created, if any. */
function* mkdirWithParents(
  calls: SystemCalls,
  path: string,
  mode?: fs.Mode,
  isParent = false,
): Operation<string | undefined> {
  try {
    yield* calls.mkdir(path, mode)
    return path
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code === 'EEXIST' && statSync(path).isDirectory()) return undefined
    // Only Windows gets here, because it reports a path below a file as missing.
    if (code === 'EEXIST' && isParent) throw Object.assign(error as Error, { code: 'ENOTDIR' })
    if (code !== 'ENOENT') throw error
  }
  const firstParent = yield* mkdirWithParents(calls, dirname(path), mode, true)
  // A concurrent call may have created it by now.
  const created = yield* mkdirWithParents(calls, path, mode)
  return firstParent ?? created
}

function* mkdtemp(calls: SystemCalls, prefix: Path, options: GivenOptions): Operation<string | Buffer> {
  const path = toText(prefix) + randomBytes(6).toString('base64').replaceAll(/\W/g, 'x').slice(0, 6)
  yield* calls.mkdir(path, 0o700)
  return `${toOptions(options, '').encoding}` === 'buffer' ? Buffer.from(path) : path
}
