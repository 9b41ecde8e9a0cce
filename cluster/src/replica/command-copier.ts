/**
 * Copies commands out of their entries. The machine owns the copies, so it may keep or change them, whereas an
 * entry is shared with the messages to other members.
 */
import { Slab } from 'holdfast/internal'

/**
 * Small commands are copied into shared slabs, because allocating a buffer costs more than decoding a small
 * command. The private slab is unsuitable, because it also holds the log's entries. Slabs are kept small,
 * because a single command that the machine retains keeps its whole slab in memory.
 */
const slabBytes = 4096
const maxSharedBytes = 512

export class CommandCopier {
  readonly #slab = new Slab(slabBytes, maxSharedBytes + 1)

  /** Returns a plain Uint8Array, because `Buffer#slice` unexpectedly shares memory. */
  copy(payload: Uint8Array): Uint8Array {
    const { buffer, byteOffset, length } = this.#slab.copy(payload)
    return new Uint8Array(buffer, byteOffset, length)
  }
}
