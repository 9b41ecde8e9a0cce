/**
 * The interface between the stores and the operating system. The journal, the snapshot store, the file state
 * machine and the tools that copy them perform all their I/O through it.
 *
 * Paths are absolute. Failures are errors with a POSIX `code` and a `syscall`, as in `node:fs`.
 */
export interface FileSystem {
  readonly clock: Clock
  /** The absolute path against which a store resolves a relative directory. Default: that of the process. */
  readonly workingDirectory?: string | undefined
  /** Opens a file or directory. The caller must close it. */
  openSync(path: string, mode: OpenMode): OpenFile
  /** Follows symbolic links. Returns `undefined` if the path does not exist. */
  statSync(path: string): FileStats | undefined
  /** Lists a directory in unspecified order, without following symbolic links. */
  readdirSync(path: string): DirectoryEntry[]
  /** Creates one directory. `permissions` defaults to 0o777 and is subject to the umask. */
  mkdirSync(path: string, permissions?: number): void
  /** Removes an empty directory. The removal is durable once its parent is flushed. */
  rmdirSync(path: string): void
  /** Removes a file's name. The removal is durable once its directory is flushed. */
  unlinkSync(path: string): void
  /** Atomically replaces `to`. Like every directory change, it is durable once the directory is flushed. */
  renameSync(from: string, to: string): void
  /** Returns the size and free space of the file system that holds `path`. */
  statfsSync(path: string): DiskSpace
  /** Returns true only if the file is known to have no holes and to share no blocks with a copy. */
  ownsBlocksSync(path: string): boolean
  /** Returns how many more files the process can open, or `Infinity` if no limit is known. */
  spareDescriptorsSync(): number
}

/**
 * - `read`: an existing file, read-only.
 * - `read-direct`: like `read`, and bypasses the page cache (`O_DIRECT`). Reads need no alignment, and always
 *   block. Opening or reading fails with `EINVAL` where this is not supported.
 * - `write`: an existing file, read-write.
 * - `write-durable`: like `write`, and each write is durable when it completes (`O_DSYNC`).
 * - `create`: like `write`, and creates the file if it is missing. A new file has mode 0600.
 * - `create-new`: like `create`, and fails with `EEXIST` if the file exists.
 * - `directory`: a directory, in order to flush it.
 */
export type OpenMode =
  'read' | 'read-direct' | 'write' | 'write-durable' | 'create' | 'create-new' | 'directory'

/** An open file description. Close it exactly once, after its asynchronous calls have settled. */
export interface OpenFile {
  /** Returns the number of bytes read, which may be short, and is 0 at the end of the file. */
  read(buffer: Uint8Array, position: number): Promise<number>
  /** Blocking form of {@link read}. */
  readSync(buffer: Uint8Array, position: number): number
  /**
   * Returns the number of bytes written, which may be short. The chunks must not change meanwhile. They share
   * their memory with other data, so an implementation must not detach them.
   */
  write(chunks: readonly Uint8Array[], position: number): Promise<number>
  /** Blocking form of {@link write}. */
  writeSync(bytes: Uint8Array, position: number): number
  /**
   * Makes the content and size durable (fsync). Never retry a failure: the retry succeeds without writing.
   */
  flush(): Promise<void>
  /** Blocking form of {@link flush}. */
  flushSync(): void
  /** Sets the size in bytes. The change is durable after a flush. */
  truncate(size: number): Promise<void>
  /** Blocking form of {@link truncate}. */
  truncateSync(size: number): void
  /** Returns the file's current attributes, even if it was deleted. */
  statSync(): FileStats
  /**
   * Takes an advisory lock that lasts until the file is closed. Returns false if another open file holds a
   * conflicting one, even in this process. An exclusive lock needs write access.
   * @throws {FeatureDisabledError} If the host or the file system does not support locks.
   */
  tryLock(mode: LockMode): boolean
  /** Closes the file and releases its lock, without flushing. */
  close(): Promise<void>
  /** Blocking form of {@link close}. */
  closeSync(): void
}

/**
 * A file can have any number of shared locks, or one exclusive lock. Independently of those, it can have one
 * `writer` lock, which needs write access. macOS has only one lock per file, so a writer lock is a no-op there.
 */
export type LockMode = 'shared' | 'exclusive' | 'writer'

/** One name in a directory listing. */
export interface DirectoryEntry {
  readonly name: string
  readonly kind: 'file' | 'directory' | 'other'
}

/** The fields of `stat` that stores use. */
export interface FileStats {
  readonly kind: DirectoryEntry['kind']
  /** Length in bytes. */
  readonly size: number
  /** Number of hard links: 0 for an open file that has been deleted. */
  readonly links: number
  readonly device: number
  /** Identifies the file on its device. The 64-bit file IDs of NTFS do not fit a number. */
  readonly inode: number | bigint
  readonly userId: number
  /** The last change of the content or attributes (ctime) in Unix milliseconds, if the file system knows it. */
  readonly changedAtMs?: number
}

/** Both fields are `Infinity` if the file system reports no size, as ramfs does. */
export interface DiskSpace {
  readonly totalBytes: number
  /** Space available to unprivileged processes. */
  readonly freeBytes: number
}

/** Schedules background I/O. It belongs to the file system so that a simulation controls both. */
export interface Clock {
  /** Monotonic time in milliseconds. */
  now(): number
  /** Starts a one-shot timer that does not keep the process alive. Returns a function that cancels it. */
  setTimer(delayMs: number, callback: () => void): () => void
}

/** The option with which a store runs on another file system. */
export interface FileSystemOptions {
  /** The file system that holds the store, such as a `SimulatedDisk`. Default: `nodeFileSystem`. */
  readonly fileSystem?: FileSystem | undefined
}

/**
 * Runs optional I/O, such as cleanup that the next open repeats. Only system errors are caught. Pass them to the
 * store's observer through `report`, or say why nobody needs to hear of them.
 */
export function bestEffort(work: () => void, report?: (error: unknown) => void): void {
  try {
    work()
  } catch (error) {
    if ((error as NodeJS.ErrnoException | undefined)?.syscall === undefined) throw error
    report?.(error)
  }
}

/** Wraps a file system or an open file, replacing some of its methods. */
export function decorate<T extends FileSystem | OpenFile>(inner: T, overrides: Partial<T>): T {
  return new Proxy(inner, {
    get(_, name) {
      const member = overrides[name as keyof T] ?? inner[name as keyof T]
      return typeof member === 'function' ? member.bind(inner) : member
    },
  })
}
