import { type ChildProcess, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import Module from 'node:module'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, test, vi } from 'vitest'
import { findOwner, OwnerLock, Path } from '../../../src/base/files/index.ts'
import { FeatureDisabledError, LogLockedError, WriteFailedError } from '../../../src/base/index.ts'
import { needs } from '../../support/needs.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

// Child processes can be slow to start on a busy machine.
vi.setConfig({ testTimeout: 60_000, hookTimeout: 60_000 })

const child = fileURLToPath(new URL('./hold-lock.mjs', import.meta.url))

/** Acquires the lock, and releases it when the test finishes. */
function acquire(directory: string, options?: { allowUnlocked?: boolean }): OwnerLock {
  const lock = OwnerLock.acquire(new Path(directory), options)
  onTestFinished(() => lock.release())
  return lock
}

function acquireError(directory: string, options?: { allowUnlocked?: boolean }): unknown {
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
  /** The first lines of the process's stdout. */
  readonly output: readonly string[]
}

async function startHolder(directory: string, lines: number, ...flags: string[]): Promise<Holder> {
  const holder = spawn(process.execPath, [child, directory, ...flags], {
    stdio: ['pipe', 'pipe', 'inherit'],
  })
  onTestFinished(() => void holder.kill('SIGKILL'))
  const output: string[] = []
  for await (const line of createInterface({ input: holder.stdout })) {
    output.push(line)
    if (output.length === lines) break
  }
  return { process: holder, output }
}

async function kill(holder: Holder): Promise<void> {
  const ended = once(holder.process, 'exit')
  holder.process.kill('SIGKILL')
  await ended
}

/** Runs `action` without root privileges, so that file permissions apply. */
function unprivileged<T>(action: () => T): T {
  if (process.getuid?.() !== 0) return action()
  process.seteuid?.(65_534)
  try {
    return action()
  } finally {
    process.seteuid?.(0)
  }
}

/** Stubs the native lock module for the current test. */
function replaceNativeModule(stub: () => unknown, pattern = /^fs-native-extensions/): void {
  const loader = Module as unknown as { _load: (request: string, ...rest: unknown[]) => unknown }
  const load = loader._load
  loader._load = function (request, ...rest) {
    return pattern.test(request) ? stub() : load.call(this, request, ...rest)
  }
  onTestFinished(() => {
    loader._load = load
  })
}

/** Simulates a host for which the module has no binary. */
function withoutNativeModule(): void {
  replaceNativeModule(() => {
    throw new Error('Cannot find addon')
  })
}

/** Simulates a file system on which locking fails with `code`. */
function withLockError(code: string): void {
  const tryLock = () => {
    throw Object.assign(new Error(`cannot lock: ${code}`), { code })
  }
  replaceNativeModule(() => ({ tryLock }))
}

/** Counts this process's open descriptors for files in `directory`. */
function openDescriptors(directory: string): number {
  return openFiles().filter((path) => path.startsWith(directory)).length
}

test('the lock file records the owner until the lock is released', () => {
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

test('the lock file preserves the store id across owners', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  lock.recordStoreId('a store')
  lock.release()
  expect(acquire(directory).store).toBe('a store')
})

test('acquire() rejects a second owner in the same process and reports the first', () => {
  const directory = temporaryDirectory()
  acquire(directory)
  const error = acquireError(directory)
  expect(error).toBeInstanceOf(LogLockedError)
  expect(error).toMatchObject({ log: directory, owner: { pid: process.pid } })
})

test('a failed acquire() does not release the existing lock', () => {
  const directory = temporaryDirectory()
  acquire(directory)
  acquireError(directory)
  expect(acquireError(directory)).toBeInstanceOf(LogLockedError)
})

test('acquire() rejects a second owner in another process', async () => {
  const directory = temporaryDirectory()
  acquire(directory)
  const { output } = await startHolder(directory, 1)
  expect(output).toEqual([`HOLDFAST_LOG_LOCKED ${process.pid}`])
})

test('acquire() reports the pid of an owner in another process', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 1)
  expect(holder.output).toEqual(['held'])
  expect(acquireError(directory)).toMatchObject({
    code: 'HOLDFAST_LOG_LOCKED',
    owner: { pid: holder.process.pid },
  })
})

const inContainer = ['--pid', '--fork', '--kill-child', '--mount-proc']

test.runIf(spawnSync('unshare', [...inContainer, 'true']).status === 0)(
  'acquire() reports the PID namespace of an owner in another container (needs permission to unshare)',
  async () => {
    const directory = temporaryDirectory()
    const holder = spawn('unshare', [...inContainer, process.execPath, child, directory])
    onTestFinished(() => void holder.kill('SIGKILL'))
    await once(createInterface({ input: holder.stdout }), 'line')
    expect(acquireError(directory)).toMatchObject({
      owner: { pid: 1, pidNamespace: expect.any(Number) },
      message: expect.stringMatching(/process 1 \(in PID namespace \d+\) on host/),
    })
  },
)

test('acquire() takes over from an owner that was killed', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 1)
  await kill(holder)
  expect(acquireError(directory)).toBeUndefined()
})

test('acquire() takes over from a killed owner whose child is still running', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 2, '--with-child')
  const output = holder.output.find((line) => line.startsWith('child ')) ?? ''
  const grandchild = Number(output.slice('child '.length))
  onTestFinished(() => void process.kill(grandchild, 'SIGKILL'))
  await kill(holder)
  expect(acquireError(directory)).toBeUndefined()
  expect(process.kill(grandchild, 0)).toBe(true)
})

