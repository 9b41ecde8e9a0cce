/**
 * Turns a seed into the schedule of one run of a user's engine.
 *
 * If every run combined all faults with a steady load, the runs would keep finding the same bugs, because one
 * condition masks another. For example, a write can repair a mistake that shows only in an idle cluster, and
 * a crash can cut short the effects of a delay. Each seed therefore has its own load, delays and share of the
 * faults (swarm testing, Groce et al. 2012).
 */
import { SeededRandom } from '../../../failpoints/index.ts'
import { nameCommand } from '../hosts/stored-state.ts'
import type { LinkFault } from '../network/index.ts'
import type {
  ClientRequest,
  CrashSites,
  FaultEvent,
  FaultSchedule,
  HostFault,
} from '../schedule/fault-schedule.ts'
import { generateEvents } from '../schedule/generate-events.ts'
import { crash, type EngineFault, faultScenarios, type Stage, workload } from '../schedule/scenarios.ts'

/**
 * - `churn`: many short rounds, in each of which a clock runs ahead to force an election.
 * - `takeovers`: a few long rounds, in each of which the leader is replaced on the engine's own timeouts.
 * - `mix`: independent faults at random moments.
 */
export type PhaseKind = 'churn' | 'takeovers' | 'mix'

export interface EngineSchedule extends FaultSchedule {
  /** Phase `n` has the events from step `n * phaseSteps` on, and ends soon after the last of them. */
  readonly phases: readonly PhaseKind[]
  /** The number of phases, from the first on, in which the nodes are asked to read. */
  readonly phasesWithReads: number
  /** The chance that a client reads from a node in one step. */
  readonly readShare: number
}

export interface ScheduleOptions {
  readonly nodes: number | undefined
  readonly faults: readonly EngineFault[]
  readonly leases: boolean
  readonly crashSites: CrashSites
}

export const phaseSteps = 1000

/**
 * The duration of an election that a phase of takeovers assumes when it is generated. Before the phase runs,
 * {@link stretch} scales its events to the measured duration of the engine's elections.
 */
export const nominalElectionSteps = 40

/** The faults that break every bound on clock drift, and so every lease. */
const clockFaults: readonly EngineFault[] = ['clock', 'pause', 'churn']

const clientLoads = [
  { name: 'steady', readShare: 0.03 },
  { name: 'busy', readShare: 0.1 },
  { name: 'idle', readShare: 0.02 },
] as const

/** What stays the same throughout a run. */
interface Conditions {
  readonly random: SeededRandom
  readonly members: number
  readonly load: (typeof clientLoads)[number]['name']
  /** The chance that a phase includes a given fault. */
  readonly faultShare: number
  /** The longest lasting delay of a link. */
  readonly maxDelaySteps: number
  readonly crashSites: CrashSites
  request(): ClientRequest
}

