/** Encodes a state as a canonical stream. See `format.ts` for the layout. */

import { TimeSlice } from '../../base/index.ts'
import { crc32, GrowingBuffer, writeU32, writeU64 } from '../../codec/index.ts'
import type { StateReader } from '../backend.ts'
import { encodeMembership } from '../core/membership-codec.ts'
import { rowBytes, writeRow } from '../core/row-codec.ts'
import {
  isVisible,
  type Row,
  type StateFormat,
  type StateMetadata,
  type StoredCounts,
} from '../core/values.ts'
import {
  type BlockKind,
  blockHeaderBytes,
  blockKinds,
  checksumBytes,
  footerBytes,
  magic,
  maxRowsPayloadBytes,
  positionBytes,
} from './format.ts'

/** Rows read between `shouldYield` checks. Small, because each memory-mapped row may cause a page fault. */
const rowsPerRead = 32
/** Initial capacity of the block buffer. It grows on demand, so that small states use little memory. */
const initialBlockBytes = 16 * 1024
const emptyChunk: Uint8Array = new Uint8Array()
/**
 * Block buffer from the last completed stream. It is reused because allocating one per snapshot would trigger
 * a full V8 garbage collection each time.
 */
let spareBlock: RowBlock | undefined

/**
 * Encodes like {@link encodeState}, but yields to the event loop every few milliseconds, even within a block.
 * Chunks are never empty, and each is valid until the next is requested.
 */
export async function* encodeStateAsync(
  state: StateReader,
  format: StateFormat,
  onFooter?: (counts: StoredCounts) => void,
): AsyncGenerator<Uint8Array, void, undefined> {
  const slice = new TimeSlice()
  for (const chunk of encodeState(state, format, { onFooter, shouldYield: () => slice.isOver })) {
    if (chunk.length > 0) yield chunk
    if (slice.isOver) await slice.next()
  }
}

interface EncodingOptions {
  /** Callback that receives the stream's totals just before the footer is yielded. */
  readonly onFooter?: ((counts: StoredCounts) => void) | undefined
  /** Predicate polled every few rows. If true, the encoder yields an empty chunk. Default: always true. */
  readonly shouldYield?: () => boolean
}

/**
 * Yields the canonical stream in chunks of up to about 1 MiB, or one larger row. Empty chunks give the
 * consumer a chance to pause. Buffers are reused, so each chunk is valid until the next is requested.
 *
 * @param state Must not change during encoding. Normally a pinned state.
 */
export function* encodeState(
  state: StateReader,
  format: StateFormat,
  { onFooter, shouldYield = () => true }: EncodingOptions = {},
): Generator<Uint8Array, void, undefined> {
  const encoder = new BlockEncoder()
  yield encodeStreamHeader(state.metadata, format)
  yield* encodeRows(state, encoder, shouldYield)
  const { membership } = state.metadata
  if (membership !== undefined) yield encoder.block('membership', 1, encodeMembership(membership))
  onFooter?.(encoder.counts)
  yield encoder.footer()
}

function* encodeRows(
  state: StateReader,
  encoder: BlockEncoder,
  shouldYield: () => boolean,
): Generator<Uint8Array, void, undefined> {
  const { clock } = state.metadata.applied
  const block = spareBlock ?? new RowBlock()
  spareBlock = undefined
  let from: Uint8Array | undefined
  do {
    let rows = 0
    let isFull = false
    from = forEachRow(state, from, (row) => {
      if (rows > 0 && rows % rowsPerRead === 0 && shouldYield()) return false
      rows += 1
      if (!isVisible(row, clock)) return true
      isFull = !block.add(row)
      return !isFull
    })
    if (from === undefined || isFull) {
      if (block.rows > 0) yield encoder.rows(block)
      block.clear()
    }
    yield emptyChunk
  } while (from !== undefined)
  spareBlock = block
}

/** Calls `StateReader.forEachRow`, or emulates it with paged reads if the reader does not implement it. */
function forEachRow(
  state: StateReader,
  from: Uint8Array | undefined,
  visit: (row: Row) => boolean,
): Uint8Array | undefined {
  if (state.forEachRow !== undefined) return state.forEachRow(from, visit)
  for (let next = from; ; ) {
    const rows = state.rows({ from: next }, { rows: rowsPerRead, bytes: maxRowsPayloadBytes })
    for (const row of rows) if (!visit(row)) return row.key
    const last = rows.at(-1)
    if (last === undefined) return undefined
    next = keyAfter(last.key)
  }
}

