/**
 * The phases of one run of a user's engine. After the random faults, every run aims a few more at the paths
 * that chance reaches only in some seeds: catching up from a snapshot, failed writes, and a total power failure.
 */
import { compareBallots } from '../paxos/internal.ts'
import { Dice } from './dice.ts'
import { type EngineReport, emptyEngineReport } from './engine.ts'
import { EngineHistory, type NodeEvent } from './engine-history.ts'
import { type Engine, EngineHost, type EngineWorld } from './engine-process.ts'
import type { FaultSchedule } from './fault-schedule.ts'
import { MemoryNetwork } from './memory-network.ts'
import type { SimulatedFault } from './scenarios.ts'
import type { ScheduleViolation } from './seeds.ts'
import { forever, type OwnEvent, patienceSteps, SimulatedCluster } from './simulated-cluster.ts'
import { stepMs, Timeline } from './timeline.ts'

export interface EngineRun {
  readonly violation: ScheduleViolation | undefined
  readonly report: EngineReport
  readonly events: readonly NodeEvent[]
}

/** Number of commands that a follower misses. An engine that compacts more often must then send a snapshot. */
const missedCommands = 50
const retrySteps = 10

const noLeaderAdvice =
  'Check that `status` reports `isLeader`, that `receive` and `send` are connected, and that the engine runs on ' +
  '`tick`, `clock` or the global timers. A timer function that was saved before the simulation stays real'
const noClaimAdvice =
  'no message claimed anything, so durability was not checked. Make `claims` return a claim for each message ' +
  'that grants a vote or a promise, or acknowledges entries or a snapshot'

/** @param faults The faults that may be aimed after the schedule. */
export async function runEngine(
  schedule: FaultSchedule,
  engine: Engine,
  faults: readonly SimulatedFault[],
): Promise<EngineRun> {
  const timeline = new Timeline()
  const [history, report] = [new EngineHistory(timeline), emptyEngineReport()]
  const network = new MemoryNetwork({ manual: true })
  const cluster = new EngineCluster({
    engine,
    schedule,
    timeline,
    network,
    history,
    report,
    hosts: new Map(),
  })
  await cluster.run(async () => {
    const disturbances: SimulatedFault[] = ['partition', 'crash']
    const canLoseNodes = schedule.members > 2 && disturbances.some((fault) => faults.includes(fault))
    if (canLoseNodes) await cluster.commit('a healthy quorum', cluster.breakMinority())
    await cluster.converge()
    if (canLoseNodes) await leaveBehind(cluster)
    for (const fault of ['full disk', 'failing disk'] as const)
      if (faults.includes(fault)) await failWrites(cluster, fault)
    if (faults.includes('blackout')) await blackOut(cluster)
    // Commands that were acknowledged during the last phase need a later one to show that they survived.
    await cluster.converge()
    if (report.claims === 0) history.fail(noClaimAdvice)
  })
  report.commands = history.applied.length
  report.acknowledged = history.acknowledged.size
  report.elections = history.leaders.size
  const { failure: message, cause, events } = history
  const violation = message === undefined ? undefined : { message, cause, trace: cluster.formatTrace() }
  return { violation, report, events }
}

async function leaveBehind(cluster: EngineCluster): Promise<void> {
  const { hosts, network } = cluster.world
  const follower = cluster.pickFollower()
  cluster.note(`node ${follower.id} is isolated while the others commit ${missedCommands} commands`)
  network.isolate(follower.id)
  const others = [...hosts.values()].filter((host) => host !== follower)
  await cluster.commit('a healthy quorum', others, missedCommands)
  await cluster.converge()
}

