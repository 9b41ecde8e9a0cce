/** The operator of a simulated cluster, who changes its membership and sometimes makes mistakes. */
import { InvalidArgumentError } from '../base/index.ts'
import {
  type MemberStatus,
  MemberTimeoutError,
  OutcomeUnknownError,
  QuorumLossError,
} from '../cluster/index.ts'
import { isUnavailable } from './clients.ts'
import type { OperatorAction } from './fault-schedule.ts'
import { History } from './history.ts'
import { Host } from './host.ts'
import type { SimulatedMember } from './member-process.ts'
import { Volume } from './volume.ts'
import { emptyReport, findLeader, isSteady, type World } from './world.ts'

type Action<K> = Extract<OperatorAction, { kind: K }>

/** The number of steps that each member needs to persist its peer records. */
const settlingSteps = 12
const refusals = [InvalidArgumentError, MemberTimeoutError, OutcomeUnknownError, QuorumLossError]

export class Operator {
  readonly #world: World
  /** Hosts that are set up to found a second cluster. Each has its own history. */
  readonly #strays: Host[] = []
  readonly #moved = new Set<number>()
  #hasChangedMembers = false
  #hasTidiedUp = false
  #isSwappingVolumes = false

  constructor(world: World) {
    this.#world = world
    const ids = Array.from({ length: world.schedule.members }, (_, index) => index + 1)
    const founders = new Map(ids.map((id) => [id, addressOf(id)]))
    for (const id of ids) world.hosts.set(id, new Host(world, id, addressOf(id), founders))
  }

  /** Whether the members may disagree about the membership, or one of them has the wrong volume. */
  get hasIntervened(): boolean {
    return this.#hasChangedMembers || this.#isSwappingVolumes
  }

