/** Tells a waiter when its key is first in a lock's queue. A member's waiters share it, so each costs O(1). */
import { type KeyValueEntry, keyToString, type WatchEvent } from '../../state/kv/index.ts'

export class LockWatch {
  /** The `createRevision` of each key, in ascending order. */
  readonly #queue = new Map<string, number>()
  readonly #waiters = new Map<string, () => void>()
  readonly #ended = new AbortController()

  constructor(watch: (signal: AbortSignal) => AsyncIterable<WatchEvent>) {
    this.#follow(watch(this.#ended.signal)).catch((error) => {
      this.#ended.abort(error)
      for (const wake of this.#waiters.values()) wake()
    })
  }

  join(key: Uint8Array): void {
    this.#waiters.set(keyToString(key), () => undefined)
  }

  /** Resolves with the key's `createRevision`. Never settles after {@link leave} or another call for the key. */
  untilFirst(key: Uint8Array): Promise<number> {
    const name = keyToString(key)
    return new Promise((resolve, reject) => {
      const check = (): void => {
        const [first] = this.#queue
        if (this.#ended.signal.aborted) reject(this.#ended.signal.reason)
        else if (first?.[0] === name) resolve(first[1])
      }
      this.#waiters.set(name, check)
      check()
    })
  }

  /** Returns whether no waiter is left, which ends the watch. */
  leave(key: Uint8Array): boolean {
    this.#waiters.delete(keyToString(key))
    if (this.#waiters.size === 0) this.#ended.abort()
    return this.#waiters.size === 0
  }

  async #follow(events: AsyncIterable<WatchEvent>): Promise<void> {
    for await (const event of events) {
      if (event.kind === 'reset') {
        this.#queue.clear()
        for (const entry of event.entries.toSorted((a, b) => a.createRevision - b.createRevision))
          this.#add(entry)
      } else if (event.kind === 'put') this.#add(event)
      else this.#queue.delete(keyToString(event.key))
      const [first = ''] = this.#queue.keys()
      this.#waiters.get(first)?.()
    }
  }

  /** A renewal keeps its place. */
  #add({ key, createRevision }: KeyValueEntry): void {
    const name = keyToString(key)
    if (this.#queue.get(name) === createRevision) return
    this.#queue.delete(name)
    this.#queue.set(name, createRevision)
  }
}
