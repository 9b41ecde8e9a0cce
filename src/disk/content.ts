import { createHash } from 'node:crypto'
import { compareBytes, privateSlab } from '../base/codec/index.ts'
import { SortedMap } from './sorted-map.ts'

/** The size of a file system block, and of a page of its cache. */
export const blockBytes = 4096
const zeros = Buffer.alloc(blockBytes)

/** Small writes are applied in batches of this many, so that not every version holds a copy of a block. */
const maxDeferredWrites = 32

interface Block {
  readonly offset: number
  readonly bytes: Buffer
}

/** A list of writes, from the latest to the earliest. */
interface Write {
  readonly offset: number
  readonly bytes: Uint8Array
  readonly earlier: Write | undefined
  readonly count: number
}

/** Caches the digests of blocks, and of the subtrees that hold them. */
const digests = new WeakMap<object, bigint>()

/** The immutable content of a file. Versions share their unchanged blocks, and zeros take no memory. */
export class Content {
  readonly size: number
  /** By offset. An absent block reads as zeros. Data beyond `size` becomes visible when the file grows. */
  #blocks = SortedMap.empty<number, Block>()
  /** The writes that `#blocks` does not hold yet. */
  #deferred: Write | undefined
  #hash: Buffer | undefined

  /** Creates a file of `size` zeros. */
  constructor(size = 0) {
    this.size = size
  }

  /** Leaves the size unchanged, because data and size become durable independently. */
  write(offset: number, bytes: Uint8Array): Content {
    const earlier = this.#deferred
    const count = (earlier?.count ?? 0) + 1
    const isDeferred = bytes.length < blockBytes && count < maxDeferredWrites
    const written = this.#withSize(this.size)
    written.#deferred = { offset, bytes: isDeferred ? privateSlab.copy(bytes) : bytes, earlier, count }
    if (!isDeferred) written.#applyWrites()
    return written
  }

  /** Discards all data beyond `size`, unless the file grows. */
  resize(size: number): Content {
    const resized = this.#withSize(size)
    if (size > this.size) return resized
    const end = Math.ceil(size / blockBytes) * blockBytes
    resized.#blocks = resized.#applyWrites().split(end)[0]
    return resized.write(size, zeros.subarray(0, end - size))
  }

  /** Returns a copy of `length` bytes at `offset`, or fewer at the end of the file. */
  read(offset: number, length: number): Buffer {
    const buffer = Buffer.allocUnsafe(length)
    return buffer.subarray(0, this.readInto(buffer, offset))
  }

  /** Returns the number of bytes read. */
  readInto(buffer: Uint8Array, offset: number): number {
    const blocks = this.#applyWrites()
    const length = Math.max(0, Math.min(buffer.length, this.size - offset))
    for (let at = 0; at < length;) {
      const from = (offset + at) % blockBytes
      const block = blocks.get(offset + at - from)?.bytes ?? zeros
      at += block.copy(buffer, at, from, Math.min(blockBytes, from + length - at))
    }
    return length
  }

  /** Returns a digest of the size and the bytes. It reads only the blocks that no hashed version shares. */
  hash(): Buffer {
    this.#hash ??= createHash('sha1')
      .update(`${this.size} ${this.resize(this.size).#applyWrites().digest(digestBlock, digests)}`)
      .digest()
    return Buffer.from(this.#hash)
  }

  /** Yields the blocks that are not all zeros. The last one may extend beyond `size`. */
  *blocks(): Generator<readonly [offset: number, block: Buffer]> {
    for (const { offset, bytes } of this.#applyWrites().values())
      if (offset < this.size) yield [offset, bytes]
  }

  #withSize(size: number): Content {
    const copy = new Content(size)
    copy.#blocks = this.#blocks
    copy.#deferred = this.#deferred
    return copy
  }

  /** Moves the deferred writes into the blocks, and returns those. */
  #applyWrites(): SortedMap<number, Block> {
    if (this.#deferred === undefined) return this.#blocks
    const writes: Write[] = []
    for (let write: Write | undefined = this.#deferred; write !== undefined; write = write.earlier)
      writes.push(write)
    const copies = new Map<number, Buffer>()
    for (const { offset, bytes } of writes.reverse())
      for (let at = 0; at < bytes.length;) {
        const from = (offset + at) % blockBytes
        const start = offset + at - from
        const part = bytes.subarray(at, at + blockBytes - from)
        at += part.length
        let copy = copies.get(start)
        if (copy === undefined) {
          const block = this.#blocks.get(start)?.bytes ?? zeros
          if (compareBytes(block.subarray(from, from + part.length), part) === 0) continue
          copy = privateSlab.copy(block)
          copies.set(start, copy)
        }
        copy.set(part, from)
      }
    for (const [offset, bytes] of copies)
      this.#blocks =
        compareBytes(bytes, zeros) === 0
          ? this.#blocks.without(offset)
          : this.#blocks.with(offset, { offset, bytes })
    this.#deferred = undefined
    return this.#blocks
  }
}

function digestBlock(block: Block): bigint {
  const digest =
    digests.get(block) ??
    BigInt(`0x${createHash('sha1').update(`${block.offset} `).update(block.bytes).digest('hex')}`)
  digests.set(block, digest)
  return digest
}
