/** Decodes and validates a canonical stream. See `format.ts` for the layout. */

import { compareBytes, crc32, privateSlab, readU32 } from '../../../base/codec/index.ts'
import { FormatVersionError, SnapshotError, TimeSlice } from '../../../base/index.ts'
import type { StateBuilder } from '../backend.ts'
import { maxKeyBytes } from '../commands/limits.ts'
import { decodeRow } from '../commands/row-codec.ts'
import { countsBytes, encodeCounts, RowCounter } from '../commands/row-counter.ts'
import { type AppliedState, appliedBytes, decodeApplied, emptyCounts, type Row } from '../commands/values.ts'
import {
  blockHeaderBytes,
  blockKinds,
  checksumBytes,
  imageMagic,
  imageVersion,
  maxPayloadBytes,
} from './format.ts'

/**
 * Decodes a stream, passing one block of borrowed rows at a time to `builder`. After an error, the caller must
 * discard all added rows. `log` is the store's name in errors.
 *
 * @throws {SnapshotError} `corrupt` or `incomplete`.
 * @throws {FormatVersionError} If the stream has another format version.
 */
export async function readState(
  log: string,
  chunks: AsyncIterable<Uint8Array>,
  builder: Pick<StateBuilder, 'add'>,
): Promise<AppliedState> {
  const reader = new ChunkReader(chunks)
  const magic = Buffer.from(await reader.read(imageMagic.length)).toString('latin1')
  if (magic !== imageMagic) throw corrupt('an invalid magic number')
  const [version = 0] = await reader.read(1)
  if (version !== imageVersion) throw new FormatVersionError(log, version, imageVersion, 'a snapshot')
  const header = await reader.read(appliedBytes + checksumBytes)
  if (readU32(header, appliedBytes) !== crc32(header.subarray(0, appliedBytes), 0))
    throw corrupt('a corrupt header')
  const applied = decodeApplied(header)
  const parser = new BlockParser()
  const slice = new TimeSlice()
  let block = await readBlock(reader)
  for (; block.kind === 'rows'; block = await readBlock(reader)) {
    await builder.add(parser.parseRows(block))
    if (slice.isOver) await slice.next()
  }
  parser.checkFooter(block)
  if (!(await reader.isAtEnd())) throw corrupt('trailing bytes after the footer')
  return applied
}

interface Block {
  readonly kind: (typeof blockKinds)[number]
  readonly count: number
  readonly payload: Uint8Array
  readonly checksum: Uint8Array
}

async function readBlock(reader: ChunkReader): Promise<Block> {
  const header = await reader.read(blockHeaderBytes)
  const [count, length, checksum] = [readU32(header, 1), readU32(header, 5), crc32(header, 0)]
  const kind = blockKinds[(header[0] ?? 0) - 1]
  if (kind === undefined || length > maxPayloadBytes) throw corrupt('a corrupt block')
  const body = await reader.read(length + checksumBytes)
  const payload = body.subarray(0, length)
  if (readU32(body, length) !== crc32(payload, checksum)) throw corrupt('a corrupt block')
  return { kind, count, payload, checksum: body.subarray(length) }
}

/** Parses blocks and checks the invariants that span them: key order and footer totals. */
class BlockParser {
  readonly #totals = new RowCounter(emptyCounts)
  #checksums = 0
  #lastKey: Uint8Array | undefined

  parseRows({ payload, count, checksum }: Block): Row[] {
    this.#checksums = crc32(checksum, this.#checksums)
    const rows: Row[] = []
    for (let offset = 0; offset < payload.length;) {
      const found = decodeRow(payload, offset)
      if (found === undefined) throw corrupt('a truncated row')
      this.#acceptRow(found.row)
      rows.push(found.row)
      offset = found.to
    }
    if (rows.length !== count) throw corrupt(`a block with ${rows.length} rows, expected ${count}`)
    // Copy the key, because the next block overwrites the buffer.
    this.#lastKey &&= new Uint8Array(this.#lastKey)
    return rows
  }

  checkFooter({ payload }: Block): void {
    const matches =
      compareBytes(payload.subarray(0, -checksumBytes), encodeCounts(this.#totals)) === 0 &&
      readU32(payload, countsBytes) === this.#checksums
    if (!matches) throw corrupt('a footer that does not match the preceding blocks')
  }

  #acceptRow(row: Row): void {
    const { key } = row
    if (key.length === 0 || key.length > maxKeyBytes) throw corrupt(`a key of ${key.length} bytes`)
    if (this.#lastKey && compareBytes(this.#lastKey, key) >= 0) throw corrupt('rows out of order')
    this.#lastKey = key
    this.#totals.add(row)
  }
}

/** Reads exact byte counts from a stream of arbitrarily sized chunks. */
class ChunkReader {
  readonly #chunks: AsyncIterator<Uint8Array>
  /** Unread section of the current chunk. */
  #rest: Uint8Array = new Uint8Array()
  /** Output buffer, reused across reads to reduce garbage collection. */
  #buffer: Uint8Array = new Uint8Array()

  constructor(chunks: AsyncIterable<Uint8Array>) {
    this.#chunks = chunks[Symbol.asyncIterator]()
  }

  /** Reads exactly `count` bytes. The result is valid until the next call. */
  async read(count: number): Promise<Uint8Array> {
    if (count > this.#buffer.length) this.#buffer = Buffer.allocUnsafeSlow(count)
    for (let filled = 0; filled < count;) {
      if (await this.isAtEnd()) throw invalidImageError('incomplete', 'it ends unexpectedly')
      const slice = this.#rest.subarray(0, count - filled)
      this.#buffer.set(slice, filled)
      this.#rest = this.#rest.subarray(slice.length)
      filled += slice.length
    }
    return this.#buffer.subarray(0, count)
  }

  async isAtEnd(): Promise<boolean> {
    while (this.#rest.length === 0) {
      const { value, done } = await this.#chunks.next()
      if (done === true) return true
      this.#rest = privateSlab.copyIfSmall(value)
    }
    return false
  }
}

export function invalidImageError(
  kind: SnapshotError['kind'],
  detail: string,
  options?: ErrorOptions,
): SnapshotError {
  const message = `Cannot restore the snapshot: ${detail}. The state is unchanged. Use another snapshot`
  return new SnapshotError({ snapshot: undefined, kind }, message, options)
}

function corrupt(detail: string): SnapshotError {
  return invalidImageError('corrupt', `it has ${detail}`)
}
