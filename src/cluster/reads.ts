/**
 * Linearizable reads using ReadIndex. Each read waits until this member has applied every entry that was
 * committed when the read started.
 *
 * @see Ongaro 2014, section 6.4
 */

import type { ReadState } from '../engines/index.ts'
import { NoQuorumError } from '../replica/index.ts'

interface Read {
  readonly read: () => unknown
  readonly resolve: (value: unknown) => void
  readonly reject: (error: unknown) => void
  readonly deadline: number
}

interface ReadBatch {
  reads: Read[]
  sentAt: number
}

export interface ReadsOptions {
  readonly requestReadIndex: (context: number) => void
  /** Calls `run` once `index` has been applied. */
  readonly whenApplied: (index: number, run: () => void) => Promise<void>
  /**
   * Initial value of the request counter. Must be random, so that a response meant for another member, or for
   * this member before a restart, cannot match a current request.
   */
  readonly firstContext: number
  readonly timeoutMs: number
  readonly now: () => number
}

const retryMs = 500

export class Reads {
  readonly #options: ReadsOptions
  /** Reads waiting for the next ReadIndex request. */
  #waiting: ReadBatch = { reads: [], sentAt: 0 }
  /** Unanswered requests by ascending context. */
  readonly #inFlight = new Map<number, ReadBatch>()
  /** Reads waiting for their read index to be applied. */
  readonly #confirmed = new Set<ReadBatch>()
  #context: number

  constructor(options: ReadsOptions) {
    this.#options = options
    this.#context = options.firstContext
  }

  add<T>(read: () => T): Promise<T> {
    const deadline = this.#options.now() + this.#options.timeoutMs
    return new Promise<unknown>((resolve, reject) => {
      this.#waiting.reads.push({ read, resolve, reject, deadline })
    }) as Promise<T>
  }

  /** Sends one ReadIndex request for all unconfirmed reads, unless a recent request is still in flight. */
  requestReadIndex(): void {
    if (this.#waiting.reads.length === 0 && this.#inFlight.size === 0) return
    const now = this.#options.now()
    const latest = this.#inFlight.get(this.#context)
    if (latest !== undefined && now < latest.sentAt + retryMs) return
    this.#context += 1
    this.#inFlight.set(this.#context, { reads: this.#waiting.reads, sentAt: now })
    this.#waiting = { reads: [], sentAt: 0 }
    this.#options.requestReadIndex(this.#context)
  }

  /** Confirms every read that started before the request was sent, however late the response is. */
  confirm({ index, context }: ReadState): void {
    if (!this.#inFlight.has(context)) return
    for (const [sent, batch] of this.#inFlight) {
      if (sent > context) break
      this.#inFlight.delete(sent)
      this.#confirmed.add(batch)
      void this.#options
        .whenApplied(index, () => runReads(batch))
        .catch((error) => rejectReads(batch.reads, error))
        .finally(() => this.#confirmed.delete(batch))
    }
  }

  tick(): void {
    const now = this.#options.now()
    for (const batch of this.#batches()) {
      const expired = batch.reads.filter(({ deadline }) => deadline <= now)
      if (expired.length > 0) rejectReads(batch.reads.splice(0, expired.length), new NoQuorumError())
    }
    for (const [context, { reads }] of this.#inFlight) {
      if (reads.length > 0) break
      this.#inFlight.delete(context)
    }
  }

  rejectAll(error: unknown): void {
    for (const { reads } of this.#batches()) rejectReads(reads.splice(0), error)
  }

  #batches(): ReadBatch[] {
    return [this.#waiting, ...this.#inFlight.values(), ...this.#confirmed]
  }
}

function runReads({ reads }: ReadBatch): void {
  for (const { read, resolve, reject } of reads.splice(0)) {
    try {
      resolve(read())
    } catch (error) {
      reject(error)
    }
  }
}

function rejectReads(reads: readonly Read[], error: unknown): void {
  for (const { reject } of reads) reject(error)
}