/** Fails the writes of a follower, those of the leader, and then those of a voter or candidate. */
async function failWrites(cluster: EngineCluster, ailment: 'full disk' | 'failing disk'): Promise<void> {
  for (const role of ['follower', 'leader', 'voter']) {
    const { leader } = cluster
    const victim = (role === 'leader' ? leader : undefined) ?? cluster.pickFollower()
    if (role === 'voter' && leader) {
      cluster.note(`node ${leader.id} is isolated`)
      cluster.world.network.isolate(leader.id)
    }
    cluster.note(`node ${victim.id} has a ${ailment} until a write fails`)
    victim.afflict(ailment, forever)
    const { diskErrors } = victim
    // A voter may have no reason to write, so this does not wait for long.
    for (let step = 0; step < 200 && victim.diskErrors === diskErrors; step++) {
      if (role !== 'voter' && step % 2 === 0) cluster.proposeToLeaders()
      await cluster.step()
    }
    await cluster.converge()
  }
}

async function blackOut(cluster: EngineCluster): Promise<void> {
  cluster.note('all nodes lose power while commands are in flight')
  for (let step = 0; step < 4; step++) {
    cluster.proposeToLeaders()
    await cluster.step()
  }
  for (const host of cluster.world.hosts.values()) host.crash({ isPowerLost: true, durationSteps: 0 })
  await cluster.converge()
}

class EngineCluster extends SimulatedCluster<EngineHost, EngineWorld> {
  readonly #dice: Dice
  #probes = 0

  constructor(world: EngineWorld) {
    super(world, 'node')
    this.#dice = new Dice(world.schedule.seed, 'aimed faults')
    for (let id = 1; id <= world.schedule.members; id++) world.hosts.set(id, new EngineHost(world, id))
  }

  override get leader(): EngineHost | undefined {
    const ballotOf = ({ status }: EngineHost) =>
      typeof status?.term === 'object'
        ? status.term
        : { configId: 0, n: status?.term ?? 0, priority: 0, pid: 0 }
    return [...this.world.hosts.values()]
      .filter(({ status }) => status?.isLeader)
      .sort((a, b) => compareBallots(ballotOf(b), ballotOf(a)))[0]
  }

  pickFollower(): EngineHost {
    const { leader } = this
    return this.#dice.pick([...this.world.hosts.values()].filter((host) => host !== leader))
  }

  /** Proposes a new command to every node that believes that it leads, and returns the commands. */
  proposeToLeaders(): string[] {
    const leaders = [...this.world.hosts.values()].filter(({ status }) => status?.isLeader)
    return leaders.map(({ process }) => {
      const command = `probe-${++this.#probes}`
      process?.propose(command)
      return command
    })
  }

  /** Ends all faults, and waits until every node has applied a new command. */
  async converge(): Promise<void> {
    this.note('all faults end')
    this.heal()
    await this.commit('the healed cluster', [...this.world.hosts.values()])
  }

  /** Proposes until each of `hosts` has applied `count` new commands. Earlier acknowledgements must precede them. */
  async commit(subject: string, hosts: readonly EngineHost[], count = 1): Promise<void> {
    const { history, timeline } = this.world
    const acknowledged = [...history.acknowledged]
    const proposed = new Set<string>()
    const start = timeline.step
    const hasApplied = ({ status }: EngineHost): boolean =>
      status !== undefined && status.applied.filter((command) => proposed.has(command)).length >= count
    const limit = `within ${(patienceSteps * stepMs) / 1000} simulated seconds`
    await this.until(`${subject} did not apply new commands on each node ${limit}`, () => {
      const steps = timeline.step - start
      if (steps === patienceSteps && history.leaders.size === 0)
        history.fail(`no node became the leader ${limit}. ${noLeaderAdvice}`)
      if (proposed.size < count || steps % retrySteps === 0)
        for (const command of this.proposeToLeaders()) proposed.add(command)
      return hosts.every(hasApplied)
    })
    history.checkSurvival(acknowledged)
  }

  /** A follower's client goes to the leader, but a deposed leader that does not know it keeps its clients. */
  protected override performOwn(host: EngineHost, event: OwnEvent): void {
    if (event.kind === 'propose')
      (host.status?.isLeader ? host : this.leader)?.process?.propose(event.command as string)
  }
}
