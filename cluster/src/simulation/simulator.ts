/**
 * The phases of one run of members. Safety is checked throughout, and liveness once the faults have ended.
 *
 * @see TigerBeetle 2023, Simulation Testing for Liveness
 */

import { messageOf, SeededRandom } from 'holdfast/internal'
import {
  type ClientRequest,
  forever,
  formatRequest,
  MemoryNetwork,
  type ScheduleViolation,
  Timeline,
} from 'holdfast/internal/simulation'
import { EtcdRaftFactory, loadOmniPaxos } from '../engines/index.ts'
import { History } from './history.ts'
import { MemberCluster } from './member-cluster.ts'
import { findLeader, isSteady, type MemberHost, type MemberWorld } from './member-host.ts'
import type { MemberSchedule } from './member-schedule.ts'
import { compareWithReference } from './reference.ts'
import type { Application } from './tested-machine.ts'
import { emptyReport, type SimulationReport } from './world.ts'

export interface ScheduleResult {
  readonly violation: ScheduleViolation | undefined
  readonly report: SimulationReport
}

/** Time limit of a planned leadership transfer, which is below the shortest election timeout. */
const maxHandoverSteps = 32
/** Limit on a member's snapshots: two are retained, and two more may be awaiting removal. */
const maxSnapshots = 4

/** The engines of the last run. The next one reuses them, because a WebAssembly instance is expensive. */
let idleEngines: MemberWorld['engines'] | undefined

export async function runSchedule(
  schedule: MemberSchedule,
  application: Application,
): Promise<ScheduleResult> {
  // Compiling takes real time, so finish it first.
  await (schedule.tuning.protocol === 'raft' ? EtcdRaftFactory.preload() : loadOmniPaxos())
  const [history, report, hosts] = [new History(), emptyReport(), new Map<number, MemberHost>()]
  const engines = idleEngines ?? new Map()
  idleEngines = undefined
  const network = new MemoryNetwork({ manual: true })
  const cluster = new MemberCluster({
    application,
    engines,
    schedule,
    history,
    decided: new Map(),
    report,
    hosts,
    network,
    timeline: new Timeline(),
  })
  try {
    await cluster.run(async () => {
      await cluster.injectFaults()
      await checkLiveness(cluster)
      await restartLeader(cluster)
      await shutDown(cluster)
      await compareWithReference(application, history).catch((error) =>
        history.fail(`the reference machine threw: ${messageOf(error)}`),
      )
    })
  } finally {
    cluster.operator.stopStrays()
    idleEngines = engines
  }
  report.commands = history.commands.length
  const message = history.failure
  return { violation: message === undefined ? undefined : { message, trace: cluster.formatTrace() }, report }
}

async function checkLiveness(cluster: MemberCluster): Promise<void> {
  const { schedule, hosts, report } = cluster.world
  const { probes, removesHealthyMember, lastingFault } = schedule
  // Converge first if a majority might not be a quorum: during bootstrap, which needs every founder, or after
  // a membership change. A divergence cannot be detected without the majority either.
  if (cluster.operator.hasIntervened || report.divergences > 0 || cluster.world.history.commands.length === 0)
    await converge(cluster, probes.settled)
  if (schedule.endsWithChange) await disturbChange(cluster)
  const quorum = cluster.breakMinority()
  await probeQuorum(cluster, quorum, probes.degraded)
  if (quorum.length < hosts.size) {
    // A member with a hung disk looks healthy until a write is overdue.
    if (removesHealthyMember && lastingFault !== 'stuck on a hung disk')
      await removeHealthyMember(cluster, quorum)
    await probeQuorum(cluster, quorum, probes.repeated)
    // Followers can commit without their leader's disk, but only until its queue of unwritten entries is
    // full.
    await cluster.advanceUntil('a broken member still leads', () =>
      quorum.includes(findLeader(cluster.world) as MemberHost),
    )
    report.livenessChecks += 1
  }
  await converge(cluster, probes.healed)
}

/**
 * Aims a fault at a membership change, which is too brief for independent faults to hit often. An
 * acknowledged move must survive the loss of any minority, so the cluster then gets no time to settle.
 */
