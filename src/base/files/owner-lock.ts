/**
 * Exclusive ownership of a directory, through a kernel lock on `holdfast.lock`. The kernel releases the lock
 * when the process exits, so it is never stale. Unlike a classic `fcntl` lock, it also excludes the same
 * process.
 */
import { readFileSync, readlinkSync } from 'node:fs'
import { hostname } from 'node:os'
import { hasCode, InvalidArgumentError, type LockOwner, LogLockedError, WriteFailedError } from '../index.ts'
import { flushFilesSync, flushParentsSync } from './copied-files.ts'
import { bestEffort, type OpenFile } from './file-system.ts'
import {
  clearProgress,
  type DurableEnd,
  type LockContent,
  lockFileName,
  readLockContent,
  readLockFile,
  unfinishedRestoreName,
  writeLockContent,
  writeProgress,
} from './lock-file.ts'
import type { Path } from './path.ts'
import { tryLockIfSupported } from './pins.ts'

/** File times come from a coarse clock, which lags behind `Date.now()` by up to this much. */
const fileClockLagMs = 20

export class OwnerLock {
  readonly #path: Path
  readonly #file: OpenFile
  readonly #written: OpenFile[] = []
  #content: LockContent
  /** Files that have not changed since this time are known to be durable. */
  readonly #durableBeforeMs: number
  /** Set by the first durable end, so that a failed open leaves the lock file as it was. */
  #isStoreDurable = false
  #isReleased = false

  private constructor(path: Path, file: OpenFile, content: LockContent) {
    this.#path = path
    this.#file = file
    this.#content = content
    // The lock file's ctime normally matches the `flushedAtMs` recorded in it. If not, the file may be a
    // copy, perhaps from a host with another clock, so no file is assumed to be durable.
    const { flushedAtMs = 0 } = content
    const { changedAtMs = Number.POSITIVE_INFINITY } = file.statSync()
    this.#durableBeforeMs =
      Math.abs(changedAtMs - flushedAtMs) <= fileClockLagMs ? flushedAtMs - fileClockLagMs : 0
  }

