/** Finds out what a state machine's files hold, and changes nothing. */

import { TimeSlice } from '../../base/index.ts'
import type { Path } from '../../files/index.ts'
import { commitsFrom, commitsSince, type FoundJournal, segmentDamage } from '../../journal/index.ts'
import { decodeAppliedEntry, rollOn } from '../core/effects.ts'
import type { StateFormat } from '../core/values.ts'
import { ForeignStateError } from '../errors.ts'
import { type Baseline, decodeBaseline } from './baseline.ts'
import type { CheckpointFiles } from './checkpoint-files.ts'
import { MapState } from './map-state.ts'

export interface FoundState {
  readonly journal: FoundJournal
  readonly baseline: Baseline
  readonly state: MapState
  readonly replayedEntries: number
}

export interface StatePlace {
  readonly directory: Path
  readonly log: string
  readonly checkpoints: CheckpointFiles
}

/**
 * @throws {CorruptionError} @throws {FormatVersionError} what is there is not what was written
 * @throws {ForeignStateError} it was created with another format than `format`
 */
export async function recoverState(
  place: StatePlace,
  journal: FoundJournal,
  format?: StateFormat,
): Promise<FoundState> {
  const { directory, log, checkpoints } = place
  const at = { log, kind: 'state machine' } as const
  const baseline = newestBaseline(journal)
  if (format !== undefined) assertSameFormat(log, baseline.format, format)
  const { checkpoint, from } = baseline
  // Whole segments are to be applied again, to keys that are anywhere.
  const isAllNeeded = journal.sequence > from.sequence
  const state = checkpoint === undefined ? new MapState() : await checkpoints.read(checkpoint, isAllNeeded)
  const { index } = state.head.applied
  try {
    await redoCommits(log, commitsSince(directory, at, journal, from), state)
  } catch (error) {
    state.release()
    throw error
  }
  return { journal, baseline, state, replayedEntries: state.head.applied.index - index }
}

async function redoCommits(
  log: string,
  commits: ReturnType<typeof commitsSince>,
  state: MapState,
): Promise<void> {
  const slice = new TimeSlice()
  for (const { sequence, records } of commits) {
    for (const { offset, body } of records) {
      if (decodeBaseline(body) !== undefined || redoBatch(state, body)) continue
      throw segmentDamage(log, sequence, `has a batch at ${offset} that does not fit the state`, offset)
    }
    if (slice.isOver) await slice.next()
  }
}

export function newestBaseline({ baseline, segment }: FoundJournal): Baseline {
  let newest = decodeBaseline(baseline.body) as Baseline
  for (const { records } of commitsFrom(segment, baseline.end))
    for (const { body } of records) newest = decodeBaseline(body) ?? newest
  return newest
}

/** Does again what a batch did: `body` has its entries, one after the other. False when they do not continue `state`. */
export function redoBatch(state: MapState, { buffer, byteOffset, length }: Buffer): boolean {
  // Its parts are made in half the time that those of a Buffer take.
  const body = new Uint8Array(buffer, byteOffset, length)
  for (let from = 0; from < body.length; ) {
    const found = decodeAppliedEntry(body, from)
    const { applied } = state.head
    if (found?.entry.index !== applied.index + 1) return false
    const { entry, to } = found
    state.redo(entry, rollOn(applied, entry, body.subarray(from, to)))
    from = to
  }
  return true
}

function assertSameFormat(log: string, found: StateFormat, asked: StateFormat): void {
  const [was, is] = [describe(found), describe(asked)]
  if (was !== is) throw new ForeignStateError(log, `it was created ${was}, and is opened ${is}`)
}

function describe({ clusterId, isTtlEnabled }: StateFormat): string {
  return `for cluster ${JSON.stringify(clusterId)} with times to live ${isTtlEnabled ? 'enabled' : 'disabled'}`
}
