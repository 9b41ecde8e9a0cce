import { SeededRandom } from '../../../failpoints/index.ts'
import type { Protocol } from '../../base/index.ts'
import {
  type ClientRequest,
  type FaultEvent,
  type FaultSchedule,
  lastingFaults,
  memberCrashSites,
} from './fault-schedule.ts'
import { faultScenarios, type SimulatedFault, type Stage, workload } from './scenarios.ts'

export interface ScheduleOptions {
  readonly commands: (random: () => number) => unknown
  readonly protocol?: Protocol | undefined
  readonly members?: number | undefined
  readonly faults?: readonly SimulatedFault[] | undefined
}

export function generateSchedule(seed: number, options: ScheduleOptions): FaultSchedule {
  const random = new SeededRandom(seed, 'schedule')
  const { protocol = 'raft' } = options
  const members = options.members ?? random.pick([1, 2, 3, 3, 3, 4, 5])
  const faults = options.faults ?? selectSwarm(random, Object.keys(faultScenarios) as SimulatedFault[])
  const request = requestSource(seed, options)
  const probe = (): ClientRequest => ({ ...request(), hasKey: true, abortSteps: undefined })
  const durationSteps = random.integer(150, random.pick([300, 300, 600]))
  const victim = new SeededRandom(seed, 'victim').integer(1, members)
  const schedule = {
    seed,
    members,
    tuning: {
      protocol,
      timeoutMs: random.pick([2000, 4000]),
      maxPendingBytes: random.pick([4096, 1024 * 1024]),
      snapshotAfterBytes: random.pick([300, 1000, 3000, 10_000]),
      controlRecordAfterEntries: random.pick([2, 10, 100]),
      maxRetainedLogBytes: random.pick([0, 2000, undefined]),
      blockingWrites: protocol === 'raft' ? random.chance(0.7) : undefined,
      // The smallest piece holds one entry, so that short partitions also end in a catch-up.
      pieceBytes: protocol === 'paxos' ? random.pick([256, 256, 1024, 2048, undefined]) : undefined,
    },
    segmentBytes: random.pick([8192, 32_768]),
    maxSkewMs: random.pick([50, 5000, 100_000_000]),
    turnsPerStep: random.pick([2, 4]),
    durationSteps,
    // Most runs let the cluster form first, because little else can happen until it has.
    events: generateEvents(
      random,
      { victim, members, faults, crashSites: memberCrashSites, request },
      random.pick([0, 60, 60]),
      durationSteps,
    ),
    lastingFault: random.pick(
      lastingFaults.filter((fault) => faults.includes('hung disk') || !fault.includes('disk')),
    ),
    lastingDelaySteps: faults.includes('slow links') ? 7 : 0,
    removesHealthyMember: faults.includes('wrong removal'),
    probes: { settled: probe(), degraded: probe(), repeated: probe(), healed: probe(), changed: probe() },
    endsWithChange: faults.includes('membership'),
  }
  // Give the last armed crash time to fire.
  const armed = schedule.events.findLast((event) => event.kind === 'crash' && event.site !== undefined)
  return { ...schedule, durationSteps: Math.max(durationSteps, (armed?.at ?? 0) + 50) }
}

/**
 * Enables a random subset of the faults. With all of them, the frequent ones would keep interrupting the
 * sequences that the rare ones need.
 *
 * @see Groce et al. 2012, Swarm Testing
 */
function selectSwarm<Fault>(random: SeededRandom, faults: readonly Fault[]): Fault[] {
  const share = random.pick([0.15, 0.3, 0.5])
  return faults.filter(() => random.chance(share))
}

function requestSource(seed: number, { commands }: ScheduleOptions): () => ClientRequest {
  const random = new SeededRandom(seed, 'requests')
  const keyedShare = random.pick([0, 0.5, 0.5, 1])
  let number = 0
  return () => ({
    number: ++number,
    command: commands(random.fraction),
    hasKey: random.chance(keyedShare),
    abortSteps: random.chance(0.05) ? random.integer(1, 10) : undefined,
  })
}

interface EventOptions extends Pick<Stage, 'victim' | 'faults' | 'crashSites' | 'request'> {
  readonly members: number
  /** The one scenario to repeat. Default: the workload, mixed with the scenarios of all `faults`. */
  readonly only?: SimulatedFault | undefined
}

/** Composes the scenarios that start in the steps `[from, to)`. */
export function generateEvents(
  random: SeededRandom,
  { victim, members, faults, crashSites, only, request }: EventOptions,
  from: number,
  to: number,
): FaultEvent[] {
  const scenarios = only
    ? [faultScenarios[only]]
    : [...workload, ...faults.map((fault) => faultScenarios[fault])]
  const urn = scenarios.flatMap(([weight, compose]) => Array.from({ length: weight }, () => compose))
  const ids = Array.from({ length: members }, (_, index) => index + 1)
  const events: FaultEvent[] = []
  for (let at = from; at < to; ) {
    let waitSteps: number | undefined
    const member = random.pick(ids)
    random.pick(urn)({
      random,
      faults,
      crashSites,
      ids,
      member,
      victim,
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
