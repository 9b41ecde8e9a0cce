/** Samples the outcomes of a power failure. */
import { type DiskChange, type Survival, type Survivors, sectorBytes } from './disk-state.ts'

/** Returns a random integer in `[0, count)`. */
export type RandomBelow = (count: number) => number

/** Up to this number of pending changes, every subset is tried. */
const maxExhaustiveChanges = 4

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

/** Returns up to about `maxOutcomes` outcomes, starting with "all lost" and "all survived". */
export function chooseSurvivors(
  pending: readonly DiskChange[],
  maxOutcomes: number,
  draw: RandomBelow,
): Survivors[] {
  const chosen = [keep([]), keep(pending)]
  if (pending.length <= maxExhaustiveChanges)
    for (let bits = 1; bits < 2 ** pending.length - 1; bits++)
      chosen.push(keep(pending.filter((_, at) => (bits >> at) & 1)))
  const torn = pending.filter((change) => countSectors(change) > 1)
  while (pending.length > 0 && chosen.length < maxOutcomes) {
    const isTorn = torn.length > 0 && draw(2) === 0
    if (!isTorn && pending.length <= maxExhaustiveChanges) break
    chosen.push(isTorn ? tear(pending, pickRecent(torn, draw), draw) : randomSubset(pending, draw))
  }
  return chosen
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

/** Tears one change. Of the other changes, keeps all, only the earlier ones, or none. */
function tear(pending: readonly DiskChange[], torn: DiskChange, draw: RandomBelow): Survivors {
  const others = [pending, pending.filter(({ number }) => number < torn.number), []][draw(3)] ?? []
  return new Map([...keep(others), [torn.number, randomSectors(countSectors(torn), draw)]])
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
