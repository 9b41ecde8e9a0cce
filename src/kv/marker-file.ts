/**
 * An empty file that exists for the duration of a multi-step operation. If recovery finds it, the operation
 * was interrupted and must be completed.
 */
import { flushDirectorySync, type Path } from '../files/index.ts'

export class MarkerFile {
  readonly #directory: Path
  readonly #path: Path

  constructor(directory: Path, name: string) {
    this.#directory = directory
    this.#path = directory.join(name)
  }

  get isSet(): boolean {
    return this.#path.exists()
  }

  /** Creates the marker. It is durable when the call returns. */
  set(): void {
    this.#path.open('create').closeSync()
    flushDirectorySync(this.#directory)
  }

  /** Removes the marker if it exists. The removal is durable when the call returns. */
  clear(): void {
    if (this.isSet) this.#path.unlink()
    flushDirectorySync(this.#directory)
  }
}
