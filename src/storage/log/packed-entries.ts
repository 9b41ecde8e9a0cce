/**
 * The form in which entries pass from a caller to a backend.
 *
 * Each entry is copied once, as soon as it has been validated or encoded. A failpoint's callback, an observer or a
 * codec therefore cannot change the data that a write stores in its entries. The copies already have the layout of
 * a journal's records, in which each entry follows its length as a little-endian u32. So a journal needs no work
 * for each entry.
 */
import { checkBytes, detachedError, InvalidArgumentError, lengthOf } from '../../base/index.ts'
import { maxCommitBytes } from '../journal/index.ts'
import type { AppendOp, DeferrableOp, LogOp, ReplaceSuffixOp } from './log-store.ts'

/** Largest entry or metadata value, in bytes. */
export const maxLogValueBytes: number = 256 * 1024 * 1024
/** A chunk holds this much, including the lengths, or a single larger entry. It becomes one record of a journal. */
export const maxChunkBytes: number = 16 * 1024
export const lengthBytes = 4
const maxRetainedBytes = 8 * 1024 * 1024

export interface Chunk {
  readonly count: number
  /** Starts with the length of the first entry. */
  readonly bytes: Uint8Array
}

/** Consecutive entries. They are valid until their {@link EntryPacker} is released. */
export class PackedEntries {
  readonly chunks: readonly Chunk[]
  /** The number of entries. */
  readonly length: number = 0
  /** The total size of the entries, without their lengths. */
  readonly bytes: number = 0

  constructor(chunks: readonly Chunk[]) {
    this.chunks = chunks
    for (const { count, bytes } of chunks) {
      this.length += count
      this.bytes += bytes.length - count * lengthBytes
    }
  }

  /** Returns the first `count` entries. */
  prefix(count: number): PackedEntries {
    const chunks: Chunk[] = []
    let left = count
    for (const chunk of this.chunks) {
      if (left <= 0) break
      const { bytes } = chunk
      chunks.push(
        left >= chunk.count ? chunk : { count: left, bytes: bytes.subarray(0, skipEntries(bytes, 0, left)) },
      )
      left -= chunk.count
    }
    return new PackedEntries(chunks)
  }

  /** Calls `visit` for each entry, which is `bytes[from..to)`. */
  forEach(visit: (bytes: Uint8Array, from: number, to: number) => void): void {
    for (const { bytes } of this.chunks)
      for (let at = 0; at < bytes.length;) {
        const from = at + lengthBytes
        at = from + readLength(bytes, at)
        visit(bytes, from, at)
      }
  }
}

type WithPackedEntries<Op> = Omit<Op, 'entries'> & { readonly entries: PackedEntries }
export type PackedOp = DeferrableOp | WithPackedEntries<AppendOp> | WithPackedEntries<ReplaceSuffixOp>

/**
 * Memory for the entries of one write. It is reused, because allocating it anew each time would cost more in page
 * faults and garbage collection than filling it does. A backend must copy the entries before that write returns.
 */
export class EntryPacker {
  /** There can be several, because a codec or a failpoint's callback may start another write. */
  static readonly #idle: EntryPacker[] = []
  #block = new Uint8Array(0)
  /** The chunk that is being filled has `#count` entries, and lies at `[#start, #end)` of the block. */
  #start = 0
  #end = 0
  #count = 0
  /** The earlier chunks since the last {@link finish}, and their number of entries. */
  #chunks: Chunk[] = []
  #position = 0
  /** The size of all entries of the write. */
  #totalBytes = 0

  /** Call {@link release} when the write has returned or thrown. */
  static acquire(): EntryPacker {
    return EntryPacker.#idle.pop() ?? new EntryPacker()
  }

  /** The memory that holds the entry that was added last. */
  get block(): Uint8Array {
    return this.#block
  }

