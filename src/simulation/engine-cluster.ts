/**
 * The phases of one run of a user's engine. After the random faults, every run aims a few more at the paths that
 * chance reaches only in some seeds.
 */

import { SeededRandom } from '../../failpoints/index.ts'
import { compareBallots } from '../paxos/index.ts'
import { type EngineReport, emptyEngineReport } from './engine.ts'
import { EngineHistory, type NodeEvent, nameCommand } from './engine-history.ts'
import { type Engine, EngineHost, type EngineWorld } from './engine-process.ts'
import type { FaultEvent, FaultSchedule, HostFault } from './fault-schedule.ts'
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
    // Most runs let the cluster form first, however long its elections take.
    if (new SeededRandom(schedule.seed, 'warm-up').chance(0.7))
      await cluster.commit('the new cluster', [...cluster.world.hosts.values()])
    await cluster.injectFaults()
    const canLose = (fault: SimulatedFault): boolean => schedule.members > 2 && faults.includes(fault)
    if (canLose(schedule.lastingFault === 'down' ? 'crash' : 'partition'))
      await cluster.commit('a healthy quorum', cluster.breakMinority())
    await cluster.converge()
    if (canLose('partition')) {
      await leaveBehind(cluster)
      await splitOffLeader(cluster, faults)
      await returnOldLeader(cluster, faults)
      if (faults.includes('hung disk')) await stallLeader(cluster)
    }
    const roles = faults.includes('partition') ? ['follower', 'leader', 'voter'] : ['follower', 'leader']
    for (const fault of ['full disk', 'failing disk'] as const)
      if (faults.includes(fault)) for (const role of roles) await failWrite(cluster, fault, role)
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
  const follower = cluster.pickFollower()
  const others = [...cluster.world.hosts.values()].filter((host) => host !== follower)
  cluster.isolate(follower)
  cluster.note(`the others commit ${missedCommands} commands`)
  await cluster.commit('a healthy quorum', others, missedCommands)
  await cluster.converge()
}

/** The largest group without a majority gets the leader, clients and a candidate. It must achieve nothing. */
async function splitOffLeader(cluster: EngineCluster, faults: readonly SimulatedFault[]): Promise<void> {
  const { hosts, network } = cluster.world
  const leaderFirst = [...new Set([cluster.leader?.id ?? 1, ...hosts.keys()])]
  const [minority, others] = [leaderFirst.slice(0, hosts.size >> 1), leaderFirst.slice(hosts.size >> 1)]
  cluster.note(`the network splits into ${minority.join(', ')} and ${others.join(', ')}`)
  network.partition(minority, others)
  if (faults.includes('bad link')) {
    cluster.note('every message is repeated')
    network.inject({ kind: 'duplicate' })
  }
  await cluster.proposeFor(6)
  await cluster.wait(6)
  const candidate = minority[1]
  if (candidate !== undefined && faults.includes('clock')) await cluster.urge(candidate)
  await cluster.converge()
}

/** A deposed leader returns with the longest log, which lacks a committed command, and campaigns first. */
async function returnOldLeader(cluster: EngineCluster, faults: readonly SimulatedFault[]): Promise<void> {
  const { hosts } = cluster.world
  const { leader: deposed } = cluster
  if (deposed === undefined) return
  cluster.isolate(deposed)
  await cluster.proposeFor(8)
  const others = [...hosts.values()].filter((host) => host !== deposed)
  await cluster.commit('a healthy quorum', others)
  const successor = others.find(({ status }) => status?.isLeader)
  cluster.note(`node ${deposed.id} is reconnected`)
  cluster.heal()
  if (successor) cluster.isolate(successor)
  await cluster.wait(4)
  if (faults.includes('clock')) await cluster.urge(deposed.id)
  const remaining = [...hosts.values()].filter((host) => host !== successor)
  await cluster.commit('a healthy quorum', remaining)
  await cluster.converge()
}

/** With a bare quorum, a leader that counts itself before its flush commits what too few nodes have. */
async function stallLeader(cluster: EngineCluster): Promise<void> {
  const { hosts } = cluster.world
  const { leader } = cluster
  if (leader === undefined) return
  await cluster.settle(leader)
  const followers = [...hosts.values()].filter((host) => host !== leader)
  for (const follower of followers.slice(hosts.size >> 1)) cluster.isolate(follower)
  cluster.note(`node ${leader.id} has a hung disk`)
  leader.inject('hung disk', forever)
  await cluster.proposeFor(1)
  await cluster.wait(retrySteps)
  await cluster.converge()
}

