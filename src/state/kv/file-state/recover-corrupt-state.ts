import { CorruptionError } from '../../../base/index.ts'
import { salvageJournal } from '../../../storage/journal/index.ts'
import { replayBatch } from './batch-record.ts'
import { MemoryState } from './memory-state.ts'
import type { StateRecoveryContext } from './recover-state.ts'
import { decodeRecoveryPoint, type RecoveryPoint } from './recovery-point.ts'

/**
 * Salvages the newest consistent state from a corrupt journal by replaying batches up to the first gap. Later
 * entries must be reapplied from the consensus log.
 *
 * @throws {CorruptionError} If the checkpoint is corrupt or no recovery point is readable.
 */
export async function recoverCorruptState({
  directory,
  log,
  checkpoints,
}: StateRecoveryContext): Promise<{ readonly recoveryPoint: RecoveryPoint; readonly state: MemoryState }> {
  const identity = { log, kind: 'state machine' } as const
  let recoveryPoint: RecoveryPoint | undefined
  for (const segment of salvageJournal(directory, identity)) {
    const bodies = segment.commits.flatMap(({ records }) => records.map(({ body }) => body))
    for (const body of [segment.segmentSummary?.body, ...bodies])
      recoveryPoint = (body && decodeRecoveryPoint(log, body)) ?? recoveryPoint
  }
  if (recoveryPoint === undefined)
    throw new CorruptionError({ log }, 'the journal has no readable recovery point')
  const { checkpoint, from } = recoveryPoint
  const state = checkpoint === undefined ? new MemoryState() : await checkpoints.read(checkpoint)
  for (const { sequence, commits } of salvageJournal(directory, identity)) {
    for (const { offset, body } of commits.flatMap(({ records }) => records)) {
      const isNeeded = sequence > from.sequence || (sequence === from.sequence && offset >= from.offset)
      if (isNeeded && decodeRecoveryPoint(log, body) === undefined && !replayBatch(state, body))
        return { recoveryPoint, state }
    }
  }
  return { recoveryPoint, state }
}
