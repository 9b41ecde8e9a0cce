/**
 * The mark of something that has begun and must be ended by whoever opens the directory next: a file without content, that is there
 * before the first step, and until the last.
 */
import { flushDirectorySync, type Path } from '../files/index.ts'

export class Mark {
  readonly #directory: Path
  readonly #path: Path

  constructor(directory: Path, name: string) {
    this.#directory = directory
    this.#path = directory.join(name)
  }

  get isSet(): boolean {
    return this.#path.exists()
  }

  /** Durable when it returns. */
  set(): void {
    this.#path.open('create').closeSync()
    flushDirectorySync(this.#directory)
  }

  /** Durable when it returns. */
  clear(): void {
    if (this.isSet) this.#path.unlink()
    flushDirectorySync(this.#directory)
  }
}
