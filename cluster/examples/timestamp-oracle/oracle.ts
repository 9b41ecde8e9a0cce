// Hands out strictly increasing timestamps from windows that are reserved through the replicated log.
// README.md states the guarantees, and what they assume.
import { text } from 'node:stream/consumers'

/** What the oracle needs of a `Member`. */
interface Proposer {
  readonly status: { readonly role: string }
  propose(size: number): Promise<{ previousEnd: bigint; next: bigint; end: bigint }>
}

const windowSize = 1_000_000
/** How long a window serves new requests. It must be the same on every member. */
const leaseMs = 2000
/** Outlasts the lease of another member, with a margin for clocks that run at different rates. */
const takeoverMs = 1.1 * leaseMs

export class Oracle {
  /** The replicated state: the end of the last window that any member has reserved. */
  #ceiling = 0n
  /** The unused part of this process's window. A restart abandons it. */
  #window = { next: 0n, end: 0n, expiresAt: 0 }
  #reserving: Promise<void> | undefined

  machine = {
    apply: (size: number, { time }: { time: number }) => {
      const previousEnd = this.#ceiling
      const microseconds = BigInt(Math.floor(time)) * 1000n
      const next = microseconds > previousEnd ? microseconds : previousEnd
      this.#ceiling = next + BigInt(size)
      return { previousEnd, next, end: this.#ceiling }
    },
    save: () => [Buffer.from(`${this.#ceiling}`)],
    load: async (data: AsyncIterable<Uint8Array>) => {
      this.#ceiling = BigInt(await text(data))
    },
  }

  async next(member: Proposer): Promise<bigint> {
    // A request that arrives within the lease began before any other member served a later window. It may
    // therefore be answered however late, and a commit that is slower than the lease still makes progress.
    const arrivedAt = performance.now()
    for (;;) {
      const window = this.#window
      if (arrivedAt < window.expiresAt && window.next < window.end) return window.next++
      if (member.status.role !== 'leader') throw new Error('This member is no longer the leader. Try again')
      this.#reserving ??= this.#reserve(member).finally(() => {
        this.#reserving = undefined
      })
      await this.#reserving
    }
  }

  async #reserve(member: Proposer) {
    // The lease starts before the proposal, and so before anyone can begin to wait for its end.
    const expiresAt = performance.now() + leaseMs
    const { previousEnd, next, end } = await member.propose(windowSize)
    // Unless the previous window is this process's own, its holder may still be serving it.
    if (previousEnd !== this.#window.end) await new Promise((resolve) => setTimeout(resolve, takeoverMs))
    this.#window = { next, end, expiresAt }
  }
}
