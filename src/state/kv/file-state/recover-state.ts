/** Reconstructs the state from its checkpoint and journal without modifying any file. */

import type { Path } from '../../../base/files/index.ts'
import { TimeSlice } from '../../../base/index.ts'
import {
  commitsFrom,
  commitsSince,
  type FoundJournal,
  segmentCorruption,
} from '../../../storage/journal/index.ts'
import { replayBatch } from './batch-record.ts'
import type { CheckpointFiles } from './checkpoint-files.ts'
import { MemoryState } from './memory-state.ts'
import { decodeRecoveryPoint, type RecoveryPoint } from './recovery-point.ts'

export interface RecoveredFileState {
  readonly journal: FoundJournal
  readonly recoveryPoint: RecoveryPoint
  readonly state: MemoryState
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
 */
export async function recoverState(
  context: StateRecoveryContext,
  journal: FoundJournal,
): Promise<RecoveredFileState> {
  const { directory, log, checkpoints } = context
  const identity = { log, kind: 'state machine' } as const
  const recoveryPoint = latestRecoveryPoint(log, journal)
  const { checkpoint, from } = recoveryPoint
  const state = checkpoint === undefined ? new MemoryState() : await checkpoints.read(checkpoint)
  await replayCommits(log, commitsSince(directory, identity, journal, from), state)
  return { journal, recoveryPoint, state }
}

async function replayCommits(
  log: string,
  commits: ReturnType<typeof commitsSince>,
  state: MemoryState,
): Promise<void> {
  const slice = new TimeSlice()
  for (const { sequence, records } of commits) {
    for (const { offset, body } of records) {
      if (decodeRecoveryPoint(log, body) !== undefined || replayBatch(state, body)) continue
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

export function latestRecoveryPoint(log: string, { segmentSummary, segment }: FoundJournal): RecoveryPoint {
  let newest = decodeRecoveryPoint(log, segmentSummary.body) as RecoveryPoint
  for (const { records } of commitsFrom(segment, segmentSummary.end))
    for (const { body } of records) newest = decodeRecoveryPoint(log, body) ?? newest
  return newest
}
