import type { Protocol } from '../cluster/index.ts'
import { Dice } from './dice.ts'
import { type ClientRequest, type FaultEvent, type FaultSchedule, lastingFaults } from './fault-schedule.ts'
import { faultScenarios, type SimulatedFault, type WeightedScenario, workload } from './scenarios.ts'

export interface ScheduleOptions {
  readonly commands: (random: () => number) => unknown
  readonly protocol?: Protocol | undefined
  readonly members?: number | undefined
  readonly faults?: readonly SimulatedFault[] | undefined
}

export function generateSchedule(seed: number, options: ScheduleOptions): FaultSchedule {
  const dice = new Dice(seed, 'schedule')
  const { protocol = 'raft' } = options
  const members = options.members ?? dice.pick([1, 2, 3, 3, 3, 4, 5])
  const faults = options.faults ?? selectSwarm(dice, Object.keys(faultScenarios) as SimulatedFault[])
  const request = requestSource(seed, options)
  const probe = (): ClientRequest => ({ ...request(), hasKey: true, abortSteps: undefined })
  const durationSteps = dice.integer(150, dice.pick([300, 300, 600]))
  const scenarios = [...workload, ...faults.map((fault) => faultScenarios[fault])]
  const victim = new Dice(seed, 'victim').integer(1, members)
  const schedule = {
    seed,
    members,
    tuning: {
      protocol,
      timeoutMs: dice.pick([2000, 4000]),
      maxPendingBytes: dice.pick([4096, 1024 * 1024]),
      snapshotAfterBytes: dice.pick([300, 1000, 3000, 10_000]),
      checkpointAfterEntries: dice.pick([2, 10, 100]),
      maxRetainedLogBytes: dice.pick([0, 2000, undefined]),
      blockingWrites: protocol === 'raft' ? dice.chance(0.7) : undefined,
      // The smallest piece holds one entry, so that short partitions also end in a catch-up.
      pieceBytes: protocol === 'paxos' ? dice.pick([256, 256, 1024, 2048, undefined]) : undefined,
    },
    segmentBytes: dice.pick([8192, 32_768]),
    maxSkewMs: dice.pick([50, 5000, 100_000_000]),
    turnsPerStep: dice.pick([2, 4]),
    durationSteps,
    events: generateEvents(dice, { victim, members, durationSteps, scenarios, request }),
    lastingFault: dice.pick(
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
export function selectSwarm<Fault>(dice: Dice, faults: readonly Fault[]): Fault[] {
  const share = dice.pick([0.15, 0.3, 0.5])
  return faults.filter(() => dice.chance(share))
}

function requestSource(seed: number, { commands }: ScheduleOptions): () => ClientRequest {
  const dice = new Dice(seed, 'requests')
  const keyedShare = dice.pick([0, 0.5, 0.5, 1])
  let number = 0
  return () => ({
    number: ++number,
    command: commands(dice.fraction),
    hasKey: dice.chance(keyedShare),
    abortSteps: dice.chance(0.05) ? dice.integer(1, 10) : undefined,
  })
}

interface EventOptions extends Pick<FaultSchedule, 'members' | 'durationSteps'> {
  readonly victim: number
  readonly scenarios: readonly WeightedScenario[]
  readonly request: () => ClientRequest
}

function generateEvents(
  dice: Dice,
  { victim, members, durationSteps, scenarios, request }: EventOptions,
): FaultEvent[] {
  const urn = scenarios.flatMap(([weight, compose]) => Array.from({ length: weight }, () => compose))
  const ids = Array.from({ length: members }, (_, index) => index + 1)
  const events: FaultEvent[] = []
  // Most runs let the cluster form first, because little else can happen until it has.
  for (let at = dice.pick([0, 60, 60]); at < durationSteps; at += dice.integer(0, 10)) {
    const member = dice.pick(ids)
    dice.pick(urn)({
      dice,
      ids,
      member,
      victim,
      other: dice.pick(ids.filter((id) => id !== member)) ?? member,
      target: dice.pick([member, member, 'leader']),
      request,
      add: (target, action, afterSteps = 0) =>
        events.push({ ...action, at: at + afterSteps, member: target }),
    })
  }
  return events.sort((a, b) => a.at - b.at)
}
