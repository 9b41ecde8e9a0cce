import { join } from 'node:path'
import { type FileSystem, type OpenFile, type OpenMode, readFully, writeFully } from 'holdfast'
import { failpoints } from 'holdfast/failpoints'

/** Keeps each value in a file of its own. It has a bug: see README.md. */
export class FileStore {
  readonly #fileSystem: FileSystem
  readonly #directory: string

  /** In production, pass `nodeFileSystem`. The directory must exist, and each key must be a plain word. */
  constructor(fileSystem: FileSystem, directory: string) {
    this.#fileSystem = fileSystem
    this.#directory = directory
  }

  async get(key: string): Promise<string | undefined> {
    const path = join(this.#directory, key)
    const stats = this.#fileSystem.statSync(path)
    if (stats === undefined) return undefined
    const bytes = await this.#withFile(path, 'read', (file) => readFully(file, new Uint8Array(stats.size), 0))
    return new TextDecoder().decode(bytes)
  }

  /** Replaces the value atomically. It is durable when the promise resolves. */
  async put(key: string, value: string): Promise<void> {
    const path = join(this.#directory, key)
    await this.#withFile(`${path}.new`, 'create', async (file) => {
      await file.truncate(0)
      await writeFully(file, [Buffer.from(value)], 0)
      await file.flush()
    })
    failpoints.hit('store.before_rename')
    this.#fileSystem.renameSync(`${path}.new`, path)
  }

  async #withFile<T>(path: string, mode: OpenMode, use: (file: OpenFile) => Promise<T>): Promise<T> {
    const file = this.#fileSystem.openSync(path, mode)
    return await use(file).finally(() => file.close())
  }
}
