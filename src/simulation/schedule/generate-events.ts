import type { SeededRandom } from '../../../failpoints/index.ts'
import type { FaultEvent } from './fault-schedule.ts'
import type { Stage, WeightedScenario } from './scenarios.ts'

interface EventOptions<Own> extends Pick<Stage, 'faults' | 'crashSites' | 'request'> {
  readonly members: number
  readonly scenarios: readonly WeightedScenario<Stage<Own>>[]
}

/** Composes the scenarios that start in the steps `[from, to)`. */
export function generateEvents<Own>(
  random: SeededRandom,
  { members, faults, crashSites, scenarios, request }: EventOptions<Own>,
  from: number,
  to: number,
): FaultEvent<Own>[] {
  const urn = scenarios.flatMap(([weight, compose]) => Array.from({ length: weight }, () => compose))
  const ids = Array.from({ length: members }, (_, index) => index + 1)
  const events: FaultEvent<Own>[] = []
  for (let at = from; at < to;) {
    let waitSteps: number | undefined
    const member = random.pick(ids)
    random.pick(urn)({
      random,
      faults,
      crashSites,
      ids,
      member,
      other: random.pick(ids.filter((id) => id !== member)) ?? member,
      target: random.pick([member, member, 'leader']),
      request,
      add: (target, action, afterSteps = 0) =>
        events.push({ ...action, at: at + afterSteps, member: target }),
      wait: (steps) => {
        waitSteps = steps
      },
    })
    at += waitSteps ?? random.integer(0, 10)
  }
  return events.sort((a, b) => a.at - b.at)
}
