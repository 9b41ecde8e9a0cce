import { recordBytes, recordHeaderBytes, type SegmentBytes, wrapSegment } from './record.ts'
import type { SegmentFile } from './segment-file.ts'

/** The tail, or an earlier segment that is not sealed yet. */
export interface OpenSegment {
  readonly sequence: number
  /** Absent until the file has been allocated. */
  file: SegmentFile | undefined
  readonly fileBytes: number
  /** In-memory copy of the file, valid in `[imageFrom, end)`. Empty while the journal is idle. */
  image: SegmentBytes
  imageFrom: number
  end: number
  durableEnd: number
  /** The size of the seal's body, which is in the image once the next segment has started. */
  indexBytes?: number
  isObsolete?: true
}

/** Allocates the image again after an idle period. The part before `imageFrom` is never touched. */
export function writableImage(segment: OpenSegment): SegmentBytes {
  const { image, fileBytes } = segment
  if (image.bytes.length === 0) segment.image = wrapSegment(Buffer.allocUnsafeSlow(fileBytes), image.seed)
  return segment.image
}

/** Makes `rows` the body of the future seal of a segment that gets no more records, unless they do not fit. */
export function placeIndex(segment: OpenSegment, rows: Uint8Array): void {
  if (segment.end + recordBytes(rows.length) > segment.fileBytes) return
  writableImage(segment).bytes.set(rows, segment.end + recordHeaderBytes)
  segment.indexBytes = rows.length
}

/** Frees the image of a segment that is durable. Its records are then read from the file. */
export function freeImage(segment: OpenSegment): void {
  freeBuffer(segment.image.bytes)
  segment.image = wrapSegment(Buffer.alloc(0), segment.image.seed)
  segment.imageFrom = segment.end
}

/**
 * Returns the memory of `buffer` to the system, and leaves every view of it empty. Dropping the references
 * would not do, because an idle process may never collect its garbage.
 *
 * @param buffer A buffer with memory of its own, as from `Buffer.allocUnsafeSlow`.
 */
export function freeBuffer(buffer: Buffer | undefined): void {
  if (buffer === undefined || buffer.length === 0) return
  const memory = buffer.buffer as ArrayBuffer
  memory.transfer(0)
}
