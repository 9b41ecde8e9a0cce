/** Checks a crash state, and traces a violation to the lost changes that cause it. */
import type { DiskChange, DiskState, Survivors } from 'holdfast/disk'
import type { Violation } from '../core/oracle.ts'
import { isHang } from '../core/watchdog.ts'
import { maskNumbers } from '../trace/file-roles.ts'
import type { CrashPoint, TimelineMark } from '../trace/recorder.ts'
import { groupBy, withChanges } from './crash-states.ts'
import type { Verdict } from './fault-mode.ts'

type Point = CrashPoint<unknown>
type Check = (disk: DiskState, crash: 'kill' | 'power failure') => Promise<Verdict>

/** Describes a violation without the paths, numbers and data that vary between its occurrences. */
export function describeSymptom({ rule, text }: Violation): string {
  if (rule !== 'unusable' && !/^the \w+( of step \d+)? threw/.test(text))
    return { lost: 'missing data', 'wrong-result': 'a wrong result' }[rule as string] ?? 'wrong data'
  const general = text
    .replaceAll(/Error: (Before replying to \w+, )?|\S*\/holdfast-\w+\//g, (found) =>
      found.endsWith('/') ? '' : 'Error: ',
    )
    .replaceAll(/ Error:|(?<!\w)b?["'].*|\n.*/gs, '')
  return `"${maskNumbers(general.replaceAll(/0x[\da-f]+/g, '#'))
    .slice(0, 120)
    .trim()}"`
}

/**
 * Like {@link describeSymptom}, but omits the error, because one torn write can cause many different ones.
 */
export function describeEffect(violation: Violation): string {
  const symptom = describeSymptom(violation)
  if (/^"(open|read) failed|^"the process/.test(symptom)) return 'an unreadable store'
  return symptom.startsWith('"the call') ? 'a failed call' : symptom
}

/** @param fault The fault that preceded the crash, such as an I/O error. */
export async function diagnose(
  point: Point,
  chosen: Survivors,
  check: Check,
  fault?: string,
): Promise<Verdict> {
  const pending = point.disk.pending()
  const lostIn = (kept: Survivors) => pending.filter(({ number }) => kept.get(number) !== 'whole')
  const run = async (kept: Survivors): Promise<Verdict> => {
    const disk = point.disk.afterPowerLoss(kept)
    return { ...(await check(disk, lostIn(kept).length > 0 ? 'power failure' : 'kill')), disk }
  }
  let survivors = chosen
  let verdict = await run(survivors)
  if (verdict.violation === undefined) return verdict
  /** Returns whether the store still fails with the changes in `kept`, and if so, keeps that crash state. */
  const failsWith = async (kept: Survivors): Promise<boolean> => {
    if (lostIn(kept).length === lostIn(survivors).length || isHang(verdict.violation?.text)) return true
    const next = await run(kept)
    if (next.violation !== undefined) [survivors, verdict] = [kept, next]
    return next.violation !== undefined
  }
  await failsWith(withChanges(survivors, pending))
  const failsOnExt4 = await failsWith(point.disk.complete(survivors, 'ext4'))
  const marks = point.marks()
  const groups = groupBy(
    lostIn(survivors),
    (change) => `${point.roles.ofChange(change)} ${acknowledgedPhase(marks, change)}`,
  )
  for (const group of groups.size > 1 ? [...groups.values()].reverse() : []) {
    const kept = withChanges(survivors, group)
    if (lostIn(kept).length > 0) await failsWith(failsOnExt4 ? point.disk.complete(kept, 'ext4') : kept)
  }
  const lost = lostIn(survivors)
  const isStrictPosix = lostIn(point.disk.complete(survivors, 'ext4')).length < lost.length
  const fateOf = ({ number }: DiskChange) => (survivors.has(number) ? 'torn' : 'lost')
  const fates = new Map(lost.toReversed().map((change) => [markOf(marks, change), fateOf(change)] as const))
  const details = pending.map(
    (change) => `${survivors.get(change.number) === 'whole' ? 'persisted' : fateOf(change)}: ${change.text}`,
  )
  const name = isStrictPosix ? lost.find(({ kind }) => kind === 'name') : undefined
  return {
    ...verdict,
    isStrictPosix,
    cause: name
      ? `no directory sync after the ${point.roles.ofChange(name)}`
      : describeCause(point, lost, verdict.violation as Violation, fault),
    trace: [...verdict.trace, ...new Set(lost.length > 0 ? details : [])],
    timeline: marks.map((mark) => ({ ...mark, fate: fates.get(mark) })),
  }
}

function describeCause(
  point: Point,
  lost: readonly DiskChange[],
  violation: Violation,
  fault?: string,
): string {
  if (isHang(violation.text)) return `a hang after ${fault ?? `a crash during ${point.phase}`}`
  const [first] = lost
  const symptom = describeSymptom(violation)
  if (fault !== undefined && (first === undefined || lost.some(({ hasFailed }) => hasFailed)))
    return `${describeEffect(violation)} after ${fault}`
  // Name the interrupted call if the symptom has no error message that could identify the bug.
  const during = point.phase === 'creation' || !symptom.startsWith('"') ? ` during ${point.phase}` : ''
  if (first === undefined) return `${symptom} after a kill${during}`
  const phase = acknowledgedPhase(point.marks(), first)
  if (phase !== undefined) return `${phase} leaves its ${point.roles.ofChange(first)} unsynced`
  return `${describeEffect(violation)} after an interrupted ${point.roles.ofChange(first)} during ${point.phase}`
}

const markOf = (marks: readonly TimelineMark[], { number }: DiskChange): TimelineMark | undefined =>
  marks.findLast(
    ({ firstChange, kind }) => firstChange <= number && (kind === 'write' || kind === 'directory'),
  )

/** Returns the phase in which `change` was made, or `undefined` if no acknowledgement followed it. */
function acknowledgedPhase(marks: readonly TimelineMark[], change: DiskChange): string | undefined {
  const acknowledgement = marks.findLast(({ kind }) => kind === 'acknowledgement')
  return change.number < (acknowledgement?.firstChange ?? 0) ? markOf(marks, change)?.phase : undefined
}
