/** Encodes a state as a canonical stream. See `format.ts` for the layout. */

import { compareBytes, crc32, GrowingBuffer, privateSlab, writeU32 } from '../../../base/codec/index.ts'
import { CorruptionError, TimeSlice } from '../../../base/index.ts'
import type { PinnedState } from '../backend.ts'
import { rowBytes, writeRow } from '../commands/row-codec.ts'
import { encodeCounts, RowCounter } from '../commands/row-counter.ts'
import { emptyCounts, encodeApplied, isVisible, type Row, type StoredCounts } from '../commands/values.ts'
import {
  type BlockKind,
  blockHeaderBytes,
  blockKinds,
  checksumBytes,
  imageMagic,
  imageVersion,
  maxRowsPayloadBytes,
} from './format.ts'

/** Rows read between time checks. Small, because each memory-mapped row may cause a page fault. */
const rowsPerRead = 32
/** Initial capacity of the block buffer. It grows on demand, so that small states use little memory. */
const initialBlockBytes = 16 * 1024
/**
 * Block buffer from the last completed stream. It is reused because allocating one per snapshot would trigger
 * a full V8 garbage collection each time.
 */
let spareBuffer: GrowingBuffer | undefined

/**
 * Yields the canonical stream in chunks of up to about 1 MiB, or one larger row. Each chunk is valid until
 * the next is requested.
 *
 * @param log The store's name in errors.
 * @param state Must not change during encoding.
 * @throws {CorruptionError} Before the footer, if a row is corrupt, out of order, outdated, lost or in excess.
 */
export async function* encodeState(
  log: string,
  state: PinnedState,
): AsyncGenerator<Uint8Array, void, undefined> {
  const applied = encodeApplied(state.applied)
  const magic = Buffer.from(imageMagic)
  yield privateSlab.concat([magic, Uint8Array.of(imageVersion), applied, u32(crc32(applied, 0))])
  yield* encodeBlocks(log, state)
}

/**
 * Yields the stream after its header. Lets the event loop run every few milliseconds, even within a block.
 */
export async function* encodeBlocks(
  log: string,
  state: PinnedState,
): AsyncGenerator<Uint8Array, void, undefined> {
  const buffer = spareBuffer ?? new GrowingBuffer(initialBlockBytes)
  spareBuffer = undefined
  const encoder = new BlockEncoder(buffer)
  const verifier = new RowVerifier(log)
  const slice = new TimeSlice()
  let from: Uint8Array | undefined
  do {
    let visited = 0
    let isFull = false
    from = state.forEachRow(from, (row) => {
      if (++visited % rowsPerRead === 0 && slice.isOver) return false
      isFull = isVisible(row, state.applied.time) && !encoder.add(row)
      // A row that does not fit is visited again.
      if (!isFull) verifier.add(row)
      return !isFull
    })
    if (from === undefined || isFull) yield* encoder.endRows()
    if (slice.isOver) await slice.next()
  } while (from !== undefined)
  verifier.checkTotals(state.counts)
  yield encoder.footer()
  spareBuffer = buffer
}

/** Checks what the checksum of a row cannot show: that the rows are in order, current and complete. */
class RowVerifier {
  readonly #log: string
  readonly #totals = new RowCounter(emptyCounts)
  #lastKey: Uint8Array | undefined

  constructor(log: string) {
    this.#log = log
  }

  add(row: Row): void {
    if (this.#lastKey !== undefined && compareBytes(this.#lastKey, row.key) >= 0)
      throw new CorruptionError({ log: this.#log }, 'the rows are out of order')
    this.#lastKey = row.key
    this.#totals.add(row)
  }

  checkTotals(expected: StoredCounts): void {
    const mismatch = this.#totals.findMismatch(expected)
    if (mismatch !== undefined) throw new CorruptionError({ log: this.#log }, mismatch)
  }
}

/** Assembles one block at a time, and accumulates the totals for the footer. */
class BlockEncoder {
  readonly #buffer: GrowingBuffer
  readonly #totals = new RowCounter(emptyCounts)
  #rows = 0
  #checksums = 0

  constructor(buffer: GrowingBuffer) {
    this.#buffer = buffer
    this.#startBlock()
  }

  /** Appends `row`, or returns false if it does not fit. An empty block accepts a row of any size. */
  add(row: Row): boolean {
    const size = rowBytes(row)
    if (this.#rows > 0 && this.#buffer.length + size > blockHeaderBytes + maxRowsPayloadBytes) return false
    const offset = this.#buffer.reserve(size)
    writeRow(this.#buffer.buffer, offset, row)
    this.#rows += 1
    this.#totals.add(row)
    return true
  }

  /** Yields the current block, unless it is empty, and starts the next. */
  *endRows(): Iterable<Uint8Array> {
    if (this.#rows > 0) yield this.#finishBlock('rows', this.#rows)
    this.#startBlock()
  }

  footer(): Uint8Array {
    this.#buffer.append(encodeCounts(this.#totals))
    this.#buffer.append(u32(this.#checksums))
    return this.#finishBlock('footer', 1)
  }

  #startBlock(): void {
    this.#buffer.clear()
    this.#buffer.reserve(blockHeaderBytes)
    this.#rows = 0
  }

  #finishBlock(kind: BlockKind, count: number): Uint8Array {
    const end = this.#buffer.reserve(checksumBytes)
    const block = this.#buffer.bytes
    block[0] = blockKinds.indexOf(kind) + 1
    writeU32(block, 1, count)
    writeU32(block, 5, end - blockHeaderBytes)
    writeU32(block, end, crc32(block.subarray(0, end), 0))
    this.#checksums = crc32(block.subarray(end), this.#checksums)
    return block
  }
}

function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4)
  writeU32(bytes, 0, value)
  return bytes
}
