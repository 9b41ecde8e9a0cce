/**
 * Linearizable reads using ReadIndex. Each read waits until this member has applied every entry that was
 * committed when the read started.
 *
 * @see Ongaro 2014, section 6.4
 */
import type { ReadState } from '../engines/index.ts'
import { NoQuorumError } from './errors.ts'

interface Read {
  readonly run: () => void
  readonly reject: (error: unknown) => void
  /** Tick at which the read times out. */
  readonly deadline: number
}

export interface ReadsOptions {
  readonly requestReadIndex: (context: number) => void
  /**
   * Initial value of the request counter. Must be random, so that a response meant for another member, or for
   * this member before a restart, cannot match a current request.
   */
  readonly firstContext: number
  readonly timeoutTicks: number
  /** Delay before an unanswered request is retried. */
  readonly retryTicks: number
}

export class Reads {
  readonly #options: ReadsOptions
  /** Reads waiting for the next ReadIndex request. */
  #waiting: Read[] = []
  #inFlight:
    | { readonly context: number; readonly reads: readonly Read[]; readonly sentAt: number }
    | undefined
  /** Reads waiting for their read index to be applied. */
  #confirmed: { readonly index: number; readonly reads: readonly Read[] }[] = []
  #context: number
  #now = 0

  constructor(options: ReadsOptions) {
    this.#options = options
    this.#context = options.firstContext
  }

  add<T>(read: () => T): Promise<T> {
    return new Promise((resolve, reject) => {
      const run = (): void => {
        try {
          resolve(read())
        } catch (error) {
          reject(error)
        }
      }
      this.#waiting.push({ run, reject, deadline: this.#now + this.#options.timeoutTicks })
    })
  }

  /** Sends one ReadIndex request for all waiting reads, unless a request is already in flight. */
  requestReadIndex(): void {
    if (this.#inFlight !== undefined || this.#waiting.length === 0) return
    this.#context += 1
    this.#inFlight = { context: this.#context, reads: this.#waiting, sentAt: this.#now }
    this.#waiting = []
    this.#options.requestReadIndex(this.#context)
  }

  confirm({ index, context }: ReadState): void {
    if (context !== this.#inFlight?.context) return
    this.#confirmed.push({ index, reads: this.#inFlight.reads })
    this.#inFlight = undefined
  }

  /**
   * Runs the reads whose read index is at most `index`. Must not be called while entries are being applied.
   */
  applied(index: number): void {
    while (this.#confirmed[0] !== undefined && this.#confirmed[0].index <= index)
      for (const { run } of this.#confirmed.shift()?.reads ?? []) run()
  }

  tick(): void {
    this.#now += 1
    if (this.#inFlight !== undefined && this.#inFlight.sentAt + this.#options.retryTicks <= this.#now) {
      this.#waiting = [...this.#inFlight.reads, ...this.#waiting]
      this.#inFlight = undefined
    }
    this.#waiting = this.#waiting.filter(({ deadline, reject }) => {
      if (deadline > this.#now) return true
      reject(new NoQuorumError())
      return false
    })
  }

  rejectAll(error: unknown): void {
    const confirmed = this.#confirmed.flatMap(({ reads }) => reads)
    for (const { reject } of [...this.#waiting, ...(this.#inFlight?.reads ?? []), ...confirmed]) reject(error)
    this.#waiting = []
    this.#inFlight = undefined
    this.#confirmed = []
  }
}
