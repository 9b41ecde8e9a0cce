/** Says what a power failure left of one call, which the disk model may hold as several changes. */
import { type DiskChange, type Survivors, sectorBytes } from 'holdfast/internal/disk'

interface CallFate {
  readonly fate: 'persisted' | 'torn' | 'lost'
  /** Explains a state in which the data and the size of the file disagree. */
  readonly remark?: string
}

/** Returns the text that all changes of a call share. */
export const callOf = ({ text }: DiskChange): string => text.replace(/, the new size$/, '')

/** @param fileBytes The size of the call's file after the power failure. */
export function describeFate(
  changes: readonly DiskChange[],
  survivors: Survivors,
  fileBytes: number,
): CallFate {
  const fateOf = (part: readonly DiskChange[]): CallFate['fate'] => {
    if (part.every(({ number }) => survivors.get(number) === 'whole')) return 'persisted'
    return part.some(({ number }) => survivors.has(number)) ? 'torn' : 'lost'
  }
  const fate = fateOf(changes)
  const last = changes.at(-1)
  if (fate === 'torn' && last?.kind === 'name') return { fate, remark: 'the file has both names' }
  if (fate !== 'torn' || last?.kind !== 'size') return { fate }
  const [data, size] = [fateOf(changes.slice(0, -1)), fateOf([last])]
  if (last.isExplicit) {
    // The zeros of a truncation lie beyond the new size.
    if (size === 'persisted') return { fate: size }
    const extent = data === 'persisted' ? 'the rest' : 'part of the rest'
    return {
      fate,
      remark: `the file kept its old size, but ${extent} of the block from byte ${last.size} was zeroed`,
    }
  }
  if (size === 'lost') {
    // The data counts as far as the file reaches, which it may by its old size or by that of a later write.
    if (!changes.some((change) => firstSurvivingByte(change, survivors) < fileBytes))
      return { fate: size, remark: 'its new size was not written' }
    if (fileBytes >= last.size) return { fate: data }
    return { fate, remark: `its new size was not written, so the file ends after ${fileBytes} bytes` }
  }
  if (size === 'torn') return { fate, remark: `the file grew only to ${survivors.get(last.number)} bytes` }
  return data === 'lost' ? { fate: data, remark: 'the file grew without the data' } : { fate }
}

/** Returns a position in the file, or `Infinity` if none of the change's data has survived. */
function firstSurvivingByte(change: DiskChange, survivors: Survivors): number {
  const survival = survivors.get(change.number)
  if (change.kind !== 'data' || survival === undefined) return Number.POSITIVE_INFINITY
  if (typeof survival !== 'object') return change.offset
  const sector = [...survival].reduce((first, at) => Math.min(first, at), Number.POSITIVE_INFINITY)
  return Math.max(change.offset, (Math.floor(change.offset / sectorBytes) + sector) * sectorBytes)
}
