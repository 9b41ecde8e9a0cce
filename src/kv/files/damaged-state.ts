/** Puts a state together from damaged files. */
import { CorruptionError } from '../../base/index.ts'
import { journalRemains } from '../../journal/index.ts'
import { type Baseline, decodeBaseline } from './baseline.ts'
import { MapState } from './map-state.ts'
import { redoBatch, type StatePlace } from './recover-state.ts'

/**
 * The newest state that can still be had: whole, as of one moment, and older than what was lost. The log has what came after it.
 * @throws {CorruptionError} its checkpoint is damaged, or nothing says what it is made of
 */
export async function recoverDamagedState({
  directory,
  log,
  checkpoints,
}: StatePlace): Promise<{ readonly baseline: Baseline; readonly state: MapState }> {
  const at = { log, kind: 'state machine' } as const
  let baseline: Baseline | undefined
  for (const segment of journalRemains(directory, at)) {
    for (const body of [segment.baseline?.body, ...segment.records.map((record) => record.body)])
      baseline = (body && decodeBaseline(body)) ?? baseline
  }
  if (baseline === undefined) throw new CorruptionError({ log }, 'no record says what the state is made of')
  const { checkpoint, from } = baseline
  const state = checkpoint === undefined ? new MapState() : await checkpoints.read(checkpoint, true)
  for (const { sequence, records } of journalRemains(directory, at)) {
    for (const { offset, body } of records) {
      const isNeeded = sequence > from.sequence || (sequence === from.sequence && offset >= from.offset)
      if (isNeeded && decodeBaseline(body) === undefined && !redoBatch(state, body))
        return { baseline, state }
    }
  }
  return { baseline, state }
}
