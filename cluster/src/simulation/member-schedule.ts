import type { Protocol } from 'holdfast/internal'
import { SeededRandom } from 'holdfast/internal'
import {
  type ClientRequest,
  type CrashSites,
  type FaultSchedule,
  generateEvents,
  lastingFaults,
  type Stage,
  workload,
} from 'holdfast/internal/simulation'
import type { MemberAction } from './member-actions.ts'
import { memberScenarios, type SimulatedFault } from './member-scenarios.ts'

export interface MemberSchedule extends FaultSchedule<MemberAction> {
  readonly tuning: {
    readonly protocol: Protocol
    readonly timeoutMs: number
    readonly maxPendingBytes: number
    readonly snapshotAfterBytes: number
    readonly controlRecordAfterEntries: number
    readonly maxRetainedLogBytes: number | undefined
    readonly blockingWrites: boolean | undefined
    readonly pieceBytes: number | undefined
  }
  /** Whether the operator then tries to remove a healthy member instead of a broken one. */
  readonly removesHealthyMember: boolean
  /** Whether a membership change is disturbed just before the minority breaks. */
  readonly endsWithChange: boolean
  /** The requests that test for progress after the fault phase. */
  readonly probes: Readonly<Record<'settled' | 'degraded' | 'repeated' | 'healed' | 'changed', ClientRequest>>
}

export const memberCrashSites: CrashSites = {
  all: [
    'replica.open.checked',
    'replica.apply.after',
    'replica.control_record.captured',
    'replica.control_record.written',
    'replica.snapshot.before',
    'replica.purge.before',
    'replica.install.committed',
    'replica.install.after',
  ],
  install: ['replica.install.committed', 'replica.install.after'],
}

export interface ScheduleOptions {
  readonly commands: (random: () => number) => unknown
  readonly protocol?: Protocol | undefined
  readonly members?: number | undefined
  readonly faults?: readonly SimulatedFault[] | undefined
}

export function generateSchedule(seed: number, options: ScheduleOptions): MemberSchedule {
  const random = new SeededRandom(seed, 'schedule')
  const { protocol = 'raft' } = options
  const members = options.members ?? random.pick([1, 2, 3, 3, 3, 4, 5])
  const faults = options.faults ?? selectSwarm(random, Object.keys(memberScenarios) as SimulatedFault[])
  const request = requestSource(seed, options)
  const probe = (): ClientRequest => ({ ...request(), hasKey: true, abortSteps: undefined })
  const durationSteps = random.integer(150, random.pick([300, 300, 600]))
  const victim = new SeededRandom(seed, 'victim').integer(1, members)
  const scenarios = [...workload, ...faults.map((fault) => memberScenarios[fault])].map(
    ([weight, compose]) => [weight, (stage: Stage<MemberAction>) => compose({ ...stage, victim })] as const,
  )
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
      { members, faults, crashSites: memberCrashSites, scenarios, request },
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

/** Returns whether the schedule has an action of one of these kinds, for any member or else for `id`. */
export function hasAction(
  { events }: MemberSchedule,
  kinds: readonly MemberAction['kind'][],
  id?: number,
): boolean {
  return events.some(
    (event) =>
      event.kind === 'own' && kinds.includes(event.action.kind) && (id === undefined || event.member === id),
  )
}
