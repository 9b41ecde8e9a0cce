import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, existsSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import Module from 'node:module'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test, vi } from 'vitest'
import { FeatureDisabledError, LogLockedError, WriteFailedError } from '../../src/base/index.ts'
import { findOwner, hasStoreMark, markBackup, OwnerLock, Path } from '../../src/files/index.ts'
import { openFiles } from '../open-files.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

// Children are waited for, however busy the machine is.
vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 })

const child = fileURLToPath(new URL('./hold-lock.mjs', import.meta.url))

/** Releases the lock with the test, however that ends. */
function acquire(directory: string, options?: { allowUnlocked?: boolean }): OwnerLock {
  const lock = OwnerLock.acquire(new Path(directory), options)
  onTestFinished(() => lock.release())
  return lock
}

function refusal(directory: string, options?: { allowUnlocked?: boolean }): unknown {
  try {
    acquire(directory, options)
    return undefined
  } catch (error) {
    return error
  }
}

const lockFile = (directory: string): string => join(directory, 'holdfast.lock')

interface Holder {
  readonly process: ChildProcess
  /** What it has printed, `lines` of them. */
  readonly said: readonly string[]
}

async function startHolder(directory: string, lines: number, ...flags: string[]): Promise<Holder> {
  const holder = spawn(process.execPath, [child, directory, ...flags], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  onTestFinished(() => {
    holder.kill('SIGKILL')
    // The end of its input is the end of its child.
    holder.stdin.destroy()
  })
  const said: string[] = []
  for await (const line of createInterface({ input: holder.stdout })) {
    said.push(line)
    if (said.length === lines) break
  }
  return { process: holder, said }
}

async function kill(holder: Holder): Promise<void> {
  const ended = once(holder.process, 'exit')
  holder.process.kill('SIGKILL')
  await ended
}

/** Runs `what` as a user to whom permissions apply; root is asked to step down for it. */
function unprivileged<T>(what: () => T): T {
  if (process.getuid?.() !== 0) return what()
  process.seteuid?.(65_534)
  try {
    return what()
  } finally {
    process.seteuid?.(0)
  }
}

/** Replaces what loading the native module gives. */
function replaceNativeModule(by: () => unknown): void {
  const loader = Module as unknown as { _load: (request: string, ...rest: unknown[]) => unknown }
  const load = loader._load
  loader._load = function (request, ...rest) {
    return request === 'fs-native-extensions' ? by() : load.call(this, request, ...rest)
  }
  onTestFinished(() => {
    loader._load = load
  })
}

/** As on a host that it has no binary for. */
function withoutNativeModule(): void {
  replaceNativeModule(() => {
    throw new Error('Cannot find addon')
  })
}

/** As on a file system that answers `code` to who asks for a lock. */
function withLockError(code: string): void {
  const tryLock = () => {
    throw Object.assign(new Error(`cannot lock: ${code}`), { code })
  }
  replaceNativeModule(() => ({ tryLock }))
}

/** How many descriptors of this process are of a file in `directory`. */
function openDescriptors(directory: string): number {
  return openFiles().filter((path) => path.startsWith(directory)).length
}

test('the lock file says who the owner is, until it is released', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  expect(findOwner(new Path(directory))).toMatchObject({
    pid: process.pid,
    host: hostname(),
    since: expect.any(String),
  })
  lock.release()
  expect(findOwner(new Path(directory))).toBeUndefined()
})

test('the lock file says which store the directory has, whoever opens it', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  lock.markStore('a store')
  lock.release()
  expect(acquire(directory).store).toBe('a store')
})

test('acquire() refuses a second owner in the same process and names it', () => {
  const directory = temporaryDirectory()
  acquire(directory)
  const error = refusal(directory)
  expect(error).toBeInstanceOf(LogLockedError)
  expect(error).toMatchObject({ log: directory, owner: { pid: process.pid } })
})

test('acquire() does not disturb the owner when it refuses', () => {
  const directory = temporaryDirectory()
  acquire(directory)
  refusal(directory)
  expect(refusal(directory)).toBeInstanceOf(LogLockedError)
})

test('acquire() refuses a second owner in another process', async () => {
  const directory = temporaryDirectory()
  acquire(directory)
  const { said } = await startHolder(directory, 1)
  expect(said).toEqual([`HOLDFAST_LOG_LOCKED ${process.pid}`])
})

test('acquire() is refused while another process is the owner, and names it', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 1)
  expect(holder.said).toEqual(['held'])
  expect(refusal(directory)).toMatchObject({
    code: 'HOLDFAST_LOG_LOCKED',
    owner: { pid: holder.process.pid },
  })
})

const inContainer = ['--pid', '--fork', '--kill-child', '--mount-proc']

test.runIf(spawnSync('unshare', [...inContainer, 'true']).status === 0)(
  'acquire() tells an owner with pid 1 in another container from one in this',
  async () => {
    const directory = temporaryDirectory()
    const holder = spawn('unshare', [...inContainer, process.execPath, child, directory])
    onTestFinished(() => void holder.kill('SIGKILL'))
    await once(createInterface({ input: holder.stdout }), 'line')
    expect(refusal(directory)).toMatchObject({
      owner: { pid: 1, pidNamespace: expect.any(Number) },
      message: expect.stringMatching(/process 1 \(in PID namespace \d+\) on host/),
    })
  },
)

