import { createRandom, type Random } from '../failpoints/index.ts'

export const maxSeed = 0xffff_ffff

/** Convenience methods over {@link createRandom}, for tests that must be reproducible from a seed. */
export class SeededRandom {
  readonly fraction: Random

  constructor(seed: number, stream = '') {
    this.fraction = createRandom(seed, stream)
  }

  /** Returns an integer from `low` to `high`, inclusive. */
  integer(low: number, high: number): number {
    return low + Math.floor(this.fraction() * (high - low + 1))
  }

  /** Returns true with probability `fraction`. */
  chance(fraction: number): boolean {
    return this.fraction() < fraction
  }

  pick<T>(items: readonly [T, ...T[]]): T {
    return items[this.integer(0, items.length - 1)] ?? items[0]
  }

  /** Picks a key with probability proportional to its weight. At least one weight must be positive. */
  weighted<K extends string>(weights: Readonly<Record<K, number>>): K {
    const entries = Object.entries(weights) as [K, number][]
    let left = this.fraction() * entries.reduce((sum, [, weight]) => sum + weight, 0)
    const chosen = entries.find(([, weight]) => {
      left -= weight
      return left < 0
    })
    return (chosen ?? (entries.at(-1) as [K, number]))[0]
  }

  /** Returns a shuffled copy of `items`. */
  shuffled<T>(items: readonly T[]): T[] {
    return items
      .map((item) => ({ item, sortKey: this.fraction() }))
      .sort((a, b) => a.sortKey - b.sortKey)
      .map(({ item }) => item)
  }
}