function encodeStreamHeader(
  { applied }: StateMetadata,
  { clusterId, isTtlEnabled }: StateFormat,
): Uint8Array {
  const cluster = Buffer.from(clusterId)
  const position = new Uint8Array(positionBytes - checksumBytes)
  writeU64(position, 0, applied.index)
  writeU64(position, 8, applied.term)
  writeU64(position, 16, applied.clock)
  writeU32(position, 24, applied.rollingChecksum)
  const header = Buffer.concat([
    magic,
    Uint8Array.of(isTtlEnabled ? 1 : 0, cluster.length),
    cluster,
    position,
  ])
  return Buffer.concat([header, u32(crc32(header, 0))])
}

/** Returns the smallest key that sorts after `key`. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const after = new Uint8Array(key.length + 1)
  after.set(key)
  return after
}

/** Accumulates encoded rows for one block, reserving space for its header and checksum. */
class RowBlock {
  readonly #buffer = new GrowingBuffer(initialBlockBytes)
  rows = 0
  expiringKeys = 0
  /** Total size of keys and values. */
  bytes = 0

  constructor() {
    this.clear()
  }

  /** Appends `row`, or returns false if it does not fit. An empty block accepts a row of any size. */
  add(row: Row): boolean {
    const size = rowBytes(row)
    if (this.rows > 0 && this.#buffer.length + size > blockHeaderBytes + maxRowsPayloadBytes) return false
    const offset = this.#buffer.reserve(size)
    writeRow(this.#buffer.buffer, offset, row)
    this.rows += 1
    this.bytes += row.key.length + row.value.length
    if (row.expireAt !== undefined) this.expiringKeys += 1
    return true
  }

  /** Returns the block with its header and checksum still unwritten. Call {@link clear} before reuse. */
  end(): Uint8Array {
    this.#buffer.reserve(checksumBytes)
    return this.#buffer.bytes
  }

  clear(): void {
    this.#buffer.clear()
    this.#buffer.reserve(blockHeaderBytes)
    this.rows = 0
    this.expiringKeys = 0
    this.bytes = 0
  }
}

/** Frames blocks and accumulates the counters for the footer. */
class BlockEncoder {
  #rows = 0
  #expiringKeys = 0
  #bytes = 0
  #checksums = 0

  rows(block: RowBlock): Uint8Array {
    this.#rows += block.rows
    this.#expiringKeys += block.expiringKeys
    this.#bytes += block.bytes
    return this.#seal('rows', block.rows, block.end())
  }

  block(kind: BlockKind, count: number, payload: Uint8Array): Uint8Array {
    const block = new Uint8Array(blockHeaderBytes + payload.length + checksumBytes)
    block.set(payload, blockHeaderBytes)
    return this.#seal(kind, count, block)
  }

  /** Writes the header and checksum around the payload already in `block`. */
  #seal(kind: BlockKind, count: number, block: Uint8Array): Uint8Array {
    const end = block.length - checksumBytes
    block[0] = blockKinds.indexOf(kind) + 1
    writeU32(block, 1, count)
    writeU32(block, 5, end - blockHeaderBytes)
    writeU32(block, end, crc32(block.subarray(0, end), 0))
    this.#checksums = crc32(block.subarray(end), this.#checksums)
    return block
  }

  get counts(): StoredCounts {
    return { keys: this.#rows, expiringKeys: this.#expiringKeys, bytes: this.#bytes }
  }

  footer(): Uint8Array {
    const payload = new Uint8Array(footerBytes)
    writeU64(payload, 0, this.#rows)
    writeU64(payload, 8, this.#expiringKeys)
    writeU64(payload, 16, this.#bytes)
    writeU32(payload, 24, this.#checksums)
    return this.block('footer', 1, payload)
  }
}

function u32(value: number): Uint8Array {
  const bytes = new Uint8Array(4)
  writeU32(bytes, 0, value)
  return bytes
}
