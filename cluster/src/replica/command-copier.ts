/**
 * Copies commands out of their entries. The machine owns the copies, so it may keep or change them, whereas an
 * entry is shared with the messages to other members.
 */
import { markAsUntransferable } from 'node:worker_threads'

/**
 * Small commands are copied into shared slabs, because allocating a buffer costs more than decoding a small
 * command. The private slab is unsuitable, because it also holds the log's entries. Slabs are kept small,
 * because a single command that the machine retains keeps its whole slab in memory.
 */
const slabBytes = 4096
const maxSharedBytes = 512

export class CommandCopier {
  #slab = new ArrayBuffer(0)
  #usedBytes = 0

  copy(payload: Uint8Array): Uint8Array {
    const { length } = payload
    if (length > maxSharedBytes) return new Uint8Array(payload)
    if (this.#usedBytes + length > this.#slab.byteLength) {
      this.#slab = new ArrayBuffer(slabBytes)
      this.#usedBytes = 0
      markAsUntransferable(this.#slab)
    }
    const copy = new Uint8Array(this.#slab, this.#usedBytes, length)
    copy.set(payload)
    // Align the next copy, so that a codec can view it as any typed array.
    this.#usedBytes += Math.ceil(length / 8) * 8
    return copy
  }
}
