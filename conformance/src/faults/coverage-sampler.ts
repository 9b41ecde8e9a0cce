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
}