export function generateEngineSchedule(seed: number, options: ScheduleOptions): EngineSchedule {
  const { nodes, faults, leases, crashSites } = options
  const random = new SeededRandom(seed, 'engine')
  // The lists that are taken in turn have coprime lengths, so consecutive seeds go through all combinations.
  const inTurn = <T>(items: readonly T[]): T => items[seed % items.length] as T
  const members = nodes ?? inTurn([3, 5, 3, 4, 5])
  const { name: load, readShare } = inTurn(clientLoads)

  let number = 0
  const conditions: Conditions = {
    random,
    members,
    load,
    faultShare: random.pick([0.3, 0.5, 0.7]),
    maxDelaySteps: random.pick([2, 6, nominalElectionSteps]),
    crashSites,
    request: () => ({
      number: ++number,
      command: nameCommand('command', number),
      hasKey: false,
      abortSteps: undefined,
    }),
  }

  // A lease stays broken for an unknown time after a clock fault, so the phases that test it come first.
  const soundKinds = leases ? random.shuffled<PhaseKind>(['takeovers', 'takeovers', 'takeovers', 'mix']) : []
  const otherKinds = random.shuffled<PhaseKind>(
    leases ? ['churn', 'churn', 'mix'] : ['churn', 'churn', 'churn', inTurn(['takeovers', 'churn']), 'mix'],
  )
  const canTakeOver = members > 2 && faults.includes('partition')
  const phases = [...soundKinds, ...otherKinds].map((kind) =>
    (kind === 'churn' && !faults.includes('churn')) || (kind === 'takeovers' && !canTakeOver) ? 'mix' : kind,
  )
  const soundFaults = faults.filter((fault) => !clockFaults.includes(fault))
  const events = phases.flatMap((kind, phase) => {
    if (phase > 0 && faults.length === 0) return []
    const allowed = phase < soundKinds.length ? soundFaults : faults
    return generatePhase(conditions, kind, allowed).map((event) => ({
      ...event,
      at: phase * phaseSteps + event.at,
    }))
  })

  const lasting = (['down', 'isolated'] as const).filter((fault) =>
    faults.includes(fault === 'down' ? 'crash' : 'partition'),
  )
  return {
    seed,
    members,
    phases,
    phasesWithReads: leases ? soundKinds.length : phases.length,
    readShare,
    durationSteps: phases.length * phaseSteps,
    events,
    // With one turn, every write outlasts the step that began it.
    turnsPerStep: random.pick([1, 2, 4]),
    // Progress with one-way or slow links takes extensions, such as PreVote, that a correct engine may lack.
    lastingFault: random.pick(lasting) ?? 'down',
    lastingDelaySteps: 0,
    maxSkewMs: random.pick([50, 5000, 100_000_000]),
    // Each check of a claim may read the last segment.
    segmentBytes: 4096,
  }
}

/** Returns the events of one phase, which starts at step 0 and has its own subset of the faults. */
function generatePhase(
  conditions: Conditions,
  kind: PhaseKind,
  allowed: readonly EngineFault[],
): FaultEvent[] {
  const { random, load, faultShare } = conditions
  // A takeover draws its own subset in each round.
  const faults = allowed.filter(
    (fault) => fault !== 'churn' && (kind === 'takeovers' || random.chance(faultShare)),
  )
  const { scenarios, steps } = {
    churn: { scenarios: [faultScenarios.churn], steps: 90 },
    takeovers: { scenarios: [[1, takeover] as const], steps: 250 },
    mix: { scenarios: [...workload, ...faults.map((fault) => faultScenarios[fault])], steps: 230 },
  }[kind]
  const isKept = (event: FaultEvent): boolean => {
    // Reads depend on the state of a node, and an engine decides itself when to take a snapshot.
    if (event.kind === 'read' || event.kind === 'snapshot') return false
    // A takeover needs its proposals to make a read stale.
    return event.kind !== 'propose' || load !== 'idle' || kind === 'takeovers' || random.chance(0.25)
  }
  return [
    ...(faults.includes('slow links') && kind !== 'takeovers' ? unevenDelays(conditions) : []),
    ...generateEvents<never>(random, { ...conditions, faults, scenarios }, 0, steps).filter(isKept),
    ...(load === 'busy' ? busyClients(conditions, steps) : []),
  ].sort((a, b) => a.at - b.at)
}

/** Gives some links a delay for the whole phase. The two directions between a pair of nodes are independent. */
function unevenDelays({ random, members, maxDelaySteps }: Conditions): FaultEvent[] {
  const ids = Array.from({ length: members }, (_, index) => index + 1)
  const links = ids.flatMap((from) => ids.filter((to) => to !== from).map((to) => ({ from, to })))
  return links
    .filter(() => random.chance(0.3))
    .map((link) => ({
      kind: 'link',
      fault: { kind: 'delay', ...link, delaySteps: random.integer(1, maxDelaySteps) },
      durationSteps: phaseSteps,
      at: 0,
      member: link.from,
    }))
}

/** Proposes so often that a node which misses a few rounds needs a snapshot. */
function busyClients({ random, members, request }: Conditions, steps: number): FaultEvent[] {
  const rushSteps = random.pick([20, 50, steps])
  const start = random.integer(0, steps - rushSteps)
  return Array.from({ length: 50 }, () => ({
    kind: 'propose',
    ...request(),
    at: start + random.integer(0, rushSteps),
    member: random.integer(1, members),
  }))
}