test('acquire() refuses a backup, and keeps it as it is', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  lock.markStore('a store')
  lock.release()
  markBackup(new Path(directory))
  for (let attempt = 0; attempt < 2; attempt++)
    expect(refusal(directory)).toMatchObject({
      code: 'HOLDFAST_INVALID_ARGUMENT',
      message: expect.stringContaining('it is a backup, taken at 20'),
    })
  expect(findOwner(new Path(directory))).toBeUndefined()
  expect(hasStoreMark(new Path(directory))).toBe(true)
})

test('acquire() takes over from an owner that was killed', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 1)
  await kill(holder)
  expect(refusal(directory)).toBeUndefined()
})

test('acquire() takes over from a killed owner whose child lives on', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 2, '--with-child')
  const said = holder.said.find((line) => line.startsWith('child ')) ?? ''
  const grandchild = Number(said.slice('child '.length))
  await kill(holder)
  expect(process.kill(grandchild, 0)).toBe(true)
  expect(refusal(directory)).toBeUndefined()
})

test.each(['', '{', '12', 'null'])('acquire() names no owner when the lock file says %j', (text) => {
  const directory = temporaryDirectory()
  acquire(directory)
  writeFileSync(lockFile(directory), text)
  expect(refusal(directory)).toMatchObject({ code: 'HOLDFAST_LOG_LOCKED', owner: undefined })
})

test('a killed owner is not named, though it has left its name', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 1)
  expect(findOwner(new Path(directory))?.pid).toBe(holder.process.pid)
  await kill(holder)
  expect(findOwner(new Path(directory))).toBeUndefined()
})

test('release() frees the directory and leaves the file', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  const before = statSync(lockFile(directory)).ino
  lock.release()
  expect(statSync(lockFile(directory)).ino).toBe(before)
  expect(refusal(directory)).toBeUndefined()
})

test('release() twice does nothing to the next owner', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  lock.release()
  acquire(directory)
  lock.release()
  expect(refusal(directory)).toBeInstanceOf(LogLockedError)
})

test('locks of two directories are independent', () => {
  acquire(temporaryDirectory())
  expect(refusal(temporaryDirectory())).toBeUndefined()
})

test.runIf(existsSync('/proc/self/fd'))('a refused or released acquire() leaves no descriptor open', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  expect(openDescriptors(directory)).toBe(1)
  refusal(directory)
  expect(openDescriptors(directory)).toBe(1)
  lock.release()
  expect(openDescriptors(directory)).toBe(0)
})

test('acquire() calls a directory that may not be written to read-only', () => {
  const directory = temporaryDirectory()
  chmodSync(directory, 0o555)
  const error = unprivileged(() => refusal(directory))
  expect(error).toBeInstanceOf(WriteFailedError)
  expect(error).toMatchObject({ log: directory, operation: 'open', reason: 'read_only', inDoubt: false })
  expect(error).toMatchObject({ cause: { code: 'EACCES' } })
})

test('acquire() passes other errors of the file system through', () => {
  expect(refusal(join(temporaryDirectory(), 'missing'))).toMatchObject({ name: 'Error', code: 'ENOENT' })
})

test.runIf(existsSync('/dev/full'))('acquire() needs no room on the disk', () => {
  const directory = temporaryDirectory()
  symlinkSync('/dev/full', lockFile(directory))
  acquire(directory)
  expect(refusal(directory)).toMatchObject({ code: 'HOLDFAST_LOG_LOCKED', owner: undefined })
})

test('acquire() refuses a host without the native module, and says what to do', () => {
  withoutNativeModule()
  const directory = temporaryDirectory()
  const error = refusal(directory)
  expect(error).toBeInstanceOf(FeatureDisabledError)
  expect(error).toMatchObject({ feature: 'owner lock', cause: { message: 'Cannot find addon' } })
  expect((error as Error).message).toContain('allowUnlocked: true')
})

test.each(['Bun', 'Deno'])('acquire() refuses %s by name, before it loads the native module', (name) => {
  Object.defineProperty(process.versions, name.toLowerCase(), { value: '1.0.0', configurable: true })
  onTestFinished(() => void Reflect.deleteProperty(process.versions, name.toLowerCase()))
  expect(refusal(temporaryDirectory(), { allowUnlocked: true })).toMatchObject({
    code: 'HOLDFAST_FEATURE_DISABLED',
    message: expect.stringContaining(`with ${name}:`),
  })
})

test('acquire() with allowUnlocked goes on without the native module', () => {
  withoutNativeModule()
  const directory = temporaryDirectory()
  expect(refusal(directory, { allowUnlocked: true })).toBeUndefined()
})

test('acquire() with allowUnlocked still refuses where locks are to be had', () => {
  const directory = temporaryDirectory()
  acquire(directory, { allowUnlocked: true })
  expect(refusal(directory, { allowUnlocked: true })).toBeInstanceOf(LogLockedError)
})

test.each(['ENOLCK', 'ENOTSUP'])('acquire() refuses a file system that answers %s', (code) => {
  withLockError(code)
  const directory = temporaryDirectory()
  expect(refusal(directory)).toMatchObject({ code: 'HOLDFAST_FEATURE_DISABLED', cause: { code } })
  expect(refusal(directory, { allowUnlocked: true })).toBeUndefined()
})

test('acquire() passes other errors of locking through', () => {
  withLockError('EIO')
  expect(refusal(temporaryDirectory(), { allowUnlocked: true })).toMatchObject({ code: 'EIO' })
})
