// Hands out strictly increasing timestamps from windows that are reserved through the replicated log.
import { text } from 'node:stream/consumers'

const windowSize = 1000

export class Oracle {
  /** The replicated state: the end of the last window that any member has reserved. */
  #ceiling = 0
  /** The unused part of this process's window. A restart abandons it. */
  #window = { next: 0, end: 0 }
  #reserving

  machine = {
    apply: (size, { time }) => {
      // Start at the replicated time in microseconds, unless an earlier window already extends past it.
      const next = Math.max(this.#ceiling, time * 1000)
      this.#ceiling = next + size
      return { next, end: this.#ceiling }
    },
    save: () => [Buffer.from(`${this.#ceiling}`)],
    load: async (data) => {
      this.#ceiling = Number(await text(data))
    },
  }

  async next(member) {
    for (;;) {
      // A paused leader may wake up with an outdated window. The linearizable read reveals any newer one.
      const timestamp = await member.read(() => this.#take())
      if (timestamp !== undefined) return timestamp
      if (member.status.role !== 'leader') throw new Error('This member is no longer the leader. Try again')
      this.#reserving ??= this.#reserve(member)
      await this.#reserving
    }
  }

  #take() {
    const window = this.#window
    return window.end === this.#ceiling && window.next < window.end ? window.next++ : undefined
  }

  async #reserve(member) {
    try {
      this.#window = await member.propose(windowSize)
    } finally {
      this.#reserving = undefined
    }
  }
}
