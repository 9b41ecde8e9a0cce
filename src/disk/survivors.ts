/** Samples the outcomes of a power failure. */
import { type DiskChange, type Survival, type Survivors, sectorBytes } from './disk-change.ts'

/** Returns a random integer in `[0, count)`. */
export type RandomBelow = (count: number) => number

/** The typical page size (4 KiB), in sectors. */
const pageSectors = 8

/**
 * Draws one outcome. Every combination is possible, but structured ones, which find more bugs, are favoured.
 */
export function randomSurvivors(pending: readonly DiskChange[], draw: RandomBelow): Survivors {
  const shape = draw(6)
  if (shape === 0 || pending.length === 0) return keep([])
  const survivors = new Map(shape < 3 ? keep(pending) : randomSubset(pending, draw))
  for (const change of pending)
    if (survivors.has(change.number) && countSectors(change) > 1 && draw(2) === 0)
      survivors.set(change.number, randomSectors(countSectors(change), draw))
  return survivors
}

/** Draws an outcome that keeps a subset of `pending` or tears one write, at any of its sectors. */
export function partialSurvivors(pending: readonly DiskChange[], draw: RandomBelow): Survivors {
  if (pending.length === 0) return keep([])
  const large = pending.filter((change) => countSectors(change) > 1)
  return large.length > 0 && draw(3) > 0
    ? tear(pending, pickRecent(large, draw), draw)
    : randomSubset(pending, draw)
}

/** The outcomes of a power failure under POSIX rules, numbered from 0. Several may leave the same files. */
export interface Outcomes {
  /** Inexact above 2^53, and `Infinity` if it overflows. */
  readonly count: number
  /** Returns the outcome with an `index` in `[0, count)`. */
  at(index: number): Survivors
}

/** Numbers all outcomes: each change survives or not, and a write survives in any subset of its sectors. */
export function numberOutcomes(pending: readonly DiskChange[]): Outcomes {
  // An outcome is a number with one digit for each change. The halves of an atomic rename share theirs.
  const digits = pending.flatMap((change, at) => {
    const previous = pending[at - 1]
    return previous?.number === change.number ? [] : [{ number: change.number, ...digitOf(change, previous) }]
  })
  return {
    count: digits.reduce((product, { base }) => product * base, 1),
    at(index) {
      const survivors = new Map<number, Survival>()
      let rest = index
      for (const { number, base, partial } of digits) {
        const digit = rest % base
        rest = Math.floor(rest / base)
        if (digit > 0) survivors.set(number, digit === base - 1 ? 'whole' : partial(digit))
      }
      return survivors
    },
  }
}

/** Digit 0 loses the change, and the highest one keeps it. Those between keep a part. */
function digitOf(
  change: DiskChange,
  previous: DiskChange | undefined,
): { readonly base: number; readonly partial: (digit: number) => Survival } {
  const isGrowth =
    change.kind === 'size' &&
    previous?.kind === 'data' &&
    previous.node === change.node &&
    previous.number === change.number - 1 &&
    previous.offset + previous.bytes.length === change.size
  if (isGrowth) {
    const first = Math.floor(previous.offset / sectorBytes)
    return { base: countSectors(previous) + 1, partial: (digit) => (first + digit) * sectorBytes }
  }
  const count = Math.max(1, countSectors(change))
  const hasBit = (digit: number, bit: number): boolean => Math.floor(digit / 2 ** bit) % 2 === 1
  return {
    base: 2 ** count,
    partial: (digit) => new Set([...Array(count).keys()].filter((sector) => hasBit(digit, sector))),
  }
}

function keep(changes: readonly DiskChange[]): Survivors {
  return new Map(changes.map(({ number }) => [number, 'whole']))
}

function randomSubset(pending: readonly DiskChange[], draw: RandomBelow): Survivors {
  const pivot = pickRecent(pending, draw)
  const shapes = [
    () => pending.filter((change) => change !== pivot),
    () => [pivot],
    () => pending.filter(({ number }) => number <= pivot.number),
    () => pending.filter(({ number }) => number >= pivot.number),
    () => pending.filter(() => draw(2) === 0),
  ]
  return keep(shapes[draw(shapes.length)]?.() ?? [])
}

/** Picks a change, favouring recent ones because most bugs concern the last writes. */
function pickRecent(changes: readonly DiskChange[], draw: RandomBelow): DiskChange {
  const back = draw(2) === 0 ? draw(Math.min(3, changes.length)) : draw(changes.length)
  return changes.at(-1 - back) as DiskChange
}

/** Cuts the file short within a write, drops one of its sectors, or drops many. */
function tear(pending: readonly DiskChange[], torn: DiskChange, draw: RandomBelow): Survivors {
  const count = countSectors(torn)
  const earlier = pending.filter(({ number }) => number < torn.number)
  const growth = pending.find(({ number, node }) => number === torn.number + 1 && node === torn.node)
  const shape = draw(4)
  if (shape === 0 && torn.kind === 'data' && growth?.kind === 'size') {
    const size = (Math.floor(torn.offset / sectorBytes) + 1 + draw(count - 1)) * sectorBytes
    return new Map(keep([...earlier, torn])).set(growth.number, size)
  }
  const hole = draw(count)
  const sectors =
    shape === 1 ? new Set([...Array(count).keys()].filter((at) => at !== hole)) : randomSectors(count, draw)
  return new Map(keep([pending, pending, pending, earlier][draw(5)] ?? [])).set(torn.number, sectors)
}

/** Picks a prefix, a suffix or a random subset, in units of sectors or pages. */
function randomSectors(count: number, draw: RandomBelow): Survival {
  const step = count > pageSectors && draw(2) === 0 ? pageSectors : 1
  const parts = Math.ceil(count / step)
  const cut = 1 + draw(parts - 1)
  const shape = draw(3)
  const kept = Array.from({ length: parts }, (_, part) =>
    shape === 2 ? draw(2) === 0 : part < cut === (shape === 0),
  )
  return new Set([...Array(count).keys()].filter((sector) => kept[Math.floor(sector / step)]))
}

function countSectors(change: DiskChange): number {
  if (change.kind !== 'data') return 0
  const { offset, bytes } = change
  return Math.ceil((offset + bytes.length) / sectorBytes) - Math.floor(offset / sectorBytes)
}
