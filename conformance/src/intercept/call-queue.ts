/**
 * Takes the place of the thread pool. Asynchronous calls run on the main thread, one in each turn of the event
 * loop, so the order in which they are recorded is the order in which they took effect.
 */
import { setImmediate, setTimeout } from 'node:timers/promises'

/** A function of `node:fs`. It yields wherever its asynchronous form would let other code run. */
export type Operation<T> = Generator<'call' | 'sync', T, void>

/**
 * The number of event loop turns that each kind of call waits. A sync is deliberately slow, so that other
 * calls and acknowledgements overtake it unless the store waits for it.
 */
const turns = { call: 1, sync: 20 }
/** The first syncs also outlast a short timer. Delaying them all would slow a long history down. */
const delayedSyncs = { count: 100, delayMs: 2 }

export function runBlocking<T>(operation: Operation<T>): T {
  for (;;) {
    const step = operation.next()
    if (step.done) return step.value
  }
}

export class CallQueue {
  readonly #waiting: { readonly kind: 'call' | 'sync'; readonly due: number; resume(): void }[] = []
  #turn = 0
  #syncs = 0
  #isRunning = false
  readonly #poolCalls = new Set<Promise<unknown>>()

  get isBusy(): boolean {
    return this.#isRunning
  }

  async run<T>(operation: Operation<T>): Promise<T> {
    for (;;) {
      const step = operation.next()
      if (step.done) return step.value
      await this.#wait(step.value)
    }
  }

  /**
   * Waits in the queue as a call does. One turn of the event loop would not do, because the speed of the machine
   * decides how many of those pass while the queue stands still.
   */
  tick(): Promise<void> {
    return this.#wait('call')
  }

  /** Runs a call that only the real thread pool can make. The queue stands still meanwhile. */
  async runInPool<T>(call: () => Promise<T>): Promise<T> {
    await this.#wait('call')
    return await this.pauseFor(call())
  }

  /** Stops the queue until `call` has settled, so that the speed of the pool does not change the order. */
  pauseFor<T>(call: Promise<T>): Promise<T> {
    this.#poolCalls.add(call)
    return call.finally(() => this.#poolCalls.delete(call))
  }

  #wait(kind: 'call' | 'sync'): Promise<void> {
    return new Promise((resume) => {
      this.#waiting.push({ kind, due: this.#turn + turns[kind], resume })
      if (!this.#isRunning) void this.#drain()
    })
  }

  async #drain(): Promise<void> {
    this.#isRunning = true
    while (this.#waiting.length > 0) {
      await setImmediate()
      while (this.#poolCalls.size > 0) {
        await Promise.allSettled(this.#poolCalls)
        // Let their callers queue their next calls first, as they would if the pool had been faster.
        await setImmediate()
      }
      this.#turn += 1
      const at = this.#waiting.findIndex(({ due }) => due <= this.#turn)
      const [next] = at < 0 ? [] : this.#waiting.splice(at, 1)
      if (next?.kind === 'sync' && this.#syncs++ < delayedSyncs.count) await setTimeout(delayedSyncs.delayMs)
      next?.resume()
    }
    this.#isRunning = false
  }
}
