/** The oracle of the large run: what a store must hold after a list of writes. It uses none of Holdfast's code. */
import { createHash } from 'node:crypto'
import { crc32 } from 'node:zlib'

export type StoreKind = 'shared logs' | 'LMDB logs' | 'journals' | 'file state' | 'LMDB state'

/**
 * One atomic write. It concerns `count` entries from the index `from`, or `count` keys, `stride` apart. `compact` is a
 * trim together with a snapshot. After `close`, a log stays closed until it is written again.
 */
export interface Write {
  readonly kind:
    | 'create'
    | 'append'
    | 'replace'
    | 'trim'
    | 'compact'
    | 'vote'
    | 'close'
    | 'retire'
    | 'put'
    | 'delete'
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
  readonly snapshot: number | undefined
}

/** Returns `undefined` if the log does not exist. */
export function logAfter(writes: readonly Write[]): LogState | undefined {
  if (writes.length === 0 || writes.at(-1)?.kind === 'retire') return undefined
  const sources = writes.filter(({ kind }) => kind === 'append' || kind === 'replace').reverse()
  return {
    first: writes.findLast(({ kind }) => kind === 'trim' || kind === 'compact')?.from ?? 0,
    next: (sources[0]?.from ?? 0) + (sources[0]?.count ?? 0),
    sources,
    vote: writes.findLast(({ kind }) => kind === 'vote')?.generation,
    snapshot: writes.findLast(({ kind }) => kind === 'compact')?.generation,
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

/** Tracks the size of the entries, or of the keys and values, that one directory must hold. */
export class LiveData {
  bytes = 0
  peakBytes = 0
  /** The size of each entry of a log, by index. */
  readonly #logs = new Map<string, Map<number, number>>()
  #keys: Uint32Array | undefined

  apply(name: string, write: Write): void {
    const { kind, from, count, generation } = write
    if (kind === 'put' || kind === 'delete')
      for (const key of keysOf(write)) {
        this.#keys ??= new Uint32Array(keySpace)
        const bytes = kind === 'put' ? keyOf(key).length + bytesOf(name, key, generation).length : 0
        this.bytes += bytes - (this.#keys[key] ?? 0)
        this.#keys[key] = bytes
      }
    const sizes = this.#logs.get(name) ?? new Map<number, number>()
    this.#logs.set(name, sizes)
    if (['replace', 'trim', 'compact', 'retire'].includes(kind))
      for (const [index, bytes] of sizes)
        if (kind === 'retire' || (kind === 'replace' ? index >= from : index < from)) {
          sizes.delete(index)
          this.bytes -= bytes
        }
    if (kind === 'append' || kind === 'replace')
      for (let index = from; index < from + count; index++) {
        const { length } = bytesOf(name, index, generation)
        sizes.set(index, length)
        this.bytes += length
      }
    this.peakBytes = Math.max(this.peakBytes, this.bytes)
  }
}
