/** The scenarios from which schedules are composed. Each adds one event, or a few that belong together. */
import type { SeededRandom } from '../../../failpoints/index.ts'
import type {
  ClientRequest,
  CrashEvent,
  CrashSites,
  FaultAction,
  FaultEvent,
  HostFault,
} from './fault-schedule.ts'

/** A schedule under construction, at one step. */
export interface Stage {
  readonly random: SeededRandom
  /** The faults that are enabled. */
  readonly faults: readonly SimulatedFault[]
  readonly crashSites: CrashSites
  /** The ids used so far. */
  readonly ids: number[]
  /** Two random members, which differ if possible. */
  readonly member: number
  readonly other: number
  /** The one member of the run that may have a fault from which only its peers can protect it. */
  readonly victim: number
  /** Either {@link member} or the leader. */
  readonly target: FaultEvent['member']
  add(member: FaultEvent['member'], action: FaultAction, afterSteps?: number): void
  /** Postpones the next scenario. */
  wait(steps: number): void
  request(): ClientRequest
}

/**
 * A kind of fault or operation that a simulation can include. These need an explanation:
 *
 * - `blackout`: all hosts lose power. `pause`: a process is suspended. `clock`: clocks jump.
 * - `failing disk`: flushes fail with `EIO`. `bit rot`: bits flip in any file of one member.
 * - `bad link`, `slow links`: messages are dropped, duplicated, delayed or reordered.
 * - `old messages`: messages of any age arrive again, even those that were lost.
 * - `churn`: short rounds split the cluster, start an election and propose.
 * - `wrong volume`, `drill volume`: a member starts on an empty or old volume, or on a copy that ran elsewhere.
 * - `wrong removal`: while a minority is broken, the operator tries to remove a healthy member.
 */
export type SimulatedFault =
  | 'crash'
  | 'crash in write'
  | 'crash in control record'
  | 'crash in install'
  | 'blackout'
  | 'restart'
  | 'pause'
  | 'clock'
  | 'full disk'
  | 'failing disk'
  | 'slow disk'
  | 'hung disk'
  | 'slow machine'
  | 'slow install'
  | 'snapshot'
  | 'corrupt snapshot'
  | 'failing snapshot'
  | 'bit rot'
  | 'divergence'
  | 'wrong clock'
  | 'bad link'
  | 'slow links'
  | 'partition'
  | 'churn'
  | 'old messages'
  | 'overload'
  | 'membership'
  | 'wrong address'
  | 'wrong member list'
  | 'wrong volume'
  | 'drill volume'
  | 'new addresses'
  | 'wrong removal'
  | 'transfer'

type WeightedScenario = readonly [weight: number, compose: (stage: Stage) => void]

/** Limit on the ids of a run, because each needs its own WebAssembly instance. */
const maxIds = 7

export const workload: readonly WeightedScenario[] = [
  [40, ({ add, member, request }) => add(member, { kind: 'propose', ...request() })],
  [12, ({ add, member }) => add(member, { kind: 'read' })],
]

