/** Says what a power failure left of one call, which the disk model may hold as several changes. */
import type { DiskChange, Survivors } from 'holdfast/internal/disk'

interface CallFate {
  readonly fate: 'persisted' | 'torn' | 'lost'
  /** Explains a state in which the data and the size of the file disagree. */
  readonly remark?: string
}

/** Returns the text that all changes of a call share. */
export const callOf = ({ text }: DiskChange): string => text.replace(/, the new size$/, '')

export function describeFate(changes: readonly DiskChange[], survivors: Survivors): CallFate {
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
  if (size === 'lost') return { fate: size, remark: 'its new size was not written' }
  if (size === 'torn') return { fate, remark: `the file grew only to ${survivors.get(last.number)} bytes` }
  return data === 'lost' ? { fate: data, remark: 'the file grew without the data' } : { fate }
}
