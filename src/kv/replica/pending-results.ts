/** Who waits for the result of which entry, and the results of late for who asks late. */
import type { LogId } from '../../raft/index.ts'
import type { ApplyResult } from '../core/plan-batch.ts'
import { ResultLostError } from './errors.ts'

/** There are as many as clients. The less each refers to, the shorter V8's collector holds up the event loop. */
class Waiter implements LogId {
  readonly index: number
  readonly term: number
  readonly result: Promise<ApplyResult>
  #resolve!: (result: ApplyResult | Promise<never>) => void

  constructor({ index, term }: LogId) {
    this.index = index
    this.term = term
    this.result = new Promise((resolve) => {
      this.#resolve = resolve
    })
  }

  /** An entry that was proposed and then replaced by another leader's must not be answered with that one's result. */
  settle(result: ApplyResult): void {
    if (result.term === this.term) this.#resolve(result)
    else this.reject(new ResultLostError('replaced', this))
  }

  reject(error: unknown): void {
    this.result.catch(() => undefined)
    this.#resolve(rejected(error))
  }
}

/** Does not end the process when nobody looks at it. */
export function rejected(error: unknown): Promise<never> {
  const result = Promise.reject(error)
  result.catch(() => undefined)
  return result
}

/** So many results, for who asks late. */
const kept = 1000

export class PendingResults {
  /**
   * By index. No map: what is put into one and taken out again stays in memory until all of it is collected, as the tables that a map has
   * outgrown refer to it.
   */
  readonly #waiters: Waiter[] = []
  /** The newest, each at its index modulo {@link kept}. */
  readonly #recent = new Array<ApplyResult | undefined>(kept)
  /** Every entry up to here was told of, or never will be. */
  #toldThrough: number

  constructor(toldThrough: number) {
    this.#toldThrough = toldThrough
  }

  wait(at: LogId): Promise<ApplyResult> {
    const waiter = new Waiter(at)
    if (at.index > this.#toldThrough) {
      this.#waiters.splice(this.#countThrough(at.index), 0, waiter)
      return waiter.result
    }
    const known = this.#recent[at.index % kept]
    if (known?.index !== at.index) return rejected(new ResultLostError('forgotten', at))
    waiter.settle(known)
    return waiter.result
  }

  tell(results: readonly ApplyResult[]): void {
    let told = 0
    for (const result of results) {
      this.#recent[result.index % kept] = result
      this.#toldThrough = Math.max(this.#toldThrough, result.index)
      for (; this.#waiters[told]?.index === result.index; told++) this.#waiters[told]?.settle(result)
    }
    this.#waiters.splice(0, told)
  }

  /** A snapshot stands for everything through `index`. */
  coverThrough(index: number): void {
    this.#toldThrough = Math.max(this.#toldThrough, index)
    for (const waiter of this.#waiters.splice(0, this.#countThrough(index)))
      waiter.reject(new ResultLostError('covered', waiter))
  }

  rejectAll(error: unknown): void {
    for (const waiter of this.#waiters.splice(0)) waiter.reject(error)
  }

  /** How many wait for an entry up to `index`. Most are asked for in the order of their indexes. */
  #countThrough(index: number): number {
    let count = this.#waiters.length
    while ((this.#waiters[count - 1]?.index ?? 0) > index) count--
    return count
  }
}