export const faultScenarios: Readonly<Record<SimulatedFault, WeightedScenario>> = {
  crash: [2, ({ add, target, random }) => add(target, crash(random))],
  'crash in write': [4, crashInWrite],
  'crash in control record': [2, crashInControlRecord],
  'crash in install': [2, crashInInstall],
  blackout: [1, blackout],
  restart: [2, restart],
  pause: [1, hostFault('pause', 150)],
  clock: [2, clockJump],
  'full disk': [2, hostFault('full disk', 60)],
  'failing disk': [3, failingDisk],
  'slow disk': [3, hostFault('slow disk', 200)],
  'hung disk': [1, hostFault('hung disk', 300)],
  'slow machine': [3, hostFault('slow machine', 300)],
  'slow install': [1, slowInstall],
  snapshot: [2, ({ add, target }) => add(target, { kind: 'snapshot' })],
  'corrupt snapshot': [3, corruptSnapshot],
  'bad link': [5, badLink],
  'slow links': [1, slowLinks],
  partition: [
    3,
    ({ add, target, random }) => add(target, { kind: 'isolate', durationSteps: random.integer(10, 200) }),
  ],
  churn: [12, churn],
  'old messages': [3, hostFault('replay of old messages', 100)],
  overload: [1, overload],
  membership: [4, changeMembers],
  transfer: [
    2,
    ({ add, target, other, random }) =>
      add(target, { kind: 'transfer', id: random.pick([other, undefined]) }),
  ],
  'wrong volume': [3, wrongVolume],
  'drill volume': [1, drillVolume],
  'new addresses': [1, newAddresses],
  // Never scheduled here: it runs after the fault phase, while a minority stays broken.
  'wrong removal': [0, () => undefined],
  'wrong address': [1, wrongAddress],
  'wrong member list': [1, (stage) => addMember(stage, { mistake: 'wrong member list' })],
  'failing snapshot': [1, failingSnapshot],
  'bit rot': [5, bitRot],
  divergence: [1, ({ add, victim }) => add(victim, { kind: 'divergence' })],
  'wrong clock': [1, wrongClock],
}

function crash(random: SeededRandom, details: Partial<CrashEvent> = {}): CrashEvent {
  const durationSteps = random.integer(0, random.pick([5, 100]))
  return {
    kind: 'crash',
    site: undefined,
    diskCalls: 0,
    isPowerLost: random.chance(0.8),
    durationSteps,
    ...details,
  }
}

function hostFault(name: HostFault, maxSteps: number): (stage: Stage) => void {
  return ({ add, target, random }) =>
    add(target, { kind: 'host fault', fault: name, durationSteps: random.integer(5, maxSteps) })
}

/**
 * After a failed fsync, the page cache holds data that is not on the disk. A member that reopens its store
 * and builds on that data loses acknowledged writes, but only at the next power failure.
 */
function failingDisk(stage: Stage): void {
  const { add, member, other, random, request } = stage
  const durationSteps = random.integer(5, 30)
  add(member, { kind: 'host fault', fault: 'failing disk', durationSteps })
  if (random.chance(0.3)) add(member, { kind: 'snapshot' }, random.integer(0, durationSteps))
  const powerFailsAfter = durationSteps + random.integer(20, 120)
  for (let step = 0; step < powerFailsAfter; step += 8) add(other, { kind: 'propose', ...request() }, step)
  for (const id of random.pick([[], [member], [member], stage.ids]))
    add(id, crash(random, { isPowerLost: true }), powerFailsAfter)
}

function crashInWrite({ add, crashSites, target, random }: Stage): void {
  const site = random.chance(0.7) ? random.pick(crashSites.all) : undefined
  add(target, crash(random, { site, diskCalls: random.integer(site ? 0 : 1, random.pick([4, 16])) }))
}

/** The log keeps writing while the machine is slow to sync, so that the log gets ahead of it. */
function crashInControlRecord({ add, target, random }: Stage): void {
  add(target, { kind: 'host fault', fault: 'slow machine', durationSteps: 60 })
  add(target, crash(random, { site: 'replica.control_record.captured', diskCalls: random.integer(1, 6) }))
}

/** Isolates the member while the others compact their logs. Returns the number of steps that this takes. */
function fallBehind({ add, member, other, random, request }: Stage): number {
  const durationSteps = random.integer(40, 100)
  add(member, { kind: 'isolate', durationSteps })
  for (let step = 0; step < durationSteps; step += 8) add(other, { kind: 'propose', ...request() }, step)
  return durationSteps
}

/** The leader keeps compacting its log while a follower is busy with a snapshot. */
function slowInstall(stage: Stage): void {
  const { add, member, other, request } = stage
  const healedAfter = fallBehind(stage)
  add(member, { kind: 'host fault', fault: 'slow machine', durationSteps: 100 }, healedAfter)
  for (let step = 20; step < 100; step += 5) add(other, { kind: 'propose', ...request() }, healedAfter + step)
}

