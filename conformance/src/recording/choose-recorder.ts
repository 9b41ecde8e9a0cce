/** Decides what records the calls of a store. */
import { loadSubject } from '../core/adapter.ts'
import { drawSteps } from '../core/draw-steps.ts'
import { straceProblem } from '../trace/strace.ts'
import type { NodeTracer } from './node-tracer.ts'
import { newScenario, Recording } from './recording.ts'
import type { RecorderName, Target } from './target.ts'

export interface RecorderChoice extends Pick<Target, 'fallsBackToStrace'> {
  readonly recorder: RecorderName
  /** Why the `node` recorder would not do, if it was tried. */
  readonly recorderReason?: string | undefined
  /** Why the store cannot be recorded here, if it cannot. strace on another host could record it. */
  readonly obstacle?: string | undefined
}

/**
 * Prefers the `node` recorder, which is faster and can inject an error into one exact call. A short trial
 * history shows whether that recorder sees everything that the store does. If it does not, strace is chosen.
 * If strace is unavailable, the `node` recorder is still usable as long as the code that it cannot see, such
 * as a native addon, leaves the store's files alone.
 *
 * @param target Its `recorder`, if any, is the user's choice.
 */
export async function chooseRecorder(target: Target): Promise<RecorderChoice> {
  if (target.recorder === 'strace') return { recorder: 'strace', obstacle: straceProblem() }
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const steps = drawSteps(subject, { seed: 1, length: 10, without: ['crash', 'reopen'] })
  const probe = await Recording.attempt(await newScenario({ ...target, recorder: 'node' }, steps))
  const { blindSpot } = probe
  const { unseenActivity } = probe.tracer as NodeTracer
  const reason = unseenActivity ? `the store ${unseenActivity}` : blindSpot
  const problem = target.recorder === 'node' ? 'only strace can record that' : straceProblem()
  if (reason === undefined) return { recorder: 'node', fallsBackToStrace: problem === undefined }
  if (problem === undefined) return { recorder: 'strace', recorderReason: reason }
  return { recorder: 'node', obstacle: unseenActivity && blindSpot && `${reason}, and ${problem}` }
}