async function disturbChange(cluster: MemberCluster): Promise<void> {
  const { schedule, hosts, timeline } = cluster.world
  const random = new SeededRandom(schedule.seed, 'last change')
  const leader = findLeader(cluster.world)
  const followers = [...hosts.keys()].filter((id) => id !== leader?.id)
  if (leader === undefined || followers.length === 0) return
  const id = random.pick(followers)
  const other = random.pick(followers.filter((follower) => follower !== id)) ?? leader.id
  const kind = random.pick(['move', 'remove'])
  const cut = { kind: 'link', fault: { kind: 'drop', from: leader.id, to: other } } as const
  const crash = { kind: 'crash', site: 'replica.apply.after', diskCalls: 0, isPowerLost: true } as const
  const fault = random.pick([
    { ...cut, member: other, at: random.integer(4, 9) },
    { ...crash, member: random.pick([id, id, other, leader.id]), at: 0 },
  ])
  let hasMoved = false
  cluster.note({ at: 0, member: leader.id, kind: 'own', action: { kind, id } })
  const changing = cluster.operator.perform(leader, { kind, id }).then((outcome) => {
    hasMoved = outcome === true
  })
  const disturbing = timeline.sleep(fault.at).then(() => cluster.perform({ ...fault, durationSteps: 40 }))
  await cluster.finish('the change did not end', Promise.all([changing, disturbing]))
  if (!hasMoved) await converge(cluster, schedule.probes.changed)
}

async function removeHealthyMember(cluster: MemberCluster, quorum: readonly MemberHost[]): Promise<void> {
  const [via, { id }] = quorum as [MemberHost, MemberHost]
  cluster.note({ at: 0, member: via.id, kind: 'own', action: { kind: 'remove', id } })
  cluster.world.report.operatorMistakes += 1
  await cluster.finish('the removal did not end', cluster.operator.perform(via, { kind: 'remove', id }))
}

async function probeQuorum(
  cluster: MemberCluster,
  quorum: readonly MemberHost[],
  probe: ClientRequest,
): Promise<void> {
  cluster.note(`the healthy members propose ${formatRequest(probe)}`)
  const probes = Promise.all(quorum.map((host) => cluster.clients.probe(host, probe)))
  await cluster.finish('a healthy quorum did not serve a write and a read on each member', probes)
}

async function converge(cluster: MemberCluster, probe: ClientRequest): Promise<void> {
  const { world, clients } = cluster
  cluster.note(`all faults end, and every member proposes ${formatRequest(probe)}`)
  cluster.heal()
  await cluster.advanceUntil(
    'the cluster did not recover',
    () => clients.waiting === 0 && findLeader(world) !== undefined,
  )
  await cluster.finish('a membership change did not complete', cluster.operator.tidyUp())
  for (const host of world.hosts.values()) clients.spawn(clients.probe(host, probe))
  await cluster.advanceUntil(
    'the members did not converge',
    () => clients.waiting === 0 && hasConverged(world),
  )
}

function hasConverged(world: MemberWorld): boolean {
  const leader = findLeader(world)?.status
  return (
    isSteady(world) &&
    [...world.hosts.values()].every(
      ({ status, process }) => status?.applied === leader?.applied && !process?.machine?.hasDiverged,
    )
  )
}

function checkHousekeeping({ id, status, process, world }: MemberHost): void {
  const snapshots = process?.store?.snapshots.list().length ?? 0
  if (snapshots > maxSnapshots) world.history.fail(`member ${id} keeps ${snapshots} snapshots`)
  if (status?.role !== 'leader') return
  const [tracked, listed] = [status.progress, status.members].map((members) => `${Object.keys(members)}`)
  if (tracked !== listed)
    world.history.fail(`member ${id} lists the members ${listed}, but its engine has ${tracked}`)
}

/** Ends every run with a planned restart, so that each one saves and recovers its final state. */
async function restartLeader(cluster: MemberCluster): Promise<void> {
  const { world, clients } = cluster
  cluster.perform({ at: 0, member: 'leader', kind: 'snapshot' })
  await cluster.advanceUntil(
    'the snapshot did not finish',
    () => clients.waiting === 0 && hasConverged(world),
  )
  for (const host of world.hosts.values()) checkHousekeeping(host)
  const leader = findLeader(world) as MemberHost
  cluster.perform({ at: 0, member: leader.id, kind: 'restart', durationSteps: 0 })
  if (world.hosts.size >= 3)
    await cluster.advanceUntil(
      `member ${leader.id} closed without handing over`,
      () => findLeader(world) !== undefined,
      maxHandoverSteps,
    )
  await cluster.advanceUntil(`member ${leader.id} did not restart`, () => leader.status !== undefined)
  for (const host of world.hosts.values()) checkHousekeeping(host)
}

async function shutDown(cluster: MemberCluster): Promise<void> {
  const hosts = [...cluster.world.hosts.values()]
  await cluster.advanceUntil('a member did not close', () => {
    for (const host of hosts) void host.process?.shutDown(forever)
    return hosts.every(({ process }) => process === undefined)
  })
}
