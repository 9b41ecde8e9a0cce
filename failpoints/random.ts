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
