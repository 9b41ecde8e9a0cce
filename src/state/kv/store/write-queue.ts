/**
 * Runs the writes of a store one at a time, in call order. Consecutive writes that must be durable take one turn
 * together, which ends with one flush (group commit):
 *
 *     calls    execute  execute  execute  reset  execute
 *     turns    [apply   apply    apply, flush]  [reset]  [apply, flush]
 *
 * So nothing runs between a write and its flush, and a close that waits for the queue also waits for that flush.
 */
import { Mutex } from '../../../base/index.ts'

interface DurableWrite {
  /** Returns the function that acknowledges the write. */
  readonly apply: () => Promise<() => void>
  readonly reject: (error: unknown) => void
}

export class WriteQueue {
  readonly #mutex = new Mutex()
  readonly #flush: () => Promise<void>
  /** The group that is last in the queue, until its turn begins. */
  #openGroup: DurableWrite[] | undefined

  constructor(flush: () => Promise<void>) {
    this.#flush = flush
  }

  run<T>(task: () => T | Promise<T>): Promise<T> {
    this.#openGroup = undefined
    return this.#mutex.run(task)
  }

  /** Resolves with the result of `write` after the flush of its group, or rejects with the error of either. */
  runDurably<T>(write: () => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const apply = async () => {
        const result = await write()
        return () => resolve(result)
      }
      this.#openGroup ??= this.#enqueueGroup()
      this.#openGroup.push({ apply, reject })
    })
  }

  /** Resolves when all writes queued so far have settled. */
  idle(): Promise<void> {
    return this.#mutex.idle()
  }

  #enqueueGroup(): DurableWrite[] {
    const group: DurableWrite[] = []
    void this.#mutex.run(() => this.#commit(group))
    return group
  }

  async #commit(group: readonly DurableWrite[]): Promise<void> {
    if (this.#openGroup === group) this.#openGroup = undefined
    const applied: { readonly acknowledge: () => void; readonly reject: DurableWrite['reject'] }[] = []
    for (const { apply, reject } of group) {
      try {
        applied.push({ acknowledge: await apply(), reject })
      } catch (error) {
        reject(error)
      }
    }
    if (applied.length === 0) return
    try {
      await this.#flush()
      for (const { acknowledge } of applied) acknowledge()
    } catch (error) {
      for (const { reject } of applied) reject(error)
    }
  }
}