test.each(['', '{', '12', 'null'])('acquire() reports no owner if the lock file contains %j', (text) => {
  const directory = temporaryDirectory()
  acquire(directory)
  writeFileSync(lockFile(directory), text)
  expect(acquireError(directory)).toMatchObject({ code: 'HOLDFAST_LOG_LOCKED', owner: undefined })
})

test('findOwner() ignores the stale record of a killed owner', async () => {
  const directory = temporaryDirectory()
  const holder = await startHolder(directory, 1)
  expect(findOwner(new Path(directory))?.pid).toBe(holder.process.pid)
  await kill(holder)
  expect(findOwner(new Path(directory))).toBeUndefined()
})

test('release() unlocks the directory and keeps the lock file', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  const before = statSync(lockFile(directory)).ino
  lock.release()
  expect(statSync(lockFile(directory)).ino).toBe(before)
  expect(acquireError(directory)).toBeUndefined()
})

test('a second release() does not affect the next owner', () => {
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  lock.release()
  acquire(directory)
  lock.release()
  expect(acquireError(directory)).toBeInstanceOf(LogLockedError)
})

test('locks of two directories are independent', () => {
  acquire(temporaryDirectory())
  expect(acquireError(temporaryDirectory())).toBeUndefined()
})

test('a failed acquire() and release() do not leak descriptors', () => {
  needs('Linux')
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  expect(openDescriptors(directory)).toBe(1)
  acquireError(directory)
  expect(openDescriptors(directory)).toBe(1)
  lock.release()
  expect(openDescriptors(directory)).toBe(0)
})

test('acquire() fails with read_only in an unwritable directory', () => {
  needs('POSIX permissions')
  const directory = temporaryDirectory()
  chmodSync(directory, 0o555)
  const error = unprivileged(() => acquireError(directory))
  expect(error).toBeInstanceOf(WriteFailedError)
  expect(error).toMatchObject({ log: directory, operation: 'open', reason: 'read_only', inDoubt: false })
  expect(error).toMatchObject({ cause: { code: 'EACCES' } })
})

test('acquire() propagates other file system errors', () => {
  expect(acquireError(join(temporaryDirectory(), 'missing'))).toMatchObject({ name: 'Error', code: 'ENOENT' })
})

test('acquire() works on a full disk', () => {
  needs('Linux')
  const directory = temporaryDirectory()
  symlinkSync('/dev/full', lockFile(directory))
  acquire(directory)
  expect(acquireError(directory)).toMatchObject({ code: 'HOLDFAST_LOG_LOCKED', owner: undefined })
})

test('acquire() fails without the native module and suggests allowUnlocked', () => {
  withoutNativeModule()
  const directory = temporaryDirectory()
  const error = acquireError(directory)
  expect(error).toBeInstanceOf(FeatureDisabledError)
  expect(error).toMatchObject({ feature: 'owner lock', cause: { message: 'Cannot find addon' } })
  expect((error as Error).message).toContain('allowUnlocked: true')
})

test('acquire() locks if the package does not find its own binary, as on Alpine Linux', () => {
  replaceNativeModule(() => {
    throw new Error('Cannot find addon')
  }, /^fs-native-extensions$/)
  const directory = temporaryDirectory()
  const lock = acquire(directory)
  expect(acquireError(directory)).toBeInstanceOf(LogLockedError)
  lock.release()
  expect(acquireError(directory)).toBeUndefined()
})

test.each(['x64', 'arm64'])('the addon for Linux on %s does not call fcntl64, which musl lacks', (arch) => {
  const addon = `node_modules/fs-native-extensions/prebuilds/linux-${arch}/fs-native-extensions.node`
  expect(readFileSync(addon).includes('fcntl64')).toBe(false)
})

test('acquire() on Deno throws without calling the addon, which would end the process', () => {
  const tryLock = vi.fn(() => true)
  replaceNativeModule(() => ({ tryLock }))
  Object.assign(process.versions, { deno: '2.8.0' })
  onTestFinished(() => void Reflect.deleteProperty(process.versions, 'deno'))
  const error = acquireError(temporaryDirectory())
  expect(error).toBeInstanceOf(FeatureDisabledError)
  expect(String(error)).toMatch(/Deno.*Node\.js/)
  expect(tryLock).not.toHaveBeenCalled()
})

test('acquire() with allowUnlocked succeeds without the native module', () => {
  withoutNativeModule()
  const directory = temporaryDirectory()
  expect(acquireError(directory, { allowUnlocked: true })).toBeUndefined()
})

test('acquire() with allowUnlocked still locks where locks are supported', () => {
  const directory = temporaryDirectory()
  acquire(directory, { allowUnlocked: true })
  expect(acquireError(directory, { allowUnlocked: true })).toBeInstanceOf(LogLockedError)
})

test.each(['ENOLCK', 'ENOTSUP'])('acquire() requires allowUnlocked if locking fails with %s', (code) => {
  withLockError(code)
  const directory = temporaryDirectory()
  expect(acquireError(directory)).toMatchObject({ code: 'HOLDFAST_FEATURE_DISABLED', cause: { code } })
  expect(acquireError(directory, { allowUnlocked: true })).toBeUndefined()
})

test('acquire() propagates other locking errors', () => {
  withLockError('EIO')
  expect(acquireError(temporaryDirectory(), { allowUnlocked: true })).toMatchObject({ code: 'EIO' })
})
