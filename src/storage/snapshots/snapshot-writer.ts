/** Streaming snapshot writes with atomic publication. */

import { once } from 'node:events'
import { Writable } from 'node:stream'
import { finished } from 'node:stream/promises'
import { privateSlab } from '../../base/codec/index.ts'
import { HoldfastError, InvalidArgumentError, isDetached, type SourceReader } from '../../base/index.ts'
import type { SnapshotContext } from './snapshot-context.ts'
import { checksumMismatch, snapshotAborted } from './snapshot-errors.ts'
import type { SnapshotInfo } from './snapshot-info.ts'
import type { StagedDirectory } from './staged-directory.ts'

/** Buffered bytes at which the stream applies backpressure. */
const maxBufferedBytes = 1024 * 1024

/** The callback of a stream operation. */
type WriteCallback = (error: Error | null | undefined) => void

interface SnapshotWriterDeps {
  readonly context: SnapshotContext
  readonly id: string
  readonly operation: 'create' | 'install'
  readonly sha256: string | undefined
  readonly stage: () => StagedDirectory
  /** Makes the path of the store's directory durable. */
  readonly flushParents: () => Promise<void> | undefined
  /** Throws if the log could not use this snapshot, whose data starts with `head`. */
  readonly checkData: (info: SnapshotInfo, head: Uint8Array) => void
  /** Throws if the store or its log has been closed. */
  readonly assertOpen: () => void
  /** IDs that the store must hide because their publication is not known to be durable. */
  readonly hiddenIds: Set<string>
}

/**
 * A writable stream for snapshot data. Write all the data, and then call {@link finish} to publish the
 * snapshot. A crash never leaves a partial snapshot visible. It is not public, because it cannot know whether
 * its data is complete.
 *
 * `write` copies each chunk, so the caller may reuse its buffers at once. If a disk write fails, the stream
 * fails with a `WriteFailedError` and the snapshot is discarded; the store remains usable. An `error`
 * listener is optional, because `finish` rejects with the same error.
 */
export class SnapshotWriter extends Writable {
  readonly #deps: SnapshotWriterDeps
  readonly #staged: StagedDirectory
  readonly #startedAt = performance.now()
  /** Resolves after cleanup, with the cleanup error if there was one. */
  readonly #ended = Promise.withResolvers<Error | undefined>()
  readonly #releaseHolds = new AbortController()
  #cause: Error | null = null
  #isRenamed = false
  #finishing: Promise<SnapshotInfo> | undefined

  /** @internal */
  constructor(deps: SnapshotWriterDeps) {
    // Disable autoDestroy, because `finish` needs the staged files after the stream ends. On an error,
    // `#fail` destroys the stream.
    super({ autoDestroy: false, highWaterMark: maxBufferedBytes })
    this.#deps = deps
    deps.context.hitNeverInDoubt('snapshot.create', this.#action)
    this.#staged = deps.stage()
    // After a write that follows `end()`, Node emits an error, but does not destroy the stream. The snapshot
    // would then be published without that chunk.
    this.on('error', (error) => this.destroy(error))
  }

  /** ID under which the snapshot will be published. */
  get id(): string {
    return this.#deps.id
  }

  /** @internal */
  override write(chunk: unknown, encoding?: BufferEncoding | WriteCallback, done?: WriteCallback): boolean {
    return super.write(copyChunk(chunk), encoding as BufferEncoding, done)
  }

  /**
   * Writes all of `source`, and publishes the snapshot. Releasing the source aborts the snapshot, until it is
   * published.
   * @internal
   */
  async consume(source: SourceReader): Promise<SnapshotInfo> {
    const { signal } = source
    signal.addEventListener('abort', () => this.#isRenamed || this.destroy(signal.reason))
    // A failed write must not wait for a stalled source.
    this.once('close', () => source.release())
    try {
      for await (const chunk of source) {
        const { length } = chunk
        if (length === 0 && isDetached(chunk)) throw lostChunkError()
        // Copying and hashing a large chunk at once would block the event loop.
        for (let at = 0; at < length; at += maxBufferedBytes) {
          if (chunk.length !== length) throw lostChunkError()
          if (!this.write(chunk.subarray(at, at + maxBufferedBytes)))
            await once(this, 'drain', { signal: this.#releaseHolds.signal })
        }
      }
      if (this.#deps.sha256 === undefined) source.assertNotUsedUp()
    } catch (error) {
      const failure = this.destroyed ? this.#asFailure(error) : error
      // A source that fails is no failure of this store.
      if (!this.destroyed && source.failure === undefined) this.#deps.context.reportFailure(failure)
      this.destroy()
      await this.#ended.promise
      throw failure
    }
    return await this.finish()
  }

  /**
   * Ends the stream if necessary and publishes the snapshot, which is durable and listed when the promise
   * resolves. Idempotent.
   *
   * On failure the snapshot is not listed. If only the final directory flush failed, the rename is rolled
   * back. The snapshot may then reappear after a power failure or a concurrent close, but it will be complete.
   *
   * @throws {WriteFailedError} If a write or flush fails. Free space or replace the disk, then create a new
   *   snapshot.
   * @throws {SnapshotError} With kind `corrupt` if the data does not have the expected SHA-256. With kind
   *   `closed` if the snapshot was aborted, the store was closed, or data was written between its end and its
   *   publication.
   */
  finish(): Promise<SnapshotInfo> {
    this.#finishing ??= this.#finish()
    return this.#finishing
  }

  /**
   * Discards the snapshot and deletes its files. Has no effect once `finish` has published it; use
   * `SnapshotStore.remove` instead.
   *
   * @throws {WriteFailedError} If the staging directory cannot be removed. The next open retries.
   */
  async abort(): Promise<void> {
    this.destroy()
    const problem = await this.#ended.promise
    if (problem !== undefined) throw problem
  }

  /** Aborts the snapshot unless it is finished. */
  override [Symbol.asyncDispose](): Promise<void> {
    return this.abort()
  }

  /** @hidden */
  override _write(chunk: Uint8Array, _encoding: string, done: (error?: Error) => void): void {
    void this.#append([chunk], done)
  }

  /** @hidden */
  override _writev(chunks: readonly { readonly chunk: Uint8Array }[], done: (error?: Error) => void): void {
    void this.#append(
      chunks.map(({ chunk }) => chunk),
      done,
    )
  }

  /** @hidden */
  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#cause = error
    this.#releaseHolds.abort()
    const problem = this.#discard()
    // Only `abort` throws a failure of the cleanup. In every other case, it would go unnoticed without a
    // report.
    if (problem !== undefined) this.#deps.context.reportFailure(problem, 'clean_up')
    void this.#staged.close().then(() => {
      this.#ended.resolve(problem)
      done(error ?? problem)
    })
  }

  async #append(chunks: readonly Uint8Array[], done: (error?: Error) => void): Promise<void> {
    try {
      const hold = this.#holdAt('snapshot.write')
      if (hold !== undefined) await hold
      await this.#staged.append(chunks)
      done()
    } catch (error) {
      done(this.#fail(error))
    }
  }

  /** Reports the failure, destroys the stream, and returns the error for the caller. */
  #fail(error: unknown): Error {
    const failure = this.#asFailure(error)
    if (!this.destroyed) this.#deps.context.reportFailure(failure)
    this.destroy(failure)
    return failure
  }

