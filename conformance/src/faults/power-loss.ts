/**
 * The power goes, at any moment. What a disk may hold then is worked out from the system calls of the
 * storage, see `holdfast/disk`.
 */

import { DiskState } from 'holdfast/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { type Step, seeded } from '../core/draw.ts'
import type { Event } from '../core/judge.ts'
import { inScratch } from '../core/scratch.ts'
import { drawSteps } from './draw-steps.ts'
import type { Ending, Target, Trial } from './ending.ts'
import { kindOf, type Loss, PoweredLife, tellFailure } from './powered-life.ts'
import { Rarest } from './rarest.ts'
import { whyNotRecorded } from './recorder.ts'
import { stepsAfter } from './try-disk.ts'

/** Storage is opened again on so many of the disks that one history has left. */
const restartsMax = 8

/** As the end of a trial: it was not the first process that lost too much. */
const restarted = 1

interface Effort {
  /** What was tried, so that the rest comes first. */
  readonly tried: Rarest
  readonly restarted: Rarest
  readonly signal?: AbortSignal
}

/**
 * The storage loses its power at each moment of a history. Then other processes open what was left, one after the other, and lose the power in
 * their turn: after a loss of power, or after a kill, when they find what was not synced, show it, and may not lose it any more. Each yields a
 * trial.
 */
async function* lose(target: Target, steps: readonly Step[], effort: Effort): AsyncGenerator<Trial> {
  const { volatileFiles = [], syncsOnOpen = false, needsJournal } = await loadAdapter(target.adapterUrl)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const shown = new Map<string, Promise<Event>>()
  const options = {
    ...{
      target,
      subject,
      shown,
      rarest: effort.tried,
      signal: effort.signal,
      volatileFiles: new Set(volatileFiles),
    },
    ...{ draw: seeded(steps.length), disksPerMoment: 12 },
  }
  let disks = 0
  const trialOf = ({ failure }: PoweredLife, end: readonly number[]): Trial => {
    const counts = { disks: shown.size - disks }
    disks = shown.size
    return { finding: failure?.finding, steps, end, told: tellFailure(failure), counts }
  }
  const life = new PoweredLife(options)
  await inScratch((root) => life.run(root, { steps }, DiskState.empty(needsJournal)))
  yield trialOf(life, [])
  const losses = byKind(life.losses.filter((loss) => syncsOnOpen || !isKill(loss)))
  for (const loss of effort.restarted.choose(losses, restartsMax)) {
    const judge = loss.judge.copy()
    judge.witness((await shown.get(loss.hash)) as Event)
    const order = { seed: 1, length: 3, start: judge.now, from: stepsAfter }
    const next = new PoweredLife({ ...options, disksPerMoment: 6 }, loss.judge.copy())
    const history = { ...order, steps: drawSteps(subject, order) }
    await inScratch((root) => next.run(root, history, isKill(loss) ? loss.disk : loss.left))
    yield trialOf(next, [restarted])
  }
}

/** Everything is there that was not synced, as after a kill. */
function isKill({ disk, survivors }: Loss): boolean {
  return disk.pending().every(({ number }) => survivors.get(number) === 'whole')
}

/** One of each kind, by the calls that were lost and those that were not. */
function byKind(losses: readonly Loss[]): Map<string, Loss> {
  const kinds = new Map(losses.map((loss) => [kindOf(loss), loss]))
  // Everything was synced.
  kinds.delete('')
  return kinds
}

export const powerLoss: Ending = {
  name: 'power-loss',
  whyNot: whyNotRecorded,
  async *trials(target, seed, signal) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const effort = { tried: new Rarest(), restarted: new Rarest(), signal }
    for (let at = 0; !signal.aborted; at++)
      yield* lose(target, drawSteps(subject, { seed: seed + at, length: 6 + 3 * at }), effort)
  },
  async again(target, steps, [end]) {
    let last: Trial | undefined
    for await (const trial of lose(target, steps, { tried: new Rarest(), restarted: new Rarest() })) {
      last = trial
      if (trial.finding !== undefined || end !== restarted) break
    }
    return last as Trial
  },
}