function corruptSnapshot(stage: Stage): void {
  if (stage.random.chance(0.5)) stage.add(stage.target, { kind: 'corrupt snapshot' })
  else stage.add('leader', { kind: 'corrupt snapshot' }, fallBehind(stage))
}

/** The state that a machine cannot save is replicated, so all members fail together. */
function failingSnapshot({ add, ids, random }: Stage): void {
  const durationSteps = random.integer(20, 200)
  for (const id of ids) add(id, { kind: 'host fault', fault: 'failing snapshot', durationSteps })
}

/** Most files are read only in a restart, or when the member sends them to a peer that has fallen behind. */
function bitRot(stage: Stage): void {
  const { add, victim, random } = stage
  const use = random.pick(['none', 'restart', 'restart', 'catch-up'])
  if (use === 'catch-up') {
    add(victim, { kind: 'transfer', id: victim })
    add(victim, { kind: 'bit rot' }, fallBehind(stage) - 1)
    return
  }
  if (use === 'restart') add(victim, random.pick([crash(random), { kind: 'restart', durationSteps: 30 }]), 10)
  add(victim, { kind: 'bit rot' }, random.integer(0, 20))
  // Interrupt the repair.
  if (use === 'restart' && random.chance(0.3))
    add(victim, crash(random, { diskCalls: random.integer(1, 60) }), random.integer(40, 60))
}

function wrongClock({ add, victim }: Stage): void {
  add(victim, { kind: 'wrong clock' })
  add(victim, { kind: 'transfer', id: victim })
}

function crashInInstall(stage: Stage): void {
  const { add, member, random } = stage
  const durationSteps = fallBehind(stage)
  // Let the machine get ahead of the log, as it can if they are on different devices.
  const isLogLate = random.chance(0.5)
  if (isLogLate) add(member, { kind: 'host fault', fault: 'hung log', durationSteps: 50 }, durationSteps + 4)
  const [middle, end] = stage.crashSites.install
  const site = isLogLate ? end : random.pick([middle, undefined])
  add(
    member,
    crash(random, { site, diskCalls: random.integer(0, site ? random.pick([0, 8]) : 20) }),
    durationSteps,
  )
}

function blackout({ add, ids, member, random }: Stage): void {
  for (const id of ids) {
    const durationSteps = random.integer(0, 30)
    add(id, crash(random, { isPowerLost: true, durationSteps }))
    // A read is most likely to be stale just after a recovery.
    if (id === member) for (let step = 1; step <= 8; step++) add(id, { kind: 'read' }, durationSteps + step)
  }
}

function restart({ add, target, random }: Stage): void {
  add(target, { kind: 'restart', durationSteps: random.integer(0, 60) })
}

function clockJump({ add, target, random }: Stage): void {
  add(target, { kind: 'clock', ticks: random.integer(0, 30), wallMs: random.integer(-5000, 5000) })
}

function badLink({ add, member, other, random }: Stage): void {
  const fault = {
    kind: random.pick(['drop', 'duplicate', 'delay']),
    from: random.pick([member, undefined]),
    to: random.pick([other, undefined]),
    every: random.integer(1, 4),
    delaySteps: random.integer(1, 30),
  }
  add(member, { kind: 'link', fault, durationSteps: random.integer(10, 200) })
}

function slowLinks({ add, member, random }: Stage): void {
  const fault = { kind: 'delay', delaySteps: random.integer(2, 10) } as const
  add(member, { kind: 'link', fault, durationSteps: random.integer(50, 300) })
}

/**
 * One short round that splits the cluster, starts an election and proposes. It ends before the cluster has settled,
 * so the next one starts from logs that differ, and from writes and messages in flight.
 */
