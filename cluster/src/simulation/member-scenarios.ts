/** The scenarios that need a state machine, a membership change or an operator, beside those of any engine. */
import {
  crash,
  type FaultAction,
  fallBehind,
  faultScenarios,
  hostFault,
  type Stage,
  type WeightedScenario,
} from 'holdfast/internal/simulation'
import type { EngineFault } from 'holdfast/simulation'
import type { MemberAction } from './member-actions.ts'

/**
 * A kind of fault or operation that a simulation can include: those of `simulateEngine`, and these. Some need an
 * explanation:
 *
 * - `bit rot`: bits flip in any file of one member.
 * - `wrong volume`, `drill volume`: a member starts on an empty or old volume, or on a copy that ran elsewhere.
 * - `wrong removal`: while a minority is broken, the operator tries to remove a healthy member.
 */
export type SimulatedFault =
  | EngineFault
  | 'crash in control record'
  | 'slow machine'
  | 'slow install'
  | 'snapshot'
  | 'corrupt snapshot'
  | 'failing snapshot'
  | 'bit rot'
  | 'divergence'
  | 'wrong clock'
  | 'membership'
  | 'wrong address'
  | 'wrong member list'
  | 'wrong volume'
  | 'drill volume'
  | 'new addresses'
  | 'wrong removal'
  | 'transfer'

export interface MemberStage extends Stage<MemberAction> {
  /** The one member of the run that may have a fault from which only its peers can protect it. */
  readonly victim: number
}

/** Limit on the ids of a run, because each needs its own WebAssembly instance. */
const maxIds = 7

const own = (action: MemberAction): FaultAction<MemberAction> => ({ kind: 'own', action })

/** The order decides which faults a seed draws. */
export const memberScenarios: Readonly<Record<SimulatedFault, WeightedScenario<MemberStage>>> = {
  crash: faultScenarios.crash,
  'crash in write': faultScenarios['crash in write'],
  'crash in control record': [2, crashInControlRecord],
  'crash in install': faultScenarios['crash in install'],
  blackout: faultScenarios.blackout,
  restart: faultScenarios.restart,
  pause: faultScenarios.pause,
  clock: faultScenarios.clock,
  'full disk': faultScenarios['full disk'],
  'failing disk': faultScenarios['failing disk'],
  'slow disk': faultScenarios['slow disk'],
  'hung disk': faultScenarios['hung disk'],
  'slow machine': [3, hostFault('slow machine', 300)],
  'slow install': [1, slowInstall],
  snapshot: [2, ({ add, target }) => add(target, { kind: 'snapshot' })],
  'corrupt snapshot': [3, corruptSnapshot],
  'bad link': faultScenarios['bad link'],
  'slow links': faultScenarios['slow links'],
  partition: faultScenarios.partition,
  churn: faultScenarios.churn,
  'old messages': faultScenarios['old messages'],
  overload: faultScenarios.overload,
  membership: [4, changeMembers],
  transfer: [
    2,
    ({ add, target, other, random }) =>
      add(target, own({ kind: 'transfer', id: random.pick([other, undefined]) })),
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
  divergence: [1, ({ add, victim }) => add(victim, own({ kind: 'divergence' }))],
  'wrong clock': [1, wrongClock],
}

/** The log keeps writing while the machine is slow to sync, so that the log gets ahead of it. */
function crashInControlRecord({ add, target, random }: MemberStage): void {
  add(target, { kind: 'host fault', fault: 'slow machine', durationSteps: 60 })
  add(target, crash(random, { site: 'replica.control_record.captured', diskCalls: random.integer(1, 6) }))
}

/** The leader keeps compacting its log while a follower is busy with a snapshot. */
function slowInstall(stage: MemberStage): void {
  const { add, member, other, request } = stage
  const healedAfter = fallBehind(stage)
  add(member, { kind: 'host fault', fault: 'slow machine', durationSteps: 100 }, healedAfter)
  for (let step = 20; step < 100; step += 5) add(other, { kind: 'propose', ...request() }, healedAfter + step)
}

function corruptSnapshot(stage: MemberStage): void {
  if (stage.random.chance(0.5)) stage.add(stage.target, own({ kind: 'corrupt snapshot' }))
  else stage.add('leader', own({ kind: 'corrupt snapshot' }), fallBehind(stage))
}

/** The state that a machine cannot save is replicated, so all members fail together. */
function failingSnapshot({ add, ids, random }: MemberStage): void {
  const durationSteps = random.integer(20, 200)
  for (const id of ids) add(id, { kind: 'host fault', fault: 'failing snapshot', durationSteps })
}

/** Most files are read only in a restart, or when the member sends them to a peer that has fallen behind. */
function bitRot(stage: MemberStage): void {
  const { add, victim, random } = stage
  const use = random.pick(['none', 'restart', 'restart', 'catch-up'])
  if (use === 'catch-up') {
    add(victim, own({ kind: 'transfer', id: victim }))
    add(victim, own({ kind: 'bit rot' }), fallBehind(stage) - 1)
    return
  }
  if (use === 'restart') add(victim, random.pick([crash(random), { kind: 'restart', durationSteps: 30 }]), 10)
  add(victim, own({ kind: 'bit rot' }), random.integer(0, 20))
  // Interrupt the repair.
  if (use === 'restart' && random.chance(0.3))
    add(victim, crash(random, { diskCalls: random.integer(1, 60) }), random.integer(40, 60))
}

function wrongClock({ add, victim }: MemberStage): void {
  add(victim, own({ kind: 'wrong clock' }))
  add(victim, own({ kind: 'transfer', id: victim }))
}

function addMember(
  { add, target, ids }: MemberStage,
  details: { mistake?: 'wrong address' | 'wrong member list' } = {},
): void {
  if (ids.length >= maxIds) return
  ids.push(ids.length + 1)
  add(target, own({ kind: 'add', id: ids.length, ...details }))
}

function changeMembers(stage: MemberStage): void {
  const { add, target, ids, random } = stage
  const kind = random.pick(['add', 'add', 'remove', 'remove', 'move'])
  if (kind === 'add') addMember(stage)
  else add(target, own({ kind, id: random.pick(ids) }))
}

/**
 * Mounts wrong volumes. At most one is outdated, because two outdated members could form a quorum without
 * detecting the rollback.
 */
function wrongVolume({ add, member, other, random }: MemberStage): void {
  const isEmpty = random.chance(0.5)
  const ids = isEmpty && random.chance(0.5) ? [member, other] : [member]
  add(member, own({ kind: 'wrong volume', ids, isEmpty, durationSteps: random.integer(20, 120) }))
}

function drillVolume({ add, member, random }: MemberStage): void {
  add(member, own({ kind: 'drill volume', id: member, durationSteps: random.integer(20, 120) }))
}

function newAddresses({ add, ids, member, random }: MemberStage): void {
  const moving = ids.filter((id) => id === member || random.chance(0.6))
  add(member, own({ kind: 'new addresses', ids: moving, known: random.pick([random.pick(ids), undefined]) }))
}

function wrongAddress(stage: MemberStage): void {
  if (stage.random.chance(0.5)) addMember(stage, { mistake: 'wrong address' })
  else stage.add(stage.target, own({ kind: 'add again', id: stage.other }))
}
