import { blockBytes } from './content.ts'
import type { Inode } from './disk-change.ts'

/** The blocks that files do not own: holes, and blocks shared with a copy. Writing to one allocates it. */
export class SharedBlocks {
  readonly #offsets = new Map<Inode, readonly number[]>()
  #allocatedBytes = 0

  /** The space that writes to such blocks have taken. */
  get allocatedBytes(): number {
    return this.#allocatedBytes
  }

  has(file: Inode): boolean {
    return (this.#offsets.get(file)?.length ?? 0) > 0
  }

  share(file: Inode, size: number): void {
    this.#offsets.set(
      file,
      Array.from({ length: Math.ceil(size / blockBytes) }, (_, block) => block * blockBytes),
    )
  }

  /** Allocates the blocks in `[from, to)`. Returns false, and changes nothing, if there is too little space. */
  allocate(file: Inode, from: number, to: number, freeBytes: () => number): boolean {
    const offsets = this.#offsets.get(file)
    if (offsets === undefined) return true
    const rest = offsets.filter((offset) => offset + blockBytes <= from || offset >= to)
    const bytes = (offsets.length - rest.length) * blockBytes
    if (bytes > freeBytes()) return false
    this.#offsets.set(file, rest)
    this.#allocatedBytes += bytes
    return true
  }

  truncate(file: Inode, size: number): void {
    const offsets = this.#offsets.get(file)
    if (offsets !== undefined)
      this.#offsets.set(
        file,
        offsets.filter((offset) => offset < size),
      )
  }

  clone(): SharedBlocks {
    const clone = new SharedBlocks()
    for (const [file, offsets] of this.#offsets) clone.#offsets.set(file, offsets)
    clone.#allocatedBytes = this.#allocatedBytes
    return clone
  }
}