function churn({ add, wait, faults, ids, member, other, random, request }: Stage): void {
  const durationSteps = random.integer(1, random.pick([2, 6, 10, 16]))
  // The schedule stands still during the election, so a fault at step 0 hits that, and a later one the new leader.
  const moment = (): number => random.pick([0, 1, random.integer(1, durationSteps)])
  const has = (fault: SimulatedFault, share: number) => faults.includes(fault) && random.chance(share)
  for (const kind of ['duplicate', 'delay', 'drop'] as const) {
    const fault = { kind, every: random.integer(1, 3), delaySteps: random.integer(0, 6) }
    if (has('bad link', kind === 'duplicate' ? 0.5 : 0.15))
      add(member, { kind: 'link', fault, durationSteps: 8 }, moment())
  }
  for (const id of ids) {
    const impair = (fault: HostFault): void =>
      add(id, { kind: 'host fault', fault, durationSteps: random.integer(2, 12) }, moment())
    for (const fault of ['slow disk', 'hung disk', 'full disk'] as const) if (has(fault, 0.2)) impair(fault)
    if (has('failing disk', 0.05)) impair('failing disk')
    if (has('old messages', 0.6)) impair('replay of old messages')
    if (has('crash', 0.1)) add(id, crash(random, { durationSteps: 0 }), moment())
    if (has('crash in write', 0.1))
      add(id, crash(random, { durationSteps: 0, diskCalls: random.integer(1, 8) }), moment())
  }
  const propose = (id: FaultEvent['member'], count: number, at: number): void => {
    for (let left = count; left > 0; left--) add(id, { kind: 'propose', ...request() }, at)
  }
  const isSplit = random.chance(0.85)
  // What the old leader gets now is mostly never committed, but its minority may acknowledge it.
  propose('leader', random.pick(isSplit ? [0, 0, 0, 1, 2, 12] : [0, 1]), 0)
  add(member, {
    kind: 'election',
    order: random.shuffled(ids),
    rival: random.pick([other, undefined]),
    isSplit,
    durationSteps,
  })
  propose(random.pick(['leader', member]), random.pick([0, 1, 1, 2]), moment())
  wait(durationSteps)
}

function overload({ add, target, random, request }: Stage): void {
  for (let count = random.integer(10, 40); count > 0; count--)
    add(target, { kind: 'propose', ...request() }, random.integer(0, 2))
}

function addMember(
  { add, target, ids }: Stage,
  details: { mistake?: 'wrong address' | 'wrong member list' } = {},
): void {
  if (ids.length >= maxIds) return
  ids.push(ids.length + 1)
  add(target, { kind: 'add', id: ids.length, ...details })
}

function changeMembers(stage: Stage): void {
  const { add, target, ids, random } = stage
  const kind = random.pick(['add', 'add', 'remove', 'remove', 'move'])
  if (kind === 'add') addMember(stage)
  else add(target, { kind, id: random.pick(ids) })
}

/**
 * Mounts wrong volumes. At most one is outdated, because two outdated members could form a quorum without
 * detecting the rollback.
 */
function wrongVolume({ add, member, other, random }: Stage): void {
  const isEmpty = random.chance(0.5)
  const ids = isEmpty && random.chance(0.5) ? [member, other] : [member]
  add(member, { kind: 'wrong volume', ids, isEmpty, durationSteps: random.integer(20, 120) })
}

function drillVolume({ add, member, random }: Stage): void {
  add(member, { kind: 'drill volume', id: member, durationSteps: random.integer(20, 120) })
}

function newAddresses({ add, ids, member, random }: Stage): void {
  const moving = ids.filter((id) => id === member || random.chance(0.6))
  add(member, { kind: 'new addresses', ids: moving, known: random.pick([random.pick(ids), undefined]) })
}

function wrongAddress(stage: Stage): void {
  if (stage.random.chance(0.5)) addMember(stage, { mistake: 'wrong address' })
  else stage.add(stage.target, { kind: 'add again', id: stage.other })
}
