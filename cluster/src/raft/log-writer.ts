/**
 * Persists the engine's entries, hard state and snapshot positions in order.
 *
 * While the disk is fast, small writes are synchronous, because a round trip to another thread takes longer
 * than the write itself. After a slow write, writes are asynchronous until one is fast again, so that a slow
 * disk does not block the event loop. A write that a failpoint may pause or delay is also asynchronous.
 */
import type { FailpointRegistry } from 'holdfast/failpoints'
import { journalLogSites } from 'holdfast/internal'
import type { RaftSave, RaftStorage } from 'holdfast/raft'

const maxSyncWriteBytes = 256 * 1024
const slowWriteMs = 2

type Changes = RaftSave<Uint8Array>
type Done = () => void | Promise<void>

export interface LogWriterOptions {
  readonly storage: RaftStorage
  /** The registry of `storage`. */
  readonly failpoints: FailpointRegistry
  /** Whether small writes may be synchronous. Default: `true`. */
  readonly blockingWrites?: boolean | undefined
  /** Returns the time in milliseconds. */
  readonly now: () => number
  readonly onFailed: (error: unknown) => void
}

export class LogWriter {
  readonly #options: LogWriterOptions
  /** Latest hard state from the engine. Its commit index may not be durable yet. */
  #hardState: Changes['hardState']
  #startedWrites = 0
  #completedWrites = 0
  /** Number of saves that wait for an asynchronous write. */
  #inFlight = 0
  #lastWrite: Promise<void> = Promise.resolve()
  #isFast = true
  #hasFailed = false

  constructor(options: LogWriterOptions) {
    this.#options = options
  }

  /** Resolves when the writes started so far have finished. */
  get idle(): Promise<void> {
    return this.#lastWrite
  }

  get pendingSaves(): number {
    return this.#inFlight
  }

  /** Whether an asynchronous write is waiting for the disk. */
  get isWriting(): boolean {
    return this.#startedWrites > this.#completedWrites
  }

  get completedWrites(): number {
    return this.#completedWrites
  }

  /** Calls `done` once `changes` and all earlier changes are durable. Never calls it synchronously. */
  save(changes: Changes, done: Done): void {
    // Defer the write so that messages that do not depend on it are sent first.
    process.nextTick(() => this.#save(changes, done))
  }

  #save(changes: Changes, done: Done): void {
    if (this.#hasFailed) return
    const { storage, failpoints, now, blockingWrites = true } = this.#options
    try {
      const needed = this.#changesToWrite(changes)
      const canWriteSync =
        needed === undefined ||
        (blockingWrites && isSmall(needed) && this.#isFast && !mayHoldWrite(failpoints))
      if (this.#inFlight === 0 && canWriteSync) {
        if (needed !== undefined) {
          const startedAt = now()
          storage.saveSync(needed)
          this.#recordLatency(now() - startedAt)
        }
        void done()
        return
      }
      const writing = this.#write(needed)
      writing.catch((error) => this.#fail(error))
      this.#inFlight += 1
      this.#lastWrite = this.#finish(this.#lastWrite, writing, done)
    } catch (error) {
      this.#fail(error)
    }
  }

  async #write(needed: Changes | undefined): Promise<void> {
    if (needed === undefined) return
    const { storage, now } = this.#options
    const startedAt = now()
    this.#startedWrites += 1
    await storage.save(needed)
    this.#completedWrites += 1
    this.#recordLatency(now() - startedAt)
  }

  async #finish(previous: Promise<void>, writing: Promise<void>, done: Done): Promise<void> {
    await previous
    try {
      await writing
      await done()
    } catch (error) {
      this.#fail(error)
    }
    this.#inFlight -= 1
  }

  #recordLatency(ms: number): void {
    this.#isFast = ms < slowWriteMs
  }

  /** Reports the error and drops all further writes. */
  #fail(error: unknown): void {
    this.#hasFailed = true
    this.#options.onFailed(error)
  }

  /**
   * Returns the changes to write, or `undefined` if at most the commit index changed. Raft recovers the
   * commit index after a crash, so it can wait for the next write instead of costing a flush.
   *
   * The next write must include the commit index, however. A member that stores a second membership change
   * must know, even after a crash, that the first one is committed. Otherwise it could campaign with an
   * outdated set of voters, whose quorums need not overlap with those of the current set.
   */
  #changesToWrite({ hardState, snapshot, entries }: Changes): Changes | undefined {
    const stored = this.#options.storage.hardState
    const isVoteSame =
      hardState === undefined ||
      (hardState.currentTerm === stored?.currentTerm && hardState.votedFor === stored.votedFor)
    this.#hardState = hardState ?? this.#hardState
    if (isVoteSame && snapshot === undefined && entries?.length === 0) return undefined
    return { hardState: this.#hardState, snapshot, entries }
  }
}

function isSmall({ snapshot, entries = [] }: Changes): boolean {
  const bytes = entries.reduce((sum, { data }) => sum + (data?.length ?? 0), 0)
  return snapshot === undefined && bytes <= maxSyncWriteBytes
}

function mayHoldWrite(failpoints: FailpointRegistry): boolean {
  return (
    failpoints.armedCount > 0 &&
    [journalLogSites.write, journalLogSites.flush].some(
      (site) => failpoints.mayPerform(site, 'pause') || failpoints.mayPerform(site, 'delay'),
    )
  )
}
