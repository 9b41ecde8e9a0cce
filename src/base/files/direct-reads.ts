import { hasCode } from '../index.ts'
import { decorate, type FileSystem, type OpenFile } from './file-system.ts'
import { Path } from './path.ts'

/**
 * Reads from the storage device instead of the page cache, which can hold a good copy of data that the device
 * has lost. The kernel writes back dirty pages before a direct read, so it sees every completed write.
 */
export class DirectReads {
  #isComplete = true

  /** Returns `path` on a file system whose read-only files bypass the page cache where that is possible. */
  of({ absolute, fileSystem }: Path): Path {
    const direct = decorate(fileSystem, {
      openSync: (path, mode) =>
        mode === 'read' ? this.#open(fileSystem, path) : fileSystem.openSync(path, mode),
    })
    return new Path(absolute, direct)
  }

  /** False once a file had to be read through the page cache. */
  get isComplete(): boolean {
    return this.#isComplete
  }

  #open(fileSystem: FileSystem, path: string): OpenFile {
    const cached = (refusal: unknown): Path => {
      if (!hasCode(refusal, 'EINVAL', 'ENOTSUP')) throw refusal
      this.#isComplete = false
      return new Path(path, fileSystem)
    }
    let file: OpenFile
    try {
      file = fileSystem.openSync(path, 'read-direct')
    } catch (error) {
      return cached(error).open('read')
    }
    // Some file systems accept the flag, and refuse the reads.
    const retry = (refusal: unknown, buffer: Uint8Array, position: number): number =>
      cached(refusal).withFile('read', (other) => other.readSync(buffer, position))
    return decorate(file, {
      read: (buffer, position) =>
        file.read(buffer, position).catch((error) => retry(error, buffer, position)),
      readSync(buffer, position) {
        try {
          return file.readSync(buffer, position)
        } catch (error) {
          return retry(error, buffer, position)
        }
      },
    })
  }
}
