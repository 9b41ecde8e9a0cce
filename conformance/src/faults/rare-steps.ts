/**
 * Finds the steps in which a store compacts its files or starts a new one. What a crash leaves of such a step may
 * do no harm until the store makes the same step again:
 *
 *     write keys to compact -- kill -- restart -- delete a key -- append keys to compact -- rename it to data
 *                              '-- compact keeps the key ----------------------------------------'-- it is back
 */
import { groupBy } from '../core/group-by.ts'
import { isOpening } from '../recording/phases.ts'
import type { Recording, StorePoint } from '../recording/recording.ts'
import type { NameChange } from '../trace/recorder.ts'
import { compactionBytes } from './long-history.ts'

export interface RareStep {
  /** Shared by all occurrences, such as `rename to store/data`. */
  readonly kind: string
  /** The crash points at which the new file exists, but the step has not ended. Never empty. */
  readonly points: readonly StorePoint[]
  /** The number of calls after which to give up waiting for the next occurrence. */
  readonly maxCalls: number
}

/** A step that follows this share of all calls is repeated by the few calls that follow every crash. */
const routineShare = 0.5
/** A repetition may take a multiple of the calls that led to the step, and a few more. */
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
  const kinds = groupBy(listOccurrences(recording), ({ change }) => kindOf(recording, change) as string)
  const steps = Array.from(kinds, ([kind, occurrences]) =>
    occurrences.map(({ change, points }, at): RareStep => {
      const [previous = 0, own = 0] = [occurrences[at - 1]?.points, points].map(
        (members) => members?.at(-1)?.promises.at,
      )
      const calls = Math.min(limits.factor * (own - previous) + limits.extraCalls, limits.calls)
      return { kind, points, maxCalls: isOpening(change.phase) ? callsBeforeReopening : calls }
    }),
  )
  return steps
    .filter(({ length }) => length < routineShare * recording.scenario.steps.length)
    .sort((a, b) => b.length - a.length)
}

/** Checks whether a call of a restarted store has made the step again. */
export const hasRepeated = (restart: Recording, { kind }: RareStep): boolean =>
  restart.recorder.nameChanges.some((change) => !isOpening(change.phase) && kindOf(restart, change) === kind)

export const hasWrittenTooMuch = ({ syscalls }: Recording): boolean =>
  syscalls.reduce((sum, { written }) => sum + (written ? written.to - written.from : 0), 0) > limits.bytes
