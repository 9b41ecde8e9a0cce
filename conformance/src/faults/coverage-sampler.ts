/** Samples crash points and crash states, favouring the kinds that have been tested least. */
import type { Source } from '../core/draw.ts'

/** After this many samples of a kind, only one in `sampleOneIn` is accepted. */
const minSamples = 3
const sampleOneIn = 8

export class CoverageSampler {
  /** How often each kind was chosen. */
  readonly #counts = new Map<string, number>()

  /** Decides whether to test another sample of this kind, and counts it if so. */
  shouldSample(kind: string, draw: Source): boolean {
    const count = this.#counts.get(kind) ?? 0
    if (count >= minSamples && draw(sampleOneIn) > 0) return false
    this.#counts.set(kind, count + 1)
    return true
  }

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
