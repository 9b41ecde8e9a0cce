/** Tells a sync that a store lacks from one that a fault has kept it from reaching. */
import type { StorePoint } from '../recording/recording.ts'

/** Overlapping calls end together, because any of them may be the one that syncs. */
export const endsCall = ({ isAcknowledgement, promises }: StorePoint): boolean =>
  isAcknowledgement && promises.oracle.events.at(-1)?.kind !== 'part-durable'

/**
 * Returns the numbers of the changes that the call in progress at `point` has made, and syncs later in its
 * recording. A fault at `point` leaves them unsynced, although the call is correct.
 */
export function findMissedSyncs(point: StorePoint): ReadonlySet<number> {
  const at = point.siblings.indexOf(point)
  const siblings = point.siblings as readonly StorePoint[]
  const start = siblings.slice(0, at + 1).findLast(endsCall)?.disk.changeCount ?? 0
  const end = siblings.slice(at).find(endsCall) ?? siblings.at(-1) ?? point
  const neverSynced = new Set(end.disk.pending().map(({ number }) => number))
  const unsynced = point.disk.pending().map(({ number }) => number)
  return new Set(unsynced.filter((number) => number >= start && !neverSynced.has(number)))
}
