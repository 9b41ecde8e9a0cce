/**
 * The kernel writes a sector from the page cache, where it holds every earlier write. Writes to one sector
 * therefore persist in order:
 *
 *     sector          0         1         2
 *     first write     |aaaaaaaaa|aaa      |
 *     second write    |         |   bbbbbb|bbb
 *
 * If the second write survives in sector 1, so does the first, although it can still be lost in sector 0.
 *
 * A failed flush breaks the order. It leaves the page clean, so the kernel may evict it, and read the old
 * sector from the disk for the next write.
 */
import { type DiskChange, type Survival, type Survivors, sectorBytes } from './disk-change.ts'

const zeros = Buffer.alloc(sectorBytes)

/**
 * Adds to `survivors` the sectors that persist with a later write.
 * @param changes Those of one file, in order, including the durable ones that follow a pending one.
 */
export function completeSectors(changes: readonly DiskChange[], survivors: Map<number, Survival>): void {
  /** By sector, the number of the next write that survives there. */
  const nextWrites = new Map<number, number>()
  for (const change of changes.toReversed()) {
    const { number, failedCount = Number.POSITIVE_INFINITY } = change
    const sectors = sectorsOf(change)
    const kept = new Set<number>()
    for (const [at, sector] of sectors.entries()) {
      const next = nextWrites.get(sector)
      const isCarried = next !== undefined && next < failedCount
      if (!isCarried && !survivesAt(change, at, survivors)) continue
      kept.add(at)
      nextWrites.set(sector, number)
    }
    if (kept.size > 0 && !change.isDurable) survivors.set(number, kept.size < sectors.length ? kept : 'whole')
  }
}

/**
 * Returns the `changes` of one file, with extra durable writes that zero each sector that a truncation
 * discarded and a surviving write then partly rewrote. Such a sector holds none of its old bytes, even if the
 * truncation's new size is lost.
 */
export function zeroDiscardedSectors(changes: readonly DiskChange[], survivors: Survivors): DiskChange[] {
  const rewritten = new Set<number>()
  const reversed: DiskChange[] = []
  for (const change of changes.toReversed()) {
    reversed.push(change)
    const sectors = sectorsOf(change)
    // Only the first and last sectors of a write can keep old bytes. It overwrites the others entirely.
    for (const at of sectors.length > 0 ? [0, sectors.length - 1] : [])
      if (survivesAt(change, at, survivors)) rewritten.add((sectors[at] as number) * sectorBytes)
    if (change.kind !== 'size' || !change.isExplicit) continue
    for (const offset of rewritten) {
      if (offset < change.size) continue
      reversed.push({ ...change, kind: 'data', offset, bytes: zeros, isDurable: true })
      rewritten.delete(offset)
    }
  }
  return reversed.reverse()
}

/** Returns the sectors of its file that a change writes to. */
function sectorsOf(change: DiskChange): number[] {
  if (change.kind !== 'data' || change.bytes.length === 0) return []
  const end = (change.offset + change.bytes.length) / sectorBytes
  const sectors: number[] = []
  for (let sector = Math.floor(change.offset / sectorBytes); sector < end; sector++) sectors.push(sector)
  return sectors
}

function survivesAt({ number, isDurable }: DiskChange, sector: number, survivors: Survivors): boolean {
  const survival = survivors.get(number)
  return isDurable || survival === 'whole' || (typeof survival === 'object' && survival.has(sector))
}
