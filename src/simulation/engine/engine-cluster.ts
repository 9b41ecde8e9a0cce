/** The phases of one run of a user's engine. Safety is checked throughout, and liveness after each phase. */

import { SeededRandom } from '../../../failpoints/index.ts'
import { compareTerms } from '../hosts/claims.ts'
import {
  forever,
  type InstantEvent,
  type OwnEvent,
  patienceSteps,
  SimulatedCluster,
} from '../hosts/simulated-cluster.ts'
import { nameCommand } from '../hosts/stored-state.ts'
import { stepMs, stepsPerTick, Timeline } from '../hosts/timeline.ts'
import { MemoryNetwork } from '../network/index.ts'
import type { FaultEvent } from '../schedule/fault-schedule.ts'
import type { EngineFault } from '../schedule/scenarios.ts'
import type { ScheduleViolation } from '../schedule/seeds.ts'
import { type EngineCounts, emptyEngineCounts } from './engine.ts'
import { EngineHistory } from './engine-history.ts'
import { type Engine, EngineHost, type EngineWorld, maxTimeoutTicks } from './engine-process.ts'
import { type EngineSchedule, nominalElectionSteps, phaseSteps, stretch } from './engine-schedule.ts'
import type { Subject } from './explanation.ts'
import type { NodeEvent } from './node-events.ts'
import { SafetyMonitor } from './safety-monitor.ts'

export interface EngineViolation extends ScheduleViolation {
  readonly schedule: EngineSchedule
  readonly events: readonly NodeEvent[]
  readonly subject: Subject | undefined
}

export interface EngineRun {
  readonly violation: EngineViolation | undefined
  readonly report: EngineCounts
  readonly events: readonly NodeEvent[]
}

/** Number of commands that a follower misses. An engine that compacts more often must then send a snapshot. */
const missedCommands = 50
const retrySteps = 10
/** An explanation marks each message that these deliver. */
const replayFaults = ['replay of old messages', 'repetition of its last messages']
const maxElectionSteps = maxTimeoutTicks * stepsPerTick

const noLeaderAdvice =
  'Check that `status` reports `isLeader`, that `receive` and `send` are connected, and that the engine runs on ' +
  '`tick`, `clock` or the global timers. A timer function that was saved before the simulation stays real'
const noClaimAdvice =
  'no message claimed anything, so durability was not checked. Make `claims` return a claim for each message ' +
  'that grants a vote or a promise, or acknowledges entries or a snapshot'

/** @param isWatched Whether to record the writes too, which an explanation needs. */
export async function runEngine(
  schedule: EngineSchedule,
  engine: Engine,
  faults: readonly EngineFault[],
  isWatched = false,
): Promise<EngineRun> {
  const timeline = new Timeline()
  const [history, report] = [new EngineHistory(timeline, engine.ignore), emptyEngineCounts()]
  const network = new MemoryNetwork({ manual: true })
  const hosts = new Map<number, EngineHost>()
  const monitor = new SafetyMonitor(hosts, history)
  const world = {
    engine,
    faults,
    schedule,
    timeline,
    network,
    history,
    monitor,
    report,
    hosts,
    isReading: true,
  }
  const cluster = new EngineCluster(world)
  if (isWatched) for (const host of hosts.values()) history.watch(host)
  const random = new SeededRandom(schedule.seed, 'phases')
  const canLose = (fault: EngineFault): boolean => schedule.members > 2 && faults.includes(fault)
  await cluster.run(async () => {
    // Most runs let the cluster form first, however long its elections take.
    if (random.chance(0.7)) await cluster.commit('the new cluster', [...hosts.values()])
    for (let phase = 0; phase < schedule.phases.length; phase++) {
      const isLast = phase === schedule.phases.length - 1
      world.isReading = phase < schedule.phasesWithReads
      if (isLast && canLose('partition')) await cluster.leaveBehind(random)
      await cluster.injectPhase(phase)
      if (canLose(schedule.lastingFault === 'down' ? 'crash' : 'partition'))
        await cluster.commit('a healthy quorum', cluster.breakMinority())
      await cluster.converge()
    }
    // These two would mask each other, so they come one after the other.
    for (const hindrance of ['crash', 'slow disk'] as const)
      if (canLose('bad link') && faults.includes(hindrance)) await cluster.loseAnswers(random, hindrance)
    // Commands that were acknowledged during the last phase need a later one to show that they survived.
    await cluster.converge()
    if (report.claims === 0) history.fail(noClaimAdvice)
  })
  report.commands = history.applied.length
  report.acknowledged = history.acknowledged.length
  report.elections = history.leaders.size
  const { failure: message, rule, cause, events, subject } = history
  const violation = message === undefined ? undefined : { message, rule, cause, schedule, events, subject }
  return { violation, report, events }
}

class EngineCluster extends SimulatedCluster<EngineHost, EngineWorld> {
  #probes = 0
  #electionSteps: number | undefined

  constructor(world: EngineWorld) {
    super(world, 'node')
    for (let id = 1; id <= world.schedule.members; id++) world.hosts.set(id, new EngineHost(world, id))
  }

  override get leader(): EngineHost | undefined {
    return this.#leaders.sort((a, b) => compareTerms(b.status?.term ?? 0, a.status?.term ?? 0))[0]
  }