/** A voter is a follower whose leader is isolated. */
async function failWrite(cluster: EngineCluster, fault: HostFault, role: string): Promise<void> {
  const { leader } = cluster
  const victim = (role === 'leader' ? leader : undefined) ?? cluster.pickFollower()
  await cluster.settle(victim)
  if (role === 'voter' && leader) cluster.isolate(leader)
  cluster.note(`node ${victim.id} has a ${fault} until a write fails`)
  victim.inject(fault, forever)
  const { diskErrors } = victim
  // A voter may have no reason to write, so this does not wait for long.
  for (let step = 0; step < 200 && victim.diskErrors === diskErrors; step++) {
    if (role !== 'voter' && step % 2 === 0) cluster.proposeToLeaders()
    await cluster.step()
  }
  await cluster.converge()
}

async function blackOut(cluster: EngineCluster): Promise<void> {
  await cluster.proposeFor(4)
  cluster.note('all nodes lose power while commands are in flight')
  for (const host of cluster.world.hosts.values()) host.crash({ isPowerLost: true, durationSteps: 0 })
  await cluster.converge()
}

class EngineCluster extends SimulatedCluster<EngineHost, EngineWorld> {
  readonly #random: SeededRandom
  #probes = 0

  constructor(world: EngineWorld) {
    super(world, 'node')
    this.#random = new SeededRandom(world.schedule.seed, 'aimed faults')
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
    return this.#random.pick([...this.world.hosts.values()].filter((host) => host !== leader))
  }

  /** Proposes a new command to every node that believes that it leads, and returns the commands. */
  proposeToLeaders(): string[] {
    const leaders = [...this.world.hosts.values()].filter(({ status }) => status?.isLeader)
    return leaders.map(({ process }) => {
      const command = nameCommand('probe', ++this.#probes)
      process?.propose(command)
      return command
    })
  }

  async proposeFor(steps: number): Promise<void> {
    for (let step = 0; step < steps; step++) {
      this.proposeToLeaders()
      await this.step()
    }
  }

  async wait(steps: number): Promise<void> {
    for (let step = 0; step < steps; step++) await this.step()
  }

  /** Lets a node finish the writes that no message depends on, so that the next fault hits one that matters. */
  async settle({ volume }: EngineHost): Promise<void> {
    for (let rounds = 0, flushes = -1; rounds < 5 && flushes !== volume.disk.flushes; rounds++) {
      flushes = volume.disk.flushes
      await this.wait(retrySteps)
    }
  }

  /** Isolates a node until the next healing. */
  isolate({ id }: EngineHost): void {
    this.note(`node ${id} is isolated`)
    this.world.network.isolate(id)
  }

  /** Makes a node campaign a few times before the others would, by running its clock ahead. */
  async urge(id: number): Promise<void> {
    for (const ticks of [20, 40, 200]) {
      this.perform({ at: 0, member: id, kind: 'clock', ticks, wallMs: 0 })
      await this.wait(6)
    }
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
    const violation = (): string =>
      history.leaders.size === 0
        ? `no node became the leader ${limit}. ${noLeaderAdvice}. At the end`
        : `${subject} did not apply new commands on each node ${limit}`
    await this.advanceUntil(violation, () => {
      const steps = timeline.step - start
      if (proposed.size < count || steps % retrySteps === 0)
        for (const command of this.proposeToLeaders()) proposed.add(command)
      return hosts.every(hasApplied)
    })
    history.checkSurvival(acknowledged)
  }

  /** A follower's client goes to the leader, but a deposed leader that does not know it keeps its clients. */
  override perform(event: FaultEvent): void {
    const isMisdirected =
      event.kind === 'propose' && !this.world.hosts.get(event.member as number)?.status?.isLeader
    super.perform(isMisdirected ? { ...event, member: 'leader' } : event)
  }

  protected override performOwn(host: EngineHost, event: OwnEvent): void {
    if (event.kind === 'propose') host.process?.propose(event.command as string)
  }
}
