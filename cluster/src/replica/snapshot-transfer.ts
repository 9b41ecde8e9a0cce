/**
 * Snapshot transfer between nodes: the metadata first, then the data from the receiver's offset. The data is
 * written once, directly into the receiver's store, and is published only if its SHA-256 matches.
 */

import { SnapshotError } from 'holdfast'
import {
  checkBytes,
  createSnapshotWriter,
  decodeSnapshotMetadata,
  encodeSnapshotMetadata,
  type SnapshotWriter,
} from 'holdfast/internal'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { SnapshotInfo, SnapshotStore } from 'holdfast/raft'

/** The sending side of a transfer. */
export interface OutgoingSnapshot {
  readonly info: SnapshotInfo
  /** The encoded metadata, to be delivered before the data. */
  readonly offer: Uint8Array
  /**
   * Streams the data from byte `offset`. Fails with `SnapshotError` if the snapshot is corrupt or removed.
   */
  read(offset: number): AsyncIterable<Uint8Array>
}

/** @param open Streams the data from its start, and fails unless it matches `info`. */
export function offerSnapshot(info: SnapshotInfo, open: () => AsyncIterable<Uint8Array>): OutgoingSnapshot {
  return {
    info,
    // Each read returns memory of its own, because several transfers can share one `OutgoingSnapshot`.
    get offer() {
      const parts = [Uint8Array.of(info.id.length), Buffer.from(info.id), encodeSnapshotMetadata(info)]
      return new Uint8Array(Buffer.concat(parts))
    },
    async *read(offset) {
      // Read from the start even when resuming, so that the sender detects corruption of its own copy.
      let position = 0
      for await (const chunk of open()) {
        if (position + chunk.length > offset) yield chunk.subarray(Math.max(0, offset - position))
        position += chunk.length
      }
    },
  }
}

/** @throws {SnapshotError} If the offer is corrupt. */
export function decodeSnapshotOffer(offer: Uint8Array, name: string): SnapshotInfo {
  const idEnd = 1 + (offer[0] ?? 0)
  return decodeSnapshotMetadata(name, Buffer.from(offer.subarray(1, idEnd)).toString(), offer.subarray(idEnd))
    .info
}

/** Writes a chunk, and waits for it only if the writer's buffer is full. */
export function writeChunk(writer: SnapshotWriter, chunk: Uint8Array): Promise<void> {
  return new Promise((resolve) => {
    // After an error, `finish` rejects with the typed cause.
    if (writer.write(chunk, (error) => resolve(error ? failureOf(writer) : undefined))) resolve()
  })
}

function failureOf(writer: SnapshotWriter): Promise<void> {
  const failure = writer.finish().then(() => undefined)
  // The caller does not wait for buffered chunks, so this rejection may have no other handler.
  failure.catch(() => undefined)
  return failure
}

/** Receives one snapshot at a time. An interrupted transfer can resume from any sender with the same data. */
export class SnapshotReceiver {
  readonly #store: SnapshotStore
  #partial: { readonly info: SnapshotInfo; readonly writer: SnapshotWriter; offset: number } | undefined

  constructor(store: SnapshotStore) {
    this.#store = store
  }

  receive(info: SnapshotInfo): IncomingSnapshot {
    const isSame = ({ index, term, sha256 }: SnapshotInfo): boolean =>
      index === info.index && term === info.term && sha256 === info.sha256
    if (this.#partial && (!isSame(this.#partial.info) || this.#partial.writer.destroyed)) this.abort()
    const writer =
      this.#partial?.writer ??
      createSnapshotWriter(this.#store, info, { operation: 'install', sha256: info.sha256 })
    const partial = { info, writer, offset: this.#partial?.offset ?? 0 }
    this.#partial = partial
    const assertCurrent = (): void => {
      if (this.#partial !== partial)
        throw new SnapshotError(
          { snapshot: info.id, kind: 'closed' },
          `The transfer of snapshot ${info.id} has ended or was superseded. Start a new one`,
        )
    }
    return {
      offset: partial.offset,
      write: async (chunk) => {
        assertCurrent()
        checkBytes('chunk', chunk)
        partial.offset += chunk.length
        await writeChunk(writer, chunk)
      },
      finish: async () => {
        assertCurrent()
        this.#partial = undefined
        await writer.finish()
      },
    }
  }

  /** Discards the partial snapshot, unless its index exceeds `throughIndex`. */
  abort(throughIndex: number = Number.POSITIVE_INFINITY): void {
    if (this.#partial === undefined || this.#partial.info.index > throughIndex) return
    this.#partial.writer.destroy()
    this.#partial = undefined
  }
}
