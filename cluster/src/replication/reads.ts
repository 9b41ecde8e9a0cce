/**
 * Linearizable reads using ReadIndex. Each read waits until this member has applied every entry that was
 * committed when the read started. The driver finds that index.
 *
 * @see Ongaro 2014, section 6.4
 */

import { OverloadedError } from 'holdfast'
import type { MemberContext } from '../context/member-context.ts'
import { type CallOptions, checkCallOptions } from '../context/waits.ts'
import type { ReadState } from '../engines/index.ts'
import { NoQuorumError } from '../replica/index.ts'

interface Read {
  readonly read: () => unknown
  readonly resolve: (value: unknown) => void
  readonly reject: (error: unknown) => void
  readonly deadline: number
  /** The number of the first request sent after the read started. */
  readonly request: number
}

const retryMs = 500
/** Approximate memory of a pending read. */
const readBytes = 512

export class Reads {
  readonly #context: MemberContext
  readonly #onDue: () => void
  /** Pending reads, oldest first. */
  readonly #pending = new Set<Read>()
  /** Sequence numbers of the latest ReadIndex requests: needed by a read, sent, and answered. */
  #wanted: number
  #sent: number
  #answered: number
  #retryAt = 0
  /**
   * The number of ReadIndex responses whose index has not been applied yet. If the machine hangs, they remain
   * after their reads have timed out.
   */
  #unapplied = 0

  constructor(context: MemberContext, onDue: () => void) {
    this.#context = context
    this.#onDue = onDue
    // Start at a random number, so that a response for another member or an earlier run matches no request.
    this.#sent = context.runtime.random()
    this.#wanted = this.#sent
    this.#answered = this.#sent
  }

  get isIdle(): boolean {
    return this.#pending.size === 0
  }

  /** @throws {OverloadedError} If too many reads are pending. */
  add<T>(read: () => T, options?: CallOptions): Promise<T> {
    const { maxPendingBytes } = this.#context
    if (options !== undefined) checkCallOptions(options)
    if ((this.#pending.size + this.#unapplied) * readBytes > maxPendingBytes)
      throw new OverloadedError(maxPendingBytes)
    return this.#enqueue(read, options?.timeoutMs ?? this.#context.timeoutMs, options?.signal) as Promise<T>
  }

  /** Performs an empty read that is exempt from the limits, so that overload does not block operators. */
  async confirmLeader(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    await this.#enqueue(() => undefined, Number.POSITIVE_INFINITY, signal)
  }

  /** Sends one ReadIndex request for all unconfirmed reads, unless a recent request is still in flight. */
  requestReadIndex(): void {
    if (this.isIdle || this.#answered >= this.#wanted) return
    const now = this.#context.runtime.now()
    if (this.#answered < this.#sent && now < this.#retryAt) return
    this.#retryAt = now + retryMs
    this.#context.driver.requestRead(++this.#sent)
  }

  /** Repeats the request in flight, because a new leader has not received it. */
  resend(): void {
    this.#retryAt = 0
    this.#onDue()
  }

  /** Confirms every read that started before the request was sent, however late the answer is. */
  confirm({ index, context: request }: ReadState): void {
    if (request <= this.#answered || request > this.#sent) return
    this.#answered = request
    this.#unapplied += 1
    void this.#context.replica
      .read(index, () => this.#settle(request, ({ read, resolve }) => resolve(read())))
      .catch((error) => this.#settle(request, ({ reject }) => reject(error)))
      .finally(() => {
        this.#unapplied -= 1
      })
  }

  tick(): void {
    const now = this.#context.runtime.now()
    for (const read of this.#pending) if (read.deadline <= now) this.#reject(read, new NoQuorumError())
  }

  rejectAll(error: unknown): void {
    for (const read of this.#pending) this.#reject(read, error)
  }

  #enqueue(read: () => unknown, timeoutMs: number, signal: AbortSignal | undefined): Promise<unknown> {
    let pending: Read
    this.#wanted = this.#sent + 1
    const result = new Promise((resolve, reject) => {
      pending = {
        read,
        resolve,
        reject,
        deadline: this.#context.runtime.now() + timeoutMs,
        request: this.#wanted,
      }
      this.#pending.add(pending)
    })
    this.#onDue()
    if (signal === undefined) return result
    const abort = (): void => this.#reject(pending, signal.reason)
    signal.addEventListener('abort', abort)
    return result.finally(() => signal.removeEventListener('abort', abort))
  }

  #reject(read: Read, error: unknown): void {
    this.#pending.delete(read)
    read.reject(error)
  }

  #settle(request: number, settle: (read: Read) => void): void {
    for (const read of this.#pending) {
      if (read.request > request) break
      this.#pending.delete(read)
      try {
        settle(read)
      } catch (error) {
        read.reject(error)
      }
    }
  }
}
