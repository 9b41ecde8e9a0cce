/** Chooses among many moments, most of which are alike. */
import type { Source } from '../core/draw.ts'

/** Things of a kind are much alike: some are enough, and one now and then. */
const enough = 3
const nowAndThen = 8

export class Rarest {
  /** How often each kind was chosen. */
  readonly #times = new Map<string, number>()

  /** Whether one more of the kind is worth trying. It counts as tried then. */
  take(kind: string, draw: Source): boolean {
    const times = this.#times.get(kind) ?? 0
    if (times >= enough && draw(nowAndThen) > 0) return false
    this.#times.set(kind, times + 1)
    return true
  }

  /** At most `most` of what is given by its kind: what was chosen least comes first, and the last ones of these. */
  choose<T>(byKind: ReadonlyMap<string, T>, most: number): T[] {
    const times = (kind: string): number => this.#times.get(kind) ?? 0
    const chosen = [...byKind]
      .reverse()
      .sort(([a], [b]) => times(a) - times(b))
      .slice(0, most)
    for (const [kind] of chosen) this.#times.set(kind, times(kind) + 1)
    return chosen.map(([, one]) => one)
  }
}
