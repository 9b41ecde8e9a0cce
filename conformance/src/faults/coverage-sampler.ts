/** Samples crash points and crash states, favouring the kinds that have been tested least. */

export class CoverageSampler {
  /** How often each kind was chosen. */
  readonly #counts = new Map<string, number>()

  /** Chooses up to `max` items, least sampled kinds first. Ties go to later items. */
  choose<T>(byKind: ReadonlyMap<string, T>, max: number): T[] {
    const count = (kind: string): number => this.#counts.get(kind) ?? 0
    const chosen = [...byKind]
      .reverse()
      .sort(([a], [b]) => count(a) - count(b))
      .slice(0, max)
    for (const [kind] of chosen) this.#counts.set(kind, count(kind) + 1)
    return chosen.map(([, item]) => item)
  }

  /** Yields all items, each group in its own order. The least sampled kind that has any left goes next. */
  *interleave<T>(byKind: ReadonlyMap<string, readonly T[]>): Generator<T> {
    const remaining = new Map(
      Array.from(byKind, ([kind, items]) => [kind, { kind, items: items.toReversed() }]),
    )
    while (remaining.size > 0)
      for (const { kind, items } of this.choose(remaining, 1)) {
        yield items.pop() as T
        if (items.length === 0) remaining.delete(kind)
      }
  }
}
