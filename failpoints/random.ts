/** Returns a uniformly distributed number in [0, 1), with 32 bits of precision. */
export type Random = () => number

/**
 * Creates a deterministic pseudorandom generator (SplitMix32, period 2^32). Not cryptographically secure.
 *
 * @param seed An integer from 0 to 2^32 - 1.
 * @param stream A name that selects a separate sequence for the same seed, so that one consumer's numbers do
 * not depend on how many the others have drawn.
 */
export function createRandom(seed: number, stream?: string): Random {
  let state = stream === undefined ? seed >>> 0 : deriveSeed(seed, stream)
  return () => {
    state = (state + 0x9e37_79b9) >>> 0
    return mix(state) / 2 ** 32
  }
}

function deriveSeed(seed: number, stream: string): number {
  let state = mix(seed)
  for (let index = 0; index < stream.length; index++)
    state = mix(state ^ (stream.charCodeAt(index) + index * 0x101))
  return state
}

/** Hashes a 32-bit integer so that each input bit affects every output bit. */
function mix(value: number): number {
  let bits = Math.imul(value ^ (value >>> 16), 0x21f0_aaad)
  bits = Math.imul(bits ^ (bits >>> 15), 0x735a_2d97)
  return (bits ^ (bits >>> 15)) >>> 0
}

/** Seeded random choices. Give each consumer its own `stream`, so that shrinking disturbs the others less. */
export class SeededRandom {
  readonly fraction: Random

  constructor(seed: number, stream?: string) {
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

  pick<const T>(items: readonly T[]): T {
    return items[this.integer(0, items.length - 1)] as T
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