  /** Whether a change that had timed out was committed after {@link tidyUp}, which must then run again. */
  get hasLateChange(): boolean {
    if (!this.#hasTidiedUp || !this.#hasChangedMembers) return false
    const members = findLeader(this.#world)?.status?.members ?? []
    return [...members].some(([id, address]) => this.#world.hosts.get(id)?.address !== address)
  }

  step(): void {
    const { hosts, history } = this.#world
    for (const stray of this.#strays) {
      stray.step()
      if ((stray.process?.monitor.leader ?? stray.id) !== stray.id)
        history.fail(`member ${stray.id} follows the leader of a cluster with other founders`)
    }
    for (const { id, volume, process } of hosts.values())
      if (volume.isWrong && process?.monitor.leader !== undefined)
        history.fail(`member ${id} takes part in consensus with an emptied or rolled-back store`)
  }

  stopStrays(): void {
    for (const stray of this.#strays.splice(0)) stray.retire()
  }

  async perform(via: Host, action: OperatorAction): Promise<unknown> {
    if (action.kind === 'transfer') return this.#ask(via, (member) => member.transferLeadership(action.id))
    // A member that joins later has no record by which it could recognize a wrong volume.
    if (this.#isSwappingVolumes) return
    if (action.kind === 'wrong volume') return this.#hasChangedMembers || this.#swapVolumes(action)
    this.#hasChangedMembers = true
    this.#hasTidiedUp = false
    if (action.kind === 'add') return this.#add(via, action)
    const host = this.#world.hosts.get(action.id)
    if (host === undefined) return
    if (action.kind === 'add again') return this.#addAgain(via, host)
    return action.kind === 'move' ? this.#move(via, host) : this.#remove(via, host)
  }

  /** Corrects the mistakes and finishes the changes that timed out, until every host is a voter. */
  async tidyUp(): Promise<void> {
    this.#hasTidiedUp = false
    this.stopStrays()
    while (this.#hasChangedMembers) {
      await this.#world.timeline.sleep(4)
      const leader = findLeader(this.#world)
      const isCurrent = leader && (await this.#ask(leader, (member) => member.read(() => undefined)))
      const status = leader?.status
      if (isCurrent && status && (await this.#reconcile(leader, status))) break
    }
    this.#hasTidiedUp = true
  }

  async #reconcile(leader: Host, { members, learners }: MemberStatus): Promise<boolean> {
    const { hosts } = this.#world
    for (const [id, address] of members) {
      const host = hosts.get(id)
      if (host?.address === address) continue
      if (host === undefined) await this.#change(leader, { kind: 'remove', id })
      else if (address === movedAddressOf(id)) host.moveTo(address)
      else await this.#change(leader, { kind: 'update', id, address: host.address })
      return false
    }
    for (const host of hosts.values()) {
      const { status } = host
      if (members.has(host.id) || status === undefined) continue
      // A removed member must stop by itself, provided that it can still find the cluster.
      const isInTouch =
        status.applied > 0 &&
        (status.members.get(host.id) ?? host.address) === host.address &&
        [...status.members].some(([id, address]) => members.get(id) === address)
      if (!isInTouch) host.retire()
    }
    return learners.length === 0 && hosts.size === members.size
  }

  async #add(via: Host, { id, mistake }: Action<'add'>): Promise<void> {
    const world = this.#world
    const address = addressOf(id)
    const members = new Map([...world.hosts.values()].map((host) => [host.id, host.address]))
    if (mistake) world.report.operatorMistakes += 1
    if (mistake === 'wrong member list') {
      const founders = new Map(via.dice.pick([members, undefined])).set(id, address)
      const apart = { ...world, history: new History(), decided: new Map(), report: emptyReport() }
      this.#strays.push(new Host(apart, id, address, founders))
    } else world.hosts.set(id, new Host(world, id, address, members))
    await this.#change(via, {
      kind: 'add',
      id,
      address: mistake === 'wrong address' ? `typo-${id}:7000` : address,
    })
  }

  async #addAgain(via: Host, { id }: Host): Promise<void> {
    if (!via.status?.members.has(id)) return
    this.#world.report.operatorMistakes += 1
    if (await this.#change(via, { kind: 'add', id, address: 'another-host:7000' }))
      this.#world.history.fail(`member ${id} was added a second time, at another address`)
  }

  /** Restarts the member at its new address before or after the update. Returns whether it has moved. */
  async #move(via: Host, host: Host): Promise<boolean> {
    const { id, address: previous } = host
    if (this.#moved.has(id)) return false
    this.#moved.add(id)
    const address = movedAddressOf(id)
    if (host !== via && host.dice.chance(0.5)) host.moveTo(address)
    const isDone = await this.#change(via, { kind: 'update', id, address })
    const final = isDone ? address : previous
    if (host.address !== final) host.moveTo(final)
    return isDone
  }

  async #remove(via: Host, host: Host): Promise<void> {
    host.isLeaving = true
    if (!(await this.#change(via, { kind: 'remove', id: host.id }))) return
    if (host.dice.chance(0.5)) host.retire()
    // The change must survive even if no later write records that it was committed.
    if (host.dice.chance(0.3) && !via.isLeaving) via.crash({ isPowerLost: true, durationSteps: 0 })
  }

  /**
   * Mounts wrong volumes, but only if the cluster can detect it: all members must have met, and one must keep
   * its volume.
   */
  async #swapVolumes({ ids, isEmpty, durationSteps }: Action<'wrong volume'>): Promise<void> {
    const { hosts, timeline, report } = this.#world
    const victims = [...hosts.values()].filter(({ id }) => ids.includes(id))
    if (victims.length === 0 || victims.length === hosts.size) return
    for (let step = 0; step <= settlingSteps; step++) {
      await timeline.sleep(1)
      if (!isSteady(this.#world) || this.hasIntervened) return
      if ([...hosts.values()].some(({ process }) => process?.hasSeenDiskError)) return
    }
    this.#isSwappingVolumes = true
    report.operatorMistakes += 1
    const swaps = victims.map(async (host) => {
      const original = host.volume
      const wrong = isEmpty ? Volume.empty(host.dice) : host.backup
      wrong.isWrong = true
      host.mount(wrong)
      await timeline.sleep(durationSteps)
      host.mount(original)
    })
    await Promise.all(swaps)
    this.#isSwappingVolumes = false
  }

  async #change(via: Host, change: Parameters<SimulatedMember['change']>[0]): Promise<boolean> {
    const isDone = await this.#ask(via, (member) => member.change(change))
    if (isDone) this.#world.report.membershipChanges += 1
    return isDone
  }

  /** Returns whether the request succeeded. */
  async #ask({ process }: Host, request: (member: SimulatedMember) => Promise<void>): Promise<boolean> {
    if (!process?.serving) return false
    const outcome = await process.call("an operator's request", request(process.serving))
    if (outcome.kind !== 'threw') return outcome.kind === 'returned'
    if (isUnavailable(outcome.error) || refusals.some((type) => outcome.error instanceof type)) return false
    throw outcome.error
  }
}

function addressOf(id: number): string {
  return `host-${id}:7000`
}

function movedAddressOf(id: number): string {
  return `new-host-${id}:7000`
}
