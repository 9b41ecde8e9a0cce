import { dirname, join, resolve } from 'node:path'
import { DiskChangedError, hasCode, InvalidArgumentError } from '../index.ts'
import type { DirectoryEntry, DiskSpace, FileStats, FileSystem, OpenFile, OpenMode } from './file-system.ts'
import { privateDirectoryMode } from './modes.ts'
import { nodeFileSystem } from './node-file-system.ts'

/** A location on a particular {@link FileSystem}. All methods are synchronous. */
export class Path {
  /** Resolved on construction, because the working directory may change later. */
  readonly absolute: string
  readonly fileSystem: FileSystem

  constructor(path: string, fileSystem: FileSystem = nodeFileSystem) {
    if (typeof fileSystem?.clock?.now !== 'function')
      throw new InvalidArgumentError(
        'fileSystem',
        'Invalid fileSystem: expected nodeFileSystem, a SimulatedDisk or another implementation of FileSystem',
      )
    this.absolute = resolve(fileSystem.workingDirectory ?? '', path)
    this.fileSystem = fileSystem
  }

  get parent(): Path {
    return new Path(dirname(this.absolute), this.fileSystem)
  }

  join(...names: readonly string[]): Path {
    return new Path(join(this.absolute, ...names), this.fileSystem)
  }

  open(mode: OpenMode): OpenFile {
    return this.fileSystem.openSync(this.absolute, mode)
  }

  /** Opens the file for the duration of the synchronous function `use`. */
  withFile<T>(mode: OpenMode, use: (file: OpenFile) => T): T {
    const file = this.open(mode)
    try {
      return use(file)
    } finally {
      file.closeSync()
    }
  }

  /** Returns `undefined` if the path does not exist. */
  stat(): FileStats | undefined {
    try {
      return this.fileSystem.statSync(this.absolute)
    } catch (error) {
      if (hasCode(error, 'ENOTDIR')) return undefined
      throw error
    }
  }

  exists(): boolean {
    return this.stat() !== undefined
  }

  /** Returns whether the file is gone, or has only its name left: Windows can keep that until it is closed. */
  isDeleted(): boolean {
    try {
      return !this.exists()
    } catch (error) {
      return hasCode(error, 'EPERM')
    }
  }

  /** @throws {DiskChangedError} If this path no longer names `file`, so that writes to it would be lost. */
  assertNames(file: OpenFile): void {
    const opened = file.statSync()
    const found = this.stat()
    if (found?.inode !== opened.inode || found.device !== opened.device)
      throw new DiskChangedError(`${this} was removed or replaced after it was opened`)
  }

  /** Lists the directory. A missing directory is empty. */
  entries(): DirectoryEntry[] {
    try {
      return this.fileSystem.readdirSync(this.absolute)
    } catch (error) {
      if (hasCode(error, 'ENOENT')) return []
      throw error
    }
  }

  names(): string[] {
    return this.entries().map(({ name }) => name)
  }

  mkdir(permissions: number = privateDirectoryMode): void {
    this.fileSystem.mkdirSync(this.absolute, permissions)
  }

  rmdir(): void {
    this.fileSystem.rmdirSync(this.absolute)
  }

  unlink(): void {
    this.fileSystem.unlinkSync(this.absolute)
  }

  renameTo(target: Path): void {
    this.fileSystem.renameSync(this.absolute, target.absolute)
  }

  space(): DiskSpace {
    return this.fileSystem.statfsSync(this.absolute)
  }

  ownsBlocks(): boolean {
    return this.fileSystem.ownsBlocksSync(this.absolute)
  }

  toString(): string {
    return this.absolute
  }
}
