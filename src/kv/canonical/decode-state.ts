/** Decodes and validates a canonical stream. See `format.ts` for the layout. */
import { crc32, readU32, readU64 } from '../../codec/index.ts'
import { maxKeyBytes } from '../core/limits.ts'
import { decodeMembership } from '../core/membership-codec.ts'
import { decodeRow } from '../core/row-codec.ts'
import type { AppliedMembership, AppliedState, Row, StateFormat, StoredCounts } from '../core/values.ts'
import {
  blockHeaderBytes,
  blockKinds,
  checksumBytes,
  magic,
  maxPayloadBytes,
  positionBytes,
} from './format.ts'

/** A decoded section. The variants are listed in stream order. */
type StreamSection =
  | { readonly kind: 'header'; readonly applied: AppliedState; readonly format: StateFormat }
  /** Borrowed rows, valid until the next section is requested. */
  | { readonly kind: 'rows'; readonly rows: readonly Row[] }
  | { readonly kind: 'membership'; readonly membership: AppliedMembership }
  /** The final section, which confirms that the stream is complete. */
  | { readonly kind: 'footer'; readonly counts: StoredCounts }

/** An invalid stream. Callers wrap this error in one that identifies the snapshot. */
export class StreamDecodeError extends Error {
  override readonly name = 'StreamDecodeError'
  readonly kind: 'corrupt' | 'incomplete' | 'version'

  constructor(kind: 'corrupt' | 'incomplete' | 'version', detail: string) {
    super(detail)
    this.kind = kind
  }
}

/**
 * Decodes a canonical stream, buffering one block at a time. Do not activate the decoded state until the
 * footer has been yielded.
 *
 * @param chunks The stream, split at any offsets. Each chunk must stay valid until the next is requested.
 * @throws {StreamDecodeError} If the stream is corrupt, truncated or has an unsupported version.
 */
export async function* decodeState(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<StreamSection, void, undefined> {
  const reader = new ChunkReader(chunks)
  yield await readHeader(reader)
  const parser = new BlockParser()
  for (;;) {
    const section = parser.parse(await readBlock(reader))
    yield section
    if (section.kind === 'footer') break
  }
  if (!(await reader.isAtEnd())) throw corrupt('trailing bytes after the footer')
}

async function readHeader(reader: ChunkReader): Promise<StreamSection> {
  const fixed = await reader.read(magic.length + 2)
  const found = fixed.subarray(0, magic.length)
  if (Buffer.compare(found.subarray(0, -1), magic.subarray(0, -1)) !== 0)
    throw corrupt('an invalid magic number')
  if (found.at(-1) !== magic.at(-1))
    throw new StreamDecodeError('version', `unsupported format version ${found.at(-1)}`)
  const [isTtlEnabled, clusterBytes, checksum] = [fixed.at(-2) === 1, fixed.at(-1) ?? 0, crc32(fixed, 0)]
  const rest = await reader.read(clusterBytes + positionBytes)
  const end = rest.length - checksumBytes
  if (readU32(rest, end) !== crc32(rest.subarray(0, end), checksum)) throw corrupt('a corrupt header')
  const offset = end - positionBytes + checksumBytes
  const applied = {
    index: readU64(rest, offset),
    term: readU64(rest, offset + 8),
    clock: readU64(rest, offset + 16),
    rollingChecksum: readU32(rest, offset + 24),
  }
  const format = { clusterId: Buffer.from(rest.subarray(0, offset)).toString(), isTtlEnabled }
  return { kind: 'header', applied: Object.freeze(applied), format }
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

/** Parses blocks and checks the invariants that span them: key order, block order and footer totals. */
class BlockParser {
  #rows = 0
  #expiringKeys = 0
  #bytes = 0
  #checksums = 0
  #lastKey: Uint8Array | undefined
  #hasMembership = false

  parse(block: Block): StreamSection {
    const section = this.#parsePayload(block)
    this.#checksums = crc32(block.checksum, this.#checksums)
    return section
  }

  #parsePayload({ kind, count, payload }: Block): StreamSection {
    switch (kind) {
      case 'rows':
        return { kind, rows: this.#parseRows(payload, count) }
      case 'membership': {
        const membership = decodeMembership(payload)
        if (this.#hasMembership || membership === undefined)
          throw corrupt('a duplicate or truncated membership block')
        this.#hasMembership = true
        return { kind, membership }
      }
      case 'footer':
        return { kind, counts: this.#parseFooter(payload) }
      default:
        return kind satisfies never
    }
  }

  #parseRows(payload: Uint8Array, count: number): Row[] {
    const rows: Row[] = []
    for (let offset = 0; offset < payload.length; ) {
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

  #acceptRow({ key, value, expireAt }: Row): void {
    const last = this.#lastKey
    const isInOrder = last === undefined || Buffer.compare(last, key) < 0
    if (!isInOrder || this.#hasMembership || key.length === 0 || key.length > maxKeyBytes) {
      throw corrupt('rows out of order')
    }
    this.#lastKey = key
    this.#rows += 1
    this.#bytes += key.length + value.length
    if (expireAt !== undefined) this.#expiringKeys += 1
  }

  #parseFooter(payload: Uint8Array): StoredCounts {
    const counts = {
      keys: readU64(payload, 0),
      expiringKeys: readU64(payload, 8),
      bytes: readU64(payload, 16),
    }
    const matches =
      counts.keys === this.#rows &&
      counts.expiringKeys === this.#expiringKeys &&
      counts.bytes === this.#bytes &&
      readU32(payload, 24) === this.#checksums
    if (!matches) throw corrupt('a footer that does not match the preceding blocks')
    return counts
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
    for (let filled = 0; filled < count; ) {
      if (await this.isAtEnd()) throw new StreamDecodeError('incomplete', 'an unexpected end of stream')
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
      this.#rest = value
    }
    return false
  }
}

function corrupt(detail: string): StreamDecodeError {
  return new StreamDecodeError('corrupt', detail)
}
