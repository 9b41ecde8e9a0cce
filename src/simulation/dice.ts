import { createRandom, type Random } from '../../failpoints/index.ts'

/** Seeded random choices. Each consumer has its own stream, so that shrinking disturbs the others less. */
export class Dice {
  readonly fraction: Random

  constructor(seed: number, stream: string) {
    this.fraction = createRandom(seed, stream)
  }

  integer(from: number, through: number): number {
    return from + Math.floor(this.fraction() * (through - from + 1))
  }

  chance(probability: number): boolean {
    return this.fraction() < probability
  }

  pick<const T>(items: readonly T[]): T {
    return items[this.integer(0, items.length - 1)] as T
  }

  /** Cuts each chunk at up to `maxCuts` places. */
  async *split(
    chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
    maxCuts: number,
  ): AsyncGenerator<Uint8Array> {
    for await (let rest of chunks) {
      for (let cuts = this.integer(0, maxCuts); cuts > 0 && rest.length > 1; cuts--) {
        // Favor tiny pieces, because they split headers and multibyte characters.
        const length = this.integer(1, Math.min(rest.length - 1, this.pick([3, rest.length])))
        yield rest.subarray(0, length)
        rest = rest.subarray(length)
      }
      yield rest
    }
  }
}
