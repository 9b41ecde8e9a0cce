import type { SeededRandom } from 'holdfast/internal'

/** Cuts each chunk at up to `maxCuts` places. */
export async function* splitChunks(
  random: SeededRandom,
  chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  maxCuts: number,
): AsyncGenerator<Uint8Array> {
  for await (let rest of chunks) {
    for (let cuts = random.integer(0, maxCuts); cuts > 0 && rest.length > 1; cuts--) {
      // Favor tiny pieces, because they split headers and multibyte characters.
      const length = random.integer(1, Math.min(rest.length - 1, random.pick([3, rest.length])))
      yield rest.subarray(0, length)
      rest = rest.subarray(length)
    }
    yield rest
  }
}
