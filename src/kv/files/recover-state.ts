/** Reconstructs the state from its checkpoint and journal without modifying any file. */

import { TimeSlice } from '../../base/index.ts'
import type { Path } from '../../files/index.ts'
import { commitsFrom, commitsSince, type FoundJournal, segmentCorruption } from '../../journal/index.ts'
import { advanceApplied, decodeAppliedEntry } from '../core/effects.ts'
import type { StateFormat } from '../core/values.ts'
import { StateIdentityMismatchError } from '../errors.ts'
import type { CheckpointFiles } from './checkpoint-files.ts'
import { MemoryState } from './memory-state.ts'
import { decodeRecoveryPoint, type RecoveryPoint } from './recovery-point.ts'

export interface RecoveredFileState {
  readonly journal: FoundJournal
  readonly recoveryPoint: RecoveryPoint
  readonly state: MemoryState
  readonly replayedEntries: number
}

export interface StateRecoveryContext {
  readonly directory: Path
  readonly log: string
  readonly checkpoints: CheckpointFiles
}

/**
 * Loads the newest checkpoint and replays the batches that follow it.
 *
 * @throws {CorruptionError} If the checkpoint or the journal is corrupt.
 * @throws {FormatVersionError} If a file has an unsupported format version.
 * @throws {StateIdentityMismatchError} If the state was created with settings other than `format`.
 */
export async function recoverState(
  context: StateRecoveryContext,
  journal: FoundJournal,
  format?: StateFormat,
): Promise<RecoveredFileState> {
  const { directory, log, checkpoints } = context
  const identity = { log, kind: 'state machine' } as const
  const recoveryPoint = latestRecoveryPoint(journal)
  if (format !== undefined) assertSameFormat(log, recoveryPoint.format, format)
  const { checkpoint, from } = recoveryPoint
  // Prefetch if the replay spans several segments, because it is then likely to touch most pages.
  const prefetch = journal.sequence > from.sequence
  const state = checkpoint === undefined ? new MemoryState() : await checkpoints.read(checkpoint, prefetch)
  const { index } = state.metadata.applied
  try {
    await replayCommits(log, commitsSince(directory, identity, journal, from), state)
  } catch (error) {
    state.release()
    throw error
  }
  return { journal, recoveryPoint, state, replayedEntries: state.metadata.applied.index - index }
}

async function replayCommits(
  log: string,
  commits: ReturnType<typeof commitsSince>,
  state: MemoryState,
): Promise<void> {
  const slice = new TimeSlice()
  for (const { sequence, records } of commits) {
    for (const { offset, body } of records) {
      if (decodeRecoveryPoint(body) !== undefined || replayBatch(state, body)) continue
      throw segmentCorruption(
        log,
        sequence,
        `has a malformed or out-of-sequence batch at offset ${offset}`,
        offset,
      )
    }
    if (slice.isOver) await slice.next()
  }
}

export function latestRecoveryPoint({
  segmentCheckpoint: recoveryPoint,
  segment,
}: FoundJournal): RecoveryPoint {
  let newest = decodeRecoveryPoint(recoveryPoint.body) as RecoveryPoint
  for (const { records } of commitsFrom(segment, recoveryPoint.end))
    for (const { body } of records) newest = decodeRecoveryPoint(body) ?? newest
  return newest
}

/** Replays the entries of a batch record. Returns false if one is malformed or out of sequence. */
export function replayBatch(state: MemoryState, { buffer, byteOffset, length }: Buffer): boolean {
  // `subarray` is about twice as fast on a Uint8Array as on a Buffer.
  const body = new Uint8Array(buffer, byteOffset, length)
  for (let from = 0; from < body.length; ) {
    const found = decodeAppliedEntry(body, from)
    const { applied } = state.metadata
    if (found?.entry.index !== applied.index + 1) return false
    const { entry, to } = found
    state.replay(entry, advanceApplied(applied, entry, body.subarray(from, to)))
    from = to
  }
  return true
}

function assertSameFormat(log: string, found: StateFormat, requested: StateFormat): void {
  const [created, opened] = [describeFormat(found), describeFormat(requested)]
  if (created !== opened)
    throw new StateIdentityMismatchError(
      log,
      `the state was created ${created}, but is being opened ${opened}`,
    )
}

function describeFormat({ clusterId, isTtlEnabled }: StateFormat): string {
  return `for cluster ${JSON.stringify(clusterId)} with TTLs ${isTtlEnabled ? 'enabled' : 'disabled'}`
}
