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
export interface Stage<Own = never> {
  readonly random: SeededRandom
  /** The faults that are enabled. */
  readonly faults: readonly string[]
  readonly crashSites: CrashSites
  /** The ids used so far. */
  readonly ids: number[]
  /** Two random nodes, which differ if possible. */
  readonly member: number
  readonly other: number
  /** Either {@link member} or the leader. */
  readonly target: FaultEvent['member']
  add(
    member: FaultEvent['member'],
    action: FaultAction<Own> & Pick<FaultEvent, 'sparesLeader'>,
    afterSteps?: number,
  ): void
  /** Postpones the next scenario. */
  wait(steps: number): void
  request(): ClientRequest
}

/**
 * A kind of fault that a simulation can include. These need an explanation:
 *
 * - `blackout`: all hosts lose power. `pause`: a process is suspended. `clock`: clocks jump.
 * - `failing disk`: flushes fail with `EIO`.
 * - `bad link`, `slow links`: messages are dropped, duplicated, delayed or reordered.
 * - `old messages`: messages of any age arrive again, even those that were lost.
 * - `churn`: short rounds split the cluster, start an election and propose.
 */
export type EngineFault =
  | 'crash'
  | 'crash in write'
  | 'crash in install'
  | 'blackout'
  | 'restart'
  | 'pause'
  | 'clock'
  | 'full disk'
  | 'failing disk'
  | 'slow disk'
  | 'hung disk'
  | 'bad link'
  | 'slow links'
  | 'partition'
  | 'churn'
  | 'old messages'
  | 'overload'

export type WeightedScenario<S = Stage> = readonly [weight: number, compose: (stage: S) => void]

export const workload: readonly WeightedScenario[] = [
  [40, ({ add, member, request }) => add(member, { kind: 'propose', ...request() })],
  [12, ({ add, member }) => add(member, { kind: 'read' })],
]

export const faultScenarios: Readonly<Record<EngineFault, WeightedScenario>> = {
  crash: [2, ({ add, target, random }) => add(target, crash(random))],
  'crash in write': [4, crashInWrite],
  'crash in install': [2, crashInInstall],
  blackout: [1, blackout],
  restart: [2, restart],
  pause: [1, hostFault('pause', 150)],
  clock: [2, clockJump],
  'full disk': [2, hostFault('full disk', 60)],
  'failing disk': [3, failingDisk],
  'slow disk': [3, hostFault('slow disk', 200)],
  'hung disk': [1, hostFault('hung disk', 300)],
  'bad link': [5, badLink],
  'slow links': [1, slowLinks],
  partition: [
    3,
    ({ add, target, random }) => add(target, { kind: 'isolate', durationSteps: random.integer(10, 200) }),
  ],
  churn: [12, churn],
  'old messages': [3, hostFault('replay of old messages', 100)],
  overload: [1, overload],
}

export function crash(random: SeededRandom, details: Partial<CrashEvent> = {}): CrashEvent {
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

export function hostFault(name: HostFault, maxSteps: number): (stage: Stage) => void {
  return ({ add, target, random }) =>
    add(target, { kind: 'host fault', fault: name, durationSteps: random.integer(5, maxSteps) })
}

/**
 * After a failed fsync, the page cache holds data that is not on the disk. A node that reopens its store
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

/** Isolates the node while the others compact their logs. Returns the number of steps that this takes. */
export function fallBehind({ add, member, other, random, request }: Stage): number {
  const durationSteps = random.integer(40, 100)
  add(member, { kind: 'isolate', durationSteps })
  for (let step = 0; step < durationSteps; step += 8) add(other, { kind: 'propose', ...request() }, step)
  return durationSteps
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
  // The schedule does not advance during the election. A fault at step 0 therefore affects the election, and
  // a later fault affects the new leader.
  const moment = (): number => random.pick([0, 1, random.integer(1, durationSteps)])
  const has = (fault: EngineFault, share: number) => faults.includes(fault) && random.chance(share)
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