  async #finish(): Promise<SnapshotInfo> {
    try {
      if (this.destroyed) throw snapshotAborted(this.id)
      if (!this.writableEnded) this.end()
      await finished(this, { readable: false })
      const info = await this.#publish()
      this.destroy()
      return info
    } catch (error) {
      const failure = this.#fail(error)
      await this.#ended.promise
      throw failure
    }
  }

  async #publish(): Promise<SnapshotInfo> {
    const { context, hiddenIds, sha256 } = this.#deps
    const syncHold = this.#holdAt('snapshot.finish.before_sync')
    if (syncHold !== undefined) await syncHold
    const info = await this.#staged.makeDurable(context.logId)
    await this.#deps.flushParents()
    if (sha256 !== undefined && info.sha256 !== sha256) {
      // Destroying the stream first keeps this from being reported: nothing that is stored here is corrupt.
      const error = checksumMismatch(info, sha256)
      this.destroy(error)
      throw error
    }
    this.#deps.checkData(info, this.#staged.head)
    const publishHold = this.#holdAt('snapshot.finish.before_publish')
    if (publishHold !== undefined) await publishHold
    // Do not await between this check and the rename: once the store closes, the directory may have a new
    // owner.
    if (this.destroyed) throw snapshotAborted(this.id)
    this.#deps.assertOpen()
    hiddenIds.add(this.id)
    this.#staged.publish()
    this.#isRenamed = true
    try {
      const flushHold = this.#holdAt('snapshot.finish.after_publish')
      if (flushHold !== undefined) await flushHold
      await this.#staged.flushParent()
      this.#deps.assertOpen()
    } catch (error) {
      this.#unpublish()
      throw error
    }
    hiddenIds.delete(this.id)
    context.reportWritten(this.#startedAt, info.bytes)
    return info
  }

  #unpublish(): void {
    if (this.destroyed) return
    try {
      this.#staged.unpublish()
    } catch {
      // Preserve the original error. The snapshot stays hidden, and the next open either lists it intact or
      // deletes it.
    }
  }

  /** Chooses the error to report, preferring the one that destroyed the stream. */
  #asFailure(error: unknown): Error {
    const cause = this.#cause
    if (cause instanceof HoldfastError) return cause
    if (this.destroyed) return snapshotAborted(this.id, cause)
    return this.#deps.context.asWriteFailure(this.#action, error) as Error
  }

  #discard(): Error | undefined {
    try {
      this.#staged.discard()
      return undefined
    } catch (error) {
      return this.#deps.context.asWriteFailure('discard a snapshot', error) as Error
    }
  }

  /** Hits a failpoint. If that holds the snapshot, returns a promise, which rejects if it is aborted meanwhile. */
  #holdAt(site: string): Promise<void> | undefined {
    return this.#deps.context.holdAt(site, this.#releaseHolds.signal)?.then(() => {
      if (this.destroyed) throw snapshotAborted(this.id)
    })
  }

  get #action(): string {
    return `${this.#deps.operation} a snapshot`
  }
}

/** Copies bytes before the stream buffers them. Leaves strings, callbacks and invalid values to the stream. */
function copyChunk(chunk: unknown): unknown {
  if (!ArrayBuffer.isView(chunk)) return chunk
  return privateSlab.copy(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.byteLength))
}

/** Skipping such a chunk would publish a snapshot that lacks its bytes. */
function lostChunkError(): InvalidArgumentError {
  return new InvalidArgumentError(
    'data',
    'Invalid data: the buffer of a chunk is detached or resized. Yield chunks that have their own memory',
  )
}