  /**
   * Adds an entry that consists of a header and a copy of `data`.
   * @returns The offset of the header in {@link block}. The caller must write all of its `headerBytes`.
   * @throws {InvalidArgumentError} If the entry or the write is too large, or `data` is detached or claims
   *   a false length.
   */
  add(data: Uint8Array, headerBytes = 0): number {
    const dataBytes = lengthOf.call(data)
    // Format the argument name only on the slow path.
    if (data.length !== dataBytes) checkBytes(this.#nextName, data)
    const length = headerBytes + dataBytes
    if (length > maxLogValueBytes) throw tooLargeError(this.#nextName, length)
    this.#totalBytes += length
    checkCommitBytes(this.#totalBytes)
    const bytes = lengthBytes + length
    if (this.#end - this.#start + bytes > maxChunkBytes) this.#endChunk()
    if (this.#end + bytes > this.#block.length) this.#grow(bytes)
    const block = this.#block
    const at = this.#end
    writeWord(block, length, at)
    try {
      block.set(data, at + lengthBytes + headerBytes)
    } catch {
      // A detached array has length 0, so only the copy tells it from an empty one.
      throw detachedError(this.#nextName)
    }
    this.#end = at + bytes
    this.#count += 1
    return at + lengthBytes
  }

  /** Returns the entries that were added since the last call. */
  finish(): PackedEntries {
    this.#endChunk()
    const entries = new PackedEntries(this.#chunks)
    this.#chunks = []
    this.#position = 0
    return entries
  }

  /**
   * Packs the entries of valid operations, unless they are packed already.
   * @throws {InvalidArgumentError} If they are too large for one commit. Nothing has been copied then.
   */
  packOps(ops: readonly (LogOp | PackedOp)[]): readonly PackedOp[] {
    checkCommitBytes(ops.reduce((sum, op) => sum + bytesOf(op), 0))
    if (ops.every(isPacked)) return ops
    return ops.map((op) => {
      if (isPacked(op)) return op
      for (let position = 0; position < op.entries.length; position++)
        this.add(op.entries[position] as Uint8Array)
      const entries = this.finish()
      return op.kind === 'append' ? { kind: op.kind, entries } : { kind: op.kind, from: op.from, entries }
    })
  }

  release(): void {
    if (this.#block.length > maxRetainedBytes) this.#block = new Uint8Array(0)
    // A write that was rejected may have left unfinished entries.
    if (this.#position > 0) this.#chunks = []
    this.#start = 0
    this.#end = 0
    this.#count = 0
    this.#position = 0
    this.#totalBytes = 0
    EntryPacker.#idle.push(this)
  }

  get #nextName(): string {
    return `entries[${this.#position + this.#count}]`
  }

  #endChunk(): void {
    if (this.#count === 0) return
    this.#chunks.push({ count: this.#count, bytes: this.#block.subarray(this.#start, this.#end) })
    this.#position += this.#count
    this.#start = this.#end
    this.#count = 0
  }

  /** Moves the unfinished chunk to a new block with room for `bytes` more. Finished chunks keep the old one alive. */
  #grow(bytes: number): void {
    const unfinished = this.#block.subarray(this.#start, this.#end)
    const blockBytes = Math.max(
      unfinished.length + bytes,
      Math.min(2 * (this.#end + bytes), maxRetainedBytes),
    )
    this.#block = new Uint8Array(blockBytes)
    this.#block.set(unfinished)
    this.#start = 0
    this.#end = unfinished.length
  }
}

function bytesOf(op: LogOp | PackedOp): number {
  if (op.kind === 'setMeta') return op.value.length
  if (op.kind !== 'append' && op.kind !== 'replaceSuffix') return 0
  const { entries } = op
  return entries instanceof PackedEntries
    ? entries.bytes
    : entries.reduce((sum, { length }) => sum + length, 0)
}

/** A journal would refuse such a commit too, but by then its copy could have exhausted the memory. */
export function checkCommitBytes(bytes: number): void {
  if (bytes <= maxCommitBytes) return
  const message = `Cannot write more than ${maxCommitBytes} bytes in one commit. Split the commit`
  throw new InvalidArgumentError('ops', message)
}

function isPacked(op: LogOp | PackedOp): op is PackedOp {
  return (op.kind !== 'append' && op.kind !== 'replaceSuffix') || op.entries instanceof PackedEntries
}

/** Returns the operation with entries that have memory of their own, so that the receiver may keep them. */
export function unpackOp(op: PackedOp): LogOp {
  if (op.kind !== 'append' && op.kind !== 'replaceSuffix') return op
  const entries: Uint8Array[] = []
  op.entries.forEach((bytes, from, to) => {
    entries.push(bytes.slice(from, to))
  })
  return { ...op, entries }
}

export function tooLargeError(argument: string, bytes: number): InvalidArgumentError {
  const message = `Cannot store ${argument} of ${bytes} bytes: expected at most ${maxLogValueBytes} bytes`
  return new InvalidArgumentError(argument, message)
}

/**
 * Writes a little-endian u32, and returns the offset after it. `Buffer`'s own method spends most of its time
 * on validation.
 */
export function writeWord(bytes: Uint8Array, value: number, at: number): number {
  bytes[at] = value
  bytes[at + 1] = value >>> 8
  bytes[at + 2] = value >>> 16
  bytes[at + 3] = value >>> 24
  return at + 4
}

/** Returns the length that precedes an entry. */
export function readLength(bytes: Uint8Array, at: number): number {
  const low = (bytes[at] as number) | ((bytes[at + 1] as number) << 8) | ((bytes[at + 2] as number) << 16)
  return low + (bytes[at + 3] as number) * 2 ** 24
}

/** Returns the offset of the length that lies `count` entries after the one at `offset`. */
export function skipEntries(bytes: Uint8Array, offset: number, count: number): number {
  let at = offset
  for (let skipped = 0; skipped < count; skipped++) at += lengthBytes + readLength(bytes, at)
  return at
}