  /** The nodes that believe that they lead. */
  get #leaders(): EngineHost[] {
    return [...this.world.hosts.values()].filter(({ status }) => status?.isLeader)
  }

  async injectPhase(phase: number): Promise<void> {
    const { schedule } = this.world
    const from = phase * phaseSteps
    let events = schedule.events
      .filter(({ at }) => from <= at && at < from + phaseSteps)
      .map((event): FaultEvent => ({ ...event, at: event.at - from }))
    if (schedule.phases[phase] === 'takeovers' && events.length > 0) {
      this.#electionSteps ??= await this.#timeElection()
      const factor = this.#electionSteps / nominalElectionSteps
      events = events.map((event) => stretch(event, factor))
    }
    const ends = events.map((event) => event.at + (event.kind === 'election' ? event.durationSteps : 0))
    await this.injectFaults(events, Math.max(0, ...ends) + retrySteps)
  }

  /**
   * Measures how many steps the engine takes to replace a leader that is cut off. The simulation cannot
   * calculate this, because it does not know the engine's timeouts.
   */
  async #timeElection(): Promise<number> {
    const { hosts, timeline } = this.world
    await this.converge()
    const start = timeline.step
    const election = { kind: 'election', order: [...hosts.keys()], rival: undefined, isSplit: true } as const
    await this.injectFaults(
      [{ ...election, durationSteps: 0, waitSteps: maxElectionSteps, at: 0, member: 1 }],
      1,
    )
    const steps = timeline.step - start
    await this.converge()
    return steps
  }

  /** Makes a node need a snapshot, which it then receives amid the next faults. */
  async leaveBehind(random: SeededRandom): Promise<void> {
    const lagging = random.pick([...this.world.hosts.values()])
    this.world.network.isolate(lagging.id)
    await this.#commitWithout(lagging)
  }

  /**
   * Drops a follower's replies, so that the leader believes it to be further behind than it is, and sends it
   * a snapshot that is older than the end of its log. A correct follower simply ignores a snapshot of entries
   * that it has already applied, so `hindrance` keeps it from having applied them.
   */
  async loseAnswers(random: SeededRandom, hindrance: 'crash' | 'slow disk'): Promise<void> {
    const follower = random.pick([...this.world.hosts.values()].filter((host) => host !== this.leader))
    this.world.network.inject({ kind: 'drop', from: follower.id })
    if (hindrance === 'slow disk') follower.inject(hindrance, forever)
    await this.#commitWithout(follower)
    if (hindrance === 'crash') follower.crash({ isPowerLost: false, durationSteps: 0 })
    await this.converge()
  }

  async #commitWithout(absent: EngineHost): Promise<void> {
    const others = [...this.world.hosts.values()].filter((host) => host !== absent)
    await this.commit('a healthy quorum', others, missedCommands)
    this.heal()
  }

  /** Ends all faults, and waits until every node has applied a new command. */
  async converge(): Promise<void> {
    this.heal()
    await this.commit('the healed cluster', [...this.world.hosts.values()])
  }

  /** Proposes until each of `hosts` has applied `count` new commands. Earlier acknowledgements must precede them. */
  async commit(subject: string, hosts: readonly EngineHost[], count = 1): Promise<void> {
    const { history, timeline } = this.world
    const acknowledged = history.acknowledged.length
    const proposed = new Set<string>()
    const start = timeline.step
    const hasApplied = ({ status }: EngineHost): boolean =>
      status !== undefined && status.applied.filter((command) => proposed.has(command)).length >= count
    const limit = `within ${(patienceSteps * stepMs) / 1000} simulated seconds`
    const since = history.events.length
    const violation = (): string => {
      const stuck = hosts.filter((host) => !hasApplied(host))
      const { id } = stuck.find((host) => host === this.leader) ?? (stuck[0] as EngineHost)
      history.subject ??= { id, since }
      const names = stuck.map((host) => `node ${host.id}`).join(', ')
      return history.leaders.size === 0
        ? `no node became the leader ${limit}. ${noLeaderAdvice}. At the end`
        : `Liveness violated: ${subject} did not apply new commands on ${names} ${limit}`
    }
    await this.advanceUntil(violation, () => {
      const steps = timeline.step - start
      // Back off once the commands are committed, because more of them could cure a follower that is stuck.
      const isDue =
        steps % retrySteps === 0 && (!hosts.some(hasApplied) || Math.log2(steps / retrySteps) % 1 === 0)
      for (let left = proposed.size < count || isDue ? Math.min(count, 5) : 0; left > 0; left--)
        for (const { process } of this.#leaders) {
          const command = nameCommand('probe', ++this.#probes)
          proposed.add(command)
          process?.propose(command)
        }
      return hosts.every(hasApplied)
    })
    history.checkSurvival(acknowledged)
  }

  /** Records the faults whose effects the other events do not show. */
  override note(fault: FaultEvent | string): void {
    if (typeof fault === 'string') return
    const isImpaired = fault.kind === 'host fault' && !replayFaults.includes(fault.fault)
    if (isImpaired || fault.kind === 'clock' || fault.kind === 'isolate')
      this.world.history.record(Number(fault.member), { kind: 'fault', fault })
  }

  override async step(): Promise<void> {
    this.world.history.recordWrites()
    await super.step()
  }

  /** Clients also reach a deposed leader that does not know it yet. */
  override perform(event: InstantEvent): void {
    const leaders = this.#leaders
    const leader = leaders[Number(event.member) % leaders.length]
    super.perform(event.kind === 'propose' ? { ...event, member: leader?.id ?? 'leader' } : event)
  }

  protected override performOwn(host: EngineHost, event: OwnEvent): void {
    if (event.kind === 'propose') host.process?.propose(event.command as string)
  }
}
