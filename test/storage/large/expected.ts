/** The oracle of the large run: what a store must hold after a list of writes. It uses none of Holdfast's code. */
import { createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'

export type StoreKind = 'LMDB logs' | 'journals' | 'file state' | 'LMDB state'

/** One atomic write. It concerns `count` entries from the index `from`, or `count` keys, `stride` apart. */
export interface Write {
  readonly kind: 'create' | 'append' | 'replace' | 'trim' | 'vote' | 'retire' | 'put' | 'delete'
  readonly from: number
  readonly count: number
  readonly stride: number
  /** Identifies the write, and selects the size class of its values. */
  readonly generation: number
  /** Whether a log blocks for the write, or a key-value store flushes it. */
  readonly isBlocking: boolean
}

/** The ranges of value sizes. LMDB stores up to about 2,000 bytes inside its trees. */
export const sizeClasses = [
  [1, 1],
  [1, 300],
  [1400, 2000],
  [2000, 20_000],
  [1_000_000, 5_000_000],
] as const
export type SizeClass = 0 | 1 | 2 | 3 | 4

const noise = createHash('shake128', { outputLength: 8_000_000 }).digest()

export function bytesOf(name: string, index: number, generation: number): Buffer {
  const [min, max] = sizeClasses[(generation % sizeClasses.length) as SizeClass]
  const hash = crc32(`${name} ${index} ${generation}`)
  const offset = hash % 2_999_999
  return noise.subarray(offset, offset + min + (hash % (max - min + 1)))
}

export interface LogState {
  readonly first: number
  readonly next: number
  /** The writes that added entries, newest first. An entry belongs to the first one that starts at or before it. */
  readonly sources: readonly Write[]
  readonly vote: number | undefined
}

/** Returns `undefined` if the log does not exist. */
export function logAfter(writes: readonly Write[]): LogState | undefined {
  if (writes.length === 0 || writes.at(-1)?.kind === 'retire') return undefined
  const sources = writes.filter(({ kind }) => kind === 'append' || kind === 'replace').reverse()
  return {
    first: writes.findLast(({ kind }) => kind === 'trim')?.from ?? 0,
    next: (sources[0]?.from ?? 0) + (sources[0]?.count ?? 0),
    sources,
    vote: writes.findLast(({ kind }) => kind === 'vote')?.generation,
  }
}

export const keySpace = 2 ** 21
/** Keys sort like their numbers. */
export const keyOf = (number: number): Buffer => Buffer.from(`key ${String(number).padStart(7, '0')}`)

export function keysOf({ from, count, stride }: Write): number[] {
  return Array.from({ length: count }, (_, at) => (from + at * stride) % keySpace)
}

/** Returns the generation of each key's value, or 0 if the key does not exist. */
export function keysAfter(writes: readonly Write[]): Uint32Array {
  const generations = new Uint32Array(keySpace)
  for (const write of writes)
    for (const key of keysOf(write)) generations[key] = write.kind === 'put' ? write.generation : 0
  return generations
}
