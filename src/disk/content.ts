import { createHash } from 'node:crypto'

const blockBytes = 4096
const zeros = Buffer.alloc(blockBytes)
const blockHashes = new WeakMap<Buffer, Buffer>()

/** The immutable content of a file. Versions share their unchanged blocks, and zeros take no memory. */
export class Content {
  readonly size: number
  /** An absent block reads as zeros. Data beyond `size` becomes visible when the file grows. */
  readonly #blocks: readonly (Buffer | undefined)[]

  constructor(size = 0, blocks: readonly (Buffer | undefined)[] = []) {
    this.size = size
    this.#blocks = blocks
  }

  /** Leaves the size unchanged, because data and size become durable independently. */
  write(offset: number, bytes: Uint8Array): Content {
    const blocks = this.#blocks.slice()
    for (let at = 0; at < bytes.length; ) {
      const number = Math.floor((offset + at) / blockBytes)
      const from = (offset + at) % blockBytes
      const part = bytes.subarray(at, at + blockBytes - from)
      at += part.length
      if (blocks[number] === undefined && zeros.subarray(0, part.length).equals(part)) continue
      const block = Buffer.from(blocks[number] ?? zeros)
      block.set(part, from)
      blocks[number] = block.equals(zeros) ? undefined : block
    }
    return new Content(this.size, blocks)
  }

  /** Discards all data beyond `size`, unless the file grows. */
  resize(size: number): Content {
    if (size > this.size) return new Content(size, this.#blocks)
    const count = Math.ceil(size / blockBytes)
    const cut = new Content(size, this.#blocks.slice(0, count))
    return cut.write(size, zeros.subarray(0, count * blockBytes - size))
  }

  /** Returns a copy of `length` bytes at `offset`, or fewer at the end of the file. */
  read(offset: number, length: number): Buffer {
    const buffer = Buffer.allocUnsafe(length)
    return buffer.subarray(0, this.readInto(buffer, offset))
  }

  /** Returns the number of bytes read. */
  readInto(buffer: Uint8Array, offset: number): number {
    const length = Math.max(0, Math.min(buffer.length, this.size - offset))
    for (let at = 0; at < length; ) {
      const from = (offset + at) % blockBytes
      const block = this.#blocks[Math.floor((offset + at) / blockBytes)] ?? zeros
      at += block.copy(buffer, at, from, Math.min(blockBytes, from + length - at))
    }
    return length
  }

  /** Returns a digest of the size and the bytes. */
  hash(): Buffer {
    const hash = createHash('sha1').update(`${this.size}`)
    for (const [offset, block] of this.blocks()) hash.update(` ${offset} `).update(hashBlock(block))
    return hash.digest()
  }

  /** Yields the blocks that are not all zeros. The last one may extend beyond `size`. */
  *blocks(): Generator<readonly [offset: number, block: Buffer]> {
    // Unlike an array iterator, this skips the holes of a sparse file.
    for (const [number, block] of Object.entries(this.#blocks)) {
      const offset = Number(number) * blockBytes
      if (block !== undefined && offset < this.size) yield [offset, block]
    }
  }
}

function hashBlock(block: Buffer): Buffer {
  const hash = blockHashes.get(block) ?? createHash('sha1').update(block).digest()
  blockHashes.set(block, hash)
  return hash
}
