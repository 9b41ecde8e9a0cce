/**
 * Finds the steps in which a store compacts its files or starts a new one. What a crash leaves of such a step may
 * do no harm until the store makes the same step again:
 *
 *     write keys to compact -- kill -- restart -- delete a key -- append keys to compact -- rename it to data
 *                              '-- compact keeps the key ----------------------------------------'-- it is back
 */
import { isOpening } from '../recording/phases.ts'
import type { Recording, StorePoint } from '../recording/recording.ts'
import type { StoreSyscall } from '../recording/store-syscalls.ts'
import type { NameChange } from '../trace/recorder.ts'
import { compactionBytes } from './long-history.ts'

export interface RareStep {
  /** Shared by all occurrences, such as `rename to store/data`. */
  readonly kind: string
  /** The crash points at which the new file exists, but the step has not ended. Never empty. */
  readonly points: readonly StorePoint[]
  /** The steps of its history since the previous occurrence, as a half-open range. */
  readonly leadIn: { readonly from: number; readonly to: number }
  /** The most calls that a repetition may make. */
  readonly maxCalls: number
}

/** A step that follows this share of all calls is repeated by the few calls that follow every crash. */
const routineShare = 0.5
/** A repetition may take a multiple of the calls and of the bytes that led to the step, and a few more calls. */
const limits = { factor: 3, extraCalls: 50, calls: 1500, bytes: 4 * compactionBytes }
/** A step in `open` or `close` is repeated by the reopening that ends the history. */
const callsBeforeReopening = 4

function kindOf({ recorder: { roles } }: Recording, { origin }: NameChange): string | undefined {
  if (origin.operation === 'rename') return `rename to ${roles.ofPath(origin.newPath ?? '')}`
  return origin.operation === 'creation' ? `creation of ${roles.ofPath(origin.path)}` : undefined
}

/** Pairs each rename with the creation of its file. A file that is not renamed stands for its whole call. */
function listOccurrences(recording: Recording): { change: NameChange; points: StorePoint[] }[] {
  const { points } = recording
  const creations = new Map<string, NameChange>()
  const found = new Map<NameChange, StorePoint[]>()
  for (const change of recording.recorder.nameChanges) {
    const { origin, phase, pointsBefore } = change
    if (origin.operation === 'creation') {
      creations.set(origin.path, change)
      let end = pointsBefore
      while (points[end]?.isAcknowledgement === false) end += 1
      if (!isOpening(phase)) found.set(change, points.slice(pointsBefore, end))
    } else if (origin.operation === 'rename') {
      const creation = creations.get(origin.path)
      if (creation === undefined) continue
      found.delete(creation)
      found.set(change, points.slice(creation.pointsBefore, pointsBefore))
    }
  }
  return Array.from(found, ([change, points]) => ({ change, points })).filter(
    ({ points }) => (points.at(-1)?.promises.oracle.acknowledged ?? 0) > 0,
  )
}

/** Lists the occurrences of each kind of step. The rarest kind comes last. */
export function listRareSteps(recording: Recording): RareStep[][] {
  const kinds = Map.groupBy(listOccurrences(recording), ({ change }) => kindOf(recording, change) as string)
  const steps = Array.from(kinds, ([kind, occurrences]) =>
    occurrences.map(({ change, points }, at): RareStep => {
      const [previous = 0, own = 0] = [occurrences[at - 1]?.points, points].map(
        (members) => members?.at(-1)?.promises.at,
      )
      const maxCalls = isOpening(change.phase) ? callsBeforeReopening : limits.calls
      return { kind, points, leadIn: { from: previous, to: own + 1 }, maxCalls }
    }),
  )
  return steps
    .filter(({ length }) => length < routineShare * recording.scenario.steps.length)
    .sort((a, b) => b.length - a.length)
}

/** Checks whether a call of a restarted store has made the step again. */
export const hasRepeated = (restart: Recording, { kind }: RareStep): boolean =>
  restart.recorder.nameChanges.some((change) => !isOpening(change.phase) && kindOf(restart, change) === kind)

const countBytes = (syscalls: readonly StoreSyscall[]): number =>
  syscalls.reduce((sum, { written }) => sum + (written ? written.to - written.from : 0), 0)

/**
 * Returns a check of whether to give up waiting for the step. Either the number of calls or that of bytes may
 * trigger the step, so both must have passed their limits.
 */
export function limitRepetition({
  points,
  leadIn,
}: RareStep): (restart: Recording, calls: number) => boolean {
  const { syscalls } = (points[0] as StorePoint).promises.recording
  const maxCalls = limits.factor * (leadIn.to - leadIn.from) + limits.extraCalls
  const maxBytes =
    limits.factor * countBytes(syscalls.filter(({ at }) => at >= leadIn.from && at < leadIn.to))
  return (restart, calls) => {
    const bytes = countBytes(restart.syscalls)
    return bytes > limits.bytes || (calls >= maxCalls && bytes >= maxBytes)
  }
}