/**
 * One round in which the leader is cut off or delayed, while a majority elects a successor and commits a command. No
 * clock is touched, so the old leader must notice by itself that it may no longer answer reads.
 *
 *     0 ..... start ..... links may degrade ..... cut | election | proposals ..... the links heal
 */
function takeover({ add, wait, faults, ids, member, random, request }: Stage): void {
  const election = nominalElectionSteps
  const others = random.shuffled(ids.filter((id) => id !== member))
  const has = (fault: EngineFault, share: number): boolean => faults.includes(fault) && random.chance(share)
  // The previous leader first needs some time to rejoin.
  const start = election / 4
  const hasEarlyCandidate = random.chance(0.5)
  const cut = start + random.integer(0, election / 2) + (hasEarlyCandidate ? election : 0)
  const impairLink = (end: 'from' | 'to', fault: LinkFault, at: number): void =>
    add('leader', { kind: 'link', fault, end, durationSteps: cut - at + 2 * election }, at)
  const hostFault = (fault: HostFault) =>
    ({ kind: 'host fault', fault, durationSteps: 1.5 * election }) as const

  if (hasEarlyCandidate) {
    // Disconnect one follower from the leader early, so that it is already campaigning at the cut. Nothing is
    // proposed meanwhile, because a write would make its log outdated. If it repeats its vote requests, it
    // wins as soon as the others are willing to vote, which is the worst case for a lease.
    impairLink('from', { kind: 'drop', to: member }, start)
    impairLink('to', { kind: 'drop', from: member }, start)
    if (faults.includes('old messages'))
      add(member, { ...hostFault('repetition of its last messages'), sparesLeader: true }, cut)
  } else {
    for (let left = random.pick([0, 1, 3]); left > 0; left--)
      add('leader', { kind: 'propose', ...request() }, random.integer(0, cut))
  }

  // Delays slow the election down too, so they rarely go with an early candidate.
  const isDelayed = has('slow links', hasEarlyCandidate ? 0.1 : 0.6)
  const isSplit = !(isDelayed && random.chance(0.2))
  for (const end of ['from', 'to'] as const) {
    if (!isSplit) impairLink(end, { kind: 'delay', delaySteps: random.integer(election, 2 * election) }, cut)
    else if (isDelayed && random.chance(end === 'to' ? 0.7 : 0.2)) {
      // Messages in flight at the cut still arrive, by which time their information is stale.
      const delaySteps = random.integer(1, 1.5 * election)
      impairLink(end, { kind: 'delay', delaySteps }, Math.max(start, cut - random.integer(0, election)))
    }
  }
  for (const fault of ['slow disk', 'hung disk'] as const)
    if (has(fault, 0.1)) add('leader', hostFault(fault), random.integer(start, cut))
  // A restart makes a follower forget when it last heard from the leader.
  const isRestarted = has('crash', 0.4)
  const isReplayed = has('old messages', 0.2)
  for (const id of others) {
    if (isRestarted) add(id, { ...crash(random, { durationSteps: 0 }), sparesLeader: true }, cut)
    if (isReplayed) add(id, { ...hostFault('replay of old messages'), sparesLeader: true }, cut)
  }

  const durationSteps = random.integer(election / 4, election)
  const order = [member, ...others]
  add(
    member,
    { kind: 'election', order, rival: undefined, isSplit, durationSteps, waitSteps: 3 * election },
    cut,
  )
  // A new leader may refuse commands at first, for example until the old lease has expired.
  for (let at = 0; at < durationSteps; at += election / 8)
    add('leader', { kind: 'propose', ...request() }, cut + at)
  wait(cut + durationSteps)
}

/** Returns the event as it would be for an engine whose elections take `factor` times as long. */
export function stretch(event: FaultEvent, factor: number): FaultEvent {
  const scale = (steps: number): number => Math.round(steps * factor)
  const at = scale(event.at)
  if (!('durationSteps' in event)) return { ...event, at }
  const times = { at, durationSteps: scale(event.durationSteps) }
  if (event.kind === 'election') return { ...event, ...times, waitSteps: scale(event.waitSteps ?? 0) }
  if (event.kind !== 'link') return { ...event, ...times }
  return { ...event, ...times, fault: { ...event.fault, delaySteps: scale(event.fault.delaySteps ?? 1) } }
}
