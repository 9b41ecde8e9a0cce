/**
 * A snapshot that is streamed to peers directly from the state machine, without being written to the snapshot
 * store. It needs a repeatable image: a result of the machine's `snapshot` that yields the same bytes on
 * every read. A first pass over the image computes its size and SHA-256, so that a transfer can be verified
 * and resumed like that of a stored snapshot.
 */
import { createHash } from 'node:crypto'
import { SnapshotError } from 'holdfast'
import { createSnapshotId } from 'holdfast/internal'
import type { SnapshotInfo, SnapshotMeta } from 'holdfast/raft'
import type { MachineSnapshot } from 'holdfast/state-machine'
import { MachineSnapshotError } from './errors.ts'
import { readImage, releaseImage } from './machine-output.ts'
import { type OutgoingSnapshot, offerSnapshot } from './snapshot-transfer.ts'

const maxChunkBytes = 1024 * 1024
/**
 * New transfers may start for `minOfferMs`, or for `offeredPasses` times the duration of the first pass over
 * the image if that is longer. Without this limit, a peer whose transfers keep failing would keep the image
 * pinned, so that the machine could not reclaim space and the sender's disk would fill up.
 */
const minOfferMs = 60_000
const offeredPasses = 10
/**
 * While an image is pinned, every write of the machine may need new disk space. An image is therefore
 * released after `maxIdleMs` if no transfer starts or resumes. If a transfer is in progress but the peer has
 * stopped reading, the longer `maxStalledMs` applies.
 */
const maxIdleMs = 3000
const maxStalledMs = 30_000

export interface PinnedSnapshotDeps {
  /** Returns monotonic time in milliseconds. */
  readonly now: () => number
  /** Receives an error of the machine during a transfer. */
  readonly onError: (error: unknown) => void
}

export class PinnedSnapshot {
  readonly #meta: SnapshotMeta
  readonly #id: string
  readonly #image: MachineSnapshot
  readonly #deps: PinnedSnapshotDeps
  /** The calls into the image that are in progress. */
  readonly #reads = new Set<Promise<unknown>>()
  #offer: { readonly outgoing: OutgoingSnapshot; readonly endsAt: number } | undefined
  #readAt: number
  #transfers = 0
  #releasing: Promise<void> | undefined

  constructor(meta: SnapshotMeta, image: MachineSnapshot, deps: PinnedSnapshotDeps) {
    this.#meta = meta
    this.#id = createSnapshotId({ index: meta.index, term: meta.term, timestamp: 0 })
    this.#image = image
    this.#deps = deps
    this.#readAt = deps.now()
  }

  /** The snapshot, from the end of {@link measure} for as long as transfers may start. */
  get outgoing(): OutgoingSnapshot | undefined {
    return this.#offer && this.#deps.now() < this.#offer.endsAt ? this.#offer.outgoing : undefined
  }

  get isReleased(): boolean {
    return this.#releasing !== undefined
  }

  /** Whether nobody has read from the image for so long that it should be released. */
  get isUnused(): boolean {
    const limitMs = this.#transfers > 0 || this.#offer === undefined ? maxStalledMs : maxIdleMs
    return this.#reads.size === 0 && this.#deps.now() - this.#readAt >= limitMs
  }

  /** Reads the entire image, so that corruption is found before any of it is sent. */
  async measure(): Promise<SnapshotInfo> {
    const startedAt = this.#deps.now()
    const hash = createHash('sha256')
    let bytes = 0
    for await (const chunk of this.#chunks()) {
      hash.update(chunk)
      bytes += chunk.length
    }
    const info = { ...this.#meta, id: this.#id, createdAt: Date.now(), bytes, sha256: hash.digest('hex') }
    const now = this.#deps.now()
    const endsAt = now + Math.max(minOfferMs, offeredPasses * (now - startedAt))
    this.#offer = { outgoing: offerSnapshot(info, () => this.#repeat(info)), endsAt }
    return info
  }

  /** Ends the transfers, and frees the image once no call into it is in progress. Idempotent. */
  release(): Promise<void> {
    this.#offer = undefined
    this.#releasing ??= Promise.allSettled(this.#reads).then(() =>
      releaseImage(this.#image, this.#meta.index),
    )
    return this.#releasing
  }

  async *#repeat(expected: SnapshotInfo): AsyncGenerator<Uint8Array> {
    const hash = createHash('sha256')
    let bytes = 0
    const differs = (): Error =>
      new MachineSnapshotError(this.#meta.index, new Error('a repeatable image has yielded different bytes'))
    this.#transfers += 1
    try {
      for await (const chunk of this.#chunks()) {
        hash.update(chunk)
        bytes += chunk.length
        if (bytes > expected.bytes) throw differs()
        // Copy the bytes, because the machine may reuse its buffer while the transport holds them.
        for (let from = 0; from < chunk.length; from += maxChunkBytes) {
          this.#assertPinned()
          yield new Uint8Array(chunk.subarray(from, from + maxChunkBytes))
        }
      }
      if (hash.digest('hex') !== expected.sha256) throw differs()
    } catch (error) {
      if (!this.isReleased) this.#deps.onError(error)
      throw error
    } finally {
      this.#transfers -= 1
      this.#readAt = this.#deps.now()
    }
  }

  async *#chunks(): AsyncGenerator<Uint8Array> {
    const chunks = readImage(this.#image, this.#meta.index)
    try {
      for (;;) {
        this.#assertPinned()
        const read = chunks.next()
        this.#reads.add(read)
        const { done, value } = await read.finally(() => this.#reads.delete(read))
        this.#readAt = this.#deps.now()
        this.#assertPinned()
        if (done) return
        yield value
      }
    } finally {
      await chunks.return(undefined)
    }
  }

  #assertPinned(): void {
    if (!this.isReleased) return
    throw new SnapshotError(
      { snapshot: this.#id, kind: 'closed' },
      `Cannot read snapshot ${this.#id}: its image was released. Start a new transfer`,
    )
  }
}
