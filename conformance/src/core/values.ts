/** Self-identifying test values. Each consists of its unique name, followed by filler. */
import { createHash } from 'node:crypto'
import type { Draw } from './draw.ts'

/** Overflows a typical write buffer twice, so that its record takes several system calls. */
export const largeValueBytes = 150_000

export const smallValueBytes = 16

const sizes = { small: smallValueBytes, page: 5_000, large: largeValueBytes, empty: 0 } as const

/** Draws a value name. `v12.0:16` is value 0 of step 12, 16 bytes long. The empty value has an empty name. */
export function valueName(draw: Draw, step: number, at = 0): string {
  const weights = draw.isBulk
    ? { small: 30, page: 1, large: 0, empty: 0 }
    : { small: 16, page: 12, large: 1, empty: 2 }
  const size = sizes[draw.weighted(weights)]
  return size === 0 ? '' : `v${step}.${at}:${size}`
}

/** Names `count` values as one range, such as `v12.0..2999:100`, to keep traces short. */
export const valueRange = (step: number, count: number, size: number): string =>
  `v${step}.0..${count - 1}:${size}`

/** Expands ranges into individual value names. */
export function expandNames(names: readonly string[]): string[] {
  return names.flatMap((name) => {
    const [, step, last, size] = /^(v\d+)\.0\.\.(\d+):(\d+)$/.exec(name) ?? []
    if (last === undefined) return [name]
    return Array.from({ length: Number(last) + 1 }, (_, at) => `${step}.${at}:${size}`)
  })
}

export const valueSize = (name: string): number => Number(name.split(':')[1] ?? 0)

/** Returns as many bytes as the named value has, which a store cannot compress. */
export const noiseFor = (name: string): Buffer =>
  createHash('shake128', { outputLength: valueSize(name) })
    .update(name)
    .digest()

/** A value repeats its name for this long. Hashing would slow down the batches of thousands of small values. */
const labelBytes = 100

/** Builds the named value as a view into a larger buffer, to catch stores that ignore the view's bounds. */
export function valueToBytes(name: string): Uint8Array {
  const size = valueSize(name)
  const bytes = Buffer.alloc(size + 2, `;${name}`).subarray(1, size + 1)
  return size > labelBytes ? bytes.fill(noiseFor(name), labelBytes) : bytes
}

export function identifyValue(bytes: Uint8Array): string {
  const [name = ''] = Buffer.from(bytes.subarray(0, 40)).toString('latin1').split(';')
  // biome-ignore lint/nursery/noJsRestrictedProperties: `subarray` has moved both arrays out of the heap.
  const isIntact = valueSize(name) === bytes.length && Buffer.compare(valueToBytes(name), bytes) === 0
  return isIntact ? name : `${bytes.length} unrecognized bytes`
}

/** Overwrites a buffer passed to or returned by a store, to detect whether the store still references it. */
export function overwrite(bytes: Uint8Array): void {
  bytes.fill(0xee)
}

/** Overwrites every field, element and buffer of `value`, to detect whether a store still references it. */
function scramble(value: unknown): void {
  if (value instanceof Uint8Array) overwrite(value)
  else if (typeof value === 'object' && value !== null)
    for (const [name, field] of Object.entries(value)) {
      scramble(field)
      Reflect.set(value, name, typeof field === 'number' ? field + 1 : 'scrambled')
    }
}

/** Passes `argument`, which nobody else may use, to `use` and then scrambles it. */
export function lend<A, R>(argument: A, use: (argument: A) => R): R {
  try {
    return use(argument)
  } finally {
    scramble(argument)
  }
}

/** Returns a copy of a value that a store returned, and scrambles the original. */
export function consume<T>(value: T): T {
  return lend(value, structuredClone)
}
