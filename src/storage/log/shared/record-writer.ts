/** Adds labeled records to the journal, for the commits of the logs and for rewrites. */
import { type Journal, recordBytes, type SpaceRequest } from '../../journal/index.ts'
import { type RecordPart, writePart } from '../commits/entry-records.ts'
import { appendIndexRow, indexRowBytes } from './index-rows.ts'
import { type Label, labelBytes, writeLabel } from './records.ts'
import type { Segments } from './segments.ts'

/** Returns the size of the record that holds `part`. */
export function bytesOf({ bodyBytes }: RecordPart): number {
  return recordBytes(labelBytes + bodyBytes)
}

/** The space for the records of a commit, and for their rows in the index of the tail. */
export type Space = Required<Pick<SpaceRequest, 'bytes' | 'indexBytes'>>

export function spaceFor(parts: readonly RecordPart[]): Space {
  let [bytes, indexBytes] = [0, 0]
  for (const part of parts) {
    bytes += bytesOf(part)
    if (part.count > 0) indexBytes += indexRowBytes
  }
  return { bytes, indexBytes }
}

export class RecordWriter {
  readonly #journal: Journal
  readonly #segments: Segments

  constructor(journal: Journal, segments: Segments) {
    this.#journal = journal
    this.#segments = segments
  }

  /**
   * Makes a commit fit into the tail. A new segment's summary can become durable without that commit, so the commit
   * must not have changed any state, or freed any segment, before this call.
   */
  reserveSpace(request: SpaceRequest): void {
    this.#journal.reserveSpace(request)
    this.#segments.moveTo(this.#journal.sequence, this.#journal.tailBytes)
  }

  /** Returns the record's offset in the tail. */
  add(label: Label, part: RecordPart, change: Uint8Array | undefined, endsCommit: boolean): number {
    const offset = this.#journal.add(
      labelBytes + part.bodyBytes,
      endsCommit ? 'last' : 'part',
      (image, at) => {
        writeLabel(image, at, label)
        writePart(image, at + labelBytes, part, change)
      },
    )
    const { logId, generation } = label
    const { from, count } = part
    if (count > 0)
      appendIndexRow(this.#segments.tailIndex, {
        logId,
        generation,
        from,
        to: from + count,
        offset,
        bytes: bytesOf(part),
      })
    return offset
  }
}
