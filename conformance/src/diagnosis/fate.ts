/** Says what a power failure left of each call, which the disk model may hold as several changes. */
import { type DiskChange, type Survivors, sectorBytes } from 'holdfast/internal/disk'
import type { Fate, TraceStep } from '../core/trace-steps.ts'
import { formatOrigin } from '../trace/origin.ts'
import type { TimelineMark } from '../trace/recorder.ts'
import { markOf } from './crash.ts'
import type { FailingState } from './failing-state.ts'
import type { Verdict } from './verdict.ts'
import { listZeroedRanges } from './zeros.ts'

interface CallFate {
  readonly fate: Fate
  /** Explains a state in which the data and the size of the file disagree. */
  readonly remark?: string
}

/** Adds the fate of each unsynced call to the trace and the timeline. */
export function describeState({ crash, pending, lost, survivors, verdict }: FailingState): Verdict {
  const marks = crash.point.marks()
  const calls = Map.groupBy(
    pending,
    (change) => `${markOf(marks, change)?.firstChange} ${formatOrigin(change.origin)}`,
  )
  const fates = new Map<TimelineMark | undefined, TimelineMark['fate']>()
  const details: TraceStep[] = []
  for (const changes of calls.values()) {
    const [first] = changes as [DiskChange]
    const fileBytes = verdict.disk?.contentOf(first.node)?.size ?? 0
    const { fate, remark } = describeFate(changes, survivors, fileBytes)
    if (fate !== 'persisted') fates.set(markOf(marks, first), fate)
    const hasZeros = changes.some(
      (change) =>
        survivors.get(change.number) !== 'whole' && listZeroedRanges(change, verdict.disk).length > 0,
    )
    const remarks = [remark, hasZeros && 'the lost bytes read as zeros'].filter(Boolean).join('; ')
    details.push({ kind: 'change', fate, text: `${formatOrigin(first.origin)}${remarks && ` (${remarks})`}` })
  }
  const { stop, phase, disk } = crash.point
  const text = lost.length > 0 ? 'power failure' : stop
  return {
    ...verdict,
    trace: [...verdict.trace, ...(lost.length > 0 ? details : [])],
    timeline: [
      ...marks.map((mark) => ({ ...mark, fate: fates.get(mark) })),
      { kind: 'crash', text, phase, firstChange: disk.changeCount },
    ],
  }
}

/** @param fileBytes The size of the call's file after the power failure. */
function describeFate(changes: readonly DiskChange[], survivors: Survivors, fileBytes: number): CallFate {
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