  /**
   * Locks the existing `directory` without waiting. The lock file is never deleted, because a process that
   * had it open could then lock a file that no other process sees.
   *
   * @param options `allowUnlocked` proceeds where locks are not supported.
   * @throws {LogLockedError} If the directory has an owner.
   * @throws {InvalidArgumentError} If the directory holds an unfinished restore.
   * @throws {WriteFailedError} If the lock file is not writable.
   * @throws {FeatureDisabledError} If locks are not supported.
   */
  static acquire(directory: Path, options: { readonly allowUnlocked?: boolean | undefined } = {}): OwnerLock {
    const { allowUnlocked } = options
    const path = directory.join(lockFileName)
    if (directory.names().includes(unfinishedRestoreName))
      throw new InvalidArgumentError(
        'directory',
        `Cannot open ${directory}: it holds an unfinished restore. If it was interrupted, empty the directory and repeat it`,
      )
    const file = openLockFile(path)
    try {
      const isLocked = allowUnlocked ? tryLockIfSupported(file, 'exclusive') : file.tryLock('exclusive')
      const content = readLockContent(file)
      if (isLocked === false) throw new LogLockedError(directory.absolute, content.owner)
      const lock = new OwnerLock(path, file, content)
      // The owner's name only improves messages. The lock itself is the kernel's.
      bestEffort(() => lock.#update({ owner: thisProcess() }))
      return lock
    } catch (error) {
      file.closeSync()
      throw error
    }
  }

  /** Id of the store created in the directory, if any. */
  get store(): string | undefined {
    return this.#content.store
  }

  /** @throws {DiskChangedError} If the lock file was deleted, moved or replaced, and so excludes nobody. */
  assertHeld(): void {
    this.#path.assertNames(this.#file)
  }

  /**
   * Flushes the directory and the files that `isOwn` selects, because the store may have just been copied. A
   * flush takes a millisecond even if the file is clean, so files that have not changed since the previous
   * owner made them durable are skipped.
   */
  flushFiles(isOwn: (name: string) => boolean): void {
    const directory = this.#path.parent
    const mayBeDirty = (name: string): boolean =>
      this.#durableBeforeMs === 0 || (directory.join(name).stat()?.changedAtMs ?? 0) >= this.#durableBeforeMs
    flushFilesSync(directory, (name) => (name === lockFileName || isOwn(name)) && mayBeDirty(name))
    flushParentsSync(directory)
  }

  /**
   * Also locks the existing file `name` as its writer, until the release.
   * @throws {LogLockedError} If the file has a writer.
   */
  extendTo(name: string): void {
    this.#written.push(openAsWriter(this.#path.parent.join(name), 'write'))
  }

  /** Durably records the store's id. */
  recordStoreId(store: string): void {
    this.#update({ store })
    // An error can be ignored here. If the sector is still unallocated and cannot be written later,
    // `recordDurableEnd` fails then.
    bestEffort(() => clearProgress(this.#file))
    this.#file.flushSync()
  }

  /** Durably forgets the store, and records whether its files still have to be deleted. Needs no free space. */
  recordDiscarded(isDiscarded: true | undefined): void {
    this.#update({ store: undefined, durableEnd: undefined, isDiscarded })
    this.#file.flushSync()
  }

  /**
   * Records that the store is durable up to `durableEnd`. Safe to retry, because it rewrites its whole sector.
   * The lock may be released meanwhile.
   */
  async recordDurableEnd(durableEnd: DurableEnd): Promise<void> {
    this.#merge({ durableEnd })
    // Use a second descriptor, because the release closes the first.
    const file = this.#path.open('write')
    try {
      this.assertHeld()
      await writeProgress(file, this.#content)
      await file.flush()
    } finally {
      file.closeSync()
    }
  }

  /** Blocking form of {@link recordDurableEnd}. */
  recordDurableEndSync(durableEnd: DurableEnd): void {
    this.noteDurableEnd(durableEnd)
    this.#file.flushSync()
  }

  /** Like {@link recordDurableEndSync}, but leaves the flush to the kernel, so it is cheap enough for each commit. */
  noteDurableEnd(durableEnd: DurableEnd): void {
    this.#update({ durableEnd })
  }

  recordIgnoredPin(): void {
    this.#update({ ignoredPins: (this.#content.ignoredPins ?? 0) + 1 })
  }

  /** Idempotent. */
  release(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    try {
      this.#update({ owner: undefined })
    } catch {
      // No error may keep the lock. A killed owner leaves its name too, so `findOwner` does not rely on it.
    }
    for (const file of this.#written) file.closeSync()
    this.#file.closeSync()
  }

  #update(fields: LockContent): void {
    this.#merge(fields)
    writeLockContent(this.#file, this.#content)
  }

  #merge(fields: LockContent): void {
    this.#isStoreDurable ||= fields.durableEnd !== undefined
    this.#content = { ...this.#content, ...fields, ...(this.#isStoreDurable && { flushedAtMs: Date.now() }) }
  }
}

/**
 * Opens a file that only the owner writes, with a lock that excludes a second writer even after the lock file
 * was deleted or replaced.
 * @throws {LogLockedError} If the file has a writer.
 */
export function openAsWriter(path: Path, mode: 'write' | 'write-durable'): OpenFile {
  const file = path.open(mode)
  try {
    if (tryLockIfSupported(file, 'writer') !== false) return file
    throw new LogLockedError(path.parent.absolute, undefined)
  } catch (error) {
    file.closeSync()
    throw error
  }
}

/** Returns the owner record for this process, with `since` set to the current time. */
export function thisProcess(): LockOwner {
  const container = pidNamespace()
  return {
    pid: process.pid,
    host: hostname(),
    since: new Date().toISOString(),
    ...(container !== undefined && { pidNamespace: container }),
  }
}

/** Inode number of the initial PID namespace, which is a constant in Linux. */
const hostNamespace = 4026531836

/**
 * Returns the id of this container's PID namespace, or `undefined` outside a container. The pid alone is
 * ambiguous, because most containers run their process as pid 1.
 */
function pidNamespace(): number | undefined {
  try {
    const namespace = Number(/\d+/.exec(readlinkSync('/proc/self/ns/pid'))?.[0])
    return namespace === hostNamespace ? undefined : namespace
  } catch {
    return undefined
  }
}

/** Returns the current owner of `directory`. Takes no lock, and works across users and containers. */
export function findOwner(directory: Path): LockOwner | undefined {
  const { owner } = readLockFile(directory)
  return owner !== undefined && isHeld(directory, owner) ? owner : undefined
}

/**
 * Checks that the recorded owner still holds the lock, because a killed process leaves its record behind.
 * Uses `/proc/locks` on Linux. Elsewhere, tests whether the process exists, and assumes that a remote one
 * does.
 */
function isHeld(directory: Path, { pid, host }: LockOwner): boolean {
  try {
    const inode = directory.join(lockFileName).stat()?.inode
    return readFileSync('/proc/locks', 'latin1').includes(`:${inode} `)
  } catch {
    return host !== hostname() || isRunning(pid)
  }
}

function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

function openLockFile(path: Path): OpenFile {
  try {
    return path.open('create')
  } catch (cause) {
    if (!hasCode(cause, 'EACCES', 'EROFS')) throw cause
    throw new WriteFailedError({
      log: path.parent.absolute,
      operation: 'open',
      reason: 'read_only',
      inDoubt: false,
      cause,
    })
  }
}
