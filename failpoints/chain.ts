import type { FailpointAction } from './actions.ts'
import type { Random } from './random.ts'

/** One element of a chain: an action with an optional probability and repeat limit. */
export interface FailpointTerm<Action extends FailpointAction = FailpointAction> {
  /** The probability of firing, from 0 to 100. If `undefined`, the term always fires. */
  readonly percent: number | undefined
  /** The maximum number of firings, from 0 to 2^32 - 1. If `undefined`, there is no limit. */
  readonly count: number | undefined
  readonly action: Action
}

/**
 * Selects the term that fires on each hit: the first that has not exhausted its count and passes its
 * probability check. Only firing decrements the count. Exhausted and unreached terms draw no random numbers.
 */
export class FailpointChain {
  readonly #links: readonly { readonly term: FailpointTerm; remaining: number }[]
  readonly #random: Random

  constructor(terms: readonly FailpointTerm[], random: Random) {
    this.#links = terms.map((term) => ({ term, remaining: term.count ?? Number.POSITIVE_INFINITY }))
    this.#random = random
  }

  /** Returns whether the next hit can select an action of this kind. Changes nothing. */
  maySelect(kind: FailpointAction['kind']): boolean {
    for (const { term, remaining } of this.#links) {
      if (remaining === 0 || term.percent === 0) continue
      if (term.action.kind === kind) return true
      if ((term.percent ?? 100) === 100) return false
    }
    return false
  }

  /** Returns the action for this hit, or `undefined` if no term fires. */
  next(): FailpointAction | undefined {
    for (const link of this.#links) {
      if (link.remaining === 0) continue
      // The random number is in [0, 1), so 100% always fires and 0% never does.
      if (link.term.percent !== undefined && this.#random() * 100 >= link.term.percent) continue
      link.remaining -= 1
      return link.term.action
    }
    return undefined
  }
}
