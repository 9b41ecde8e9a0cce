/** The operator of a simulated cluster, who changes its membership and sometimes makes mistakes. */

import { InvalidArgumentError } from 'holdfast'
import { createDisk, MemoryNetwork } from 'holdfast/internal/simulation'
import { MemberTimeoutError, QuorumLossError } from '../context/errors.ts'
import type { MemberStatus } from '../member/member-status.ts'
import { OutcomeUnknownError } from '../replica/index.ts'
import { isUnavailable } from './clients.ts'
import { History } from './history.ts'
import type { OperatorAction } from './member-actions.ts'
import { findLeader, isSteady, MemberHost, type MemberWorld, type SimulatedMember } from './member-host.ts'
import { MemberVolume } from './member-volume.ts'
import { emptyReport } from './world.ts'

type Action<K> = Extract<OperatorAction, { kind: K }>

/** The number of steps that each member needs to persist its peer records. */
const settlingSteps = 12
const maxDrillSteps = 200
const refusals = [InvalidArgumentError, MemberTimeoutError, OutcomeUnknownError, QuorumLossError]

export class Operator {
  readonly #world: MemberWorld
  /** Hosts that are set up to found a second cluster. Each has its own history. */
  readonly #strays: MemberHost[] = []
  readonly #moved = new Set<number>()
  /** A recovery drill: copies of all members, on a network of their own. */
  #drill: MemberWorld | undefined
  #hasDrilled = false
  /** Whether members have changed their addresses, and nobody has told the cluster yet. */
  #hasUnlistedAddresses = false
  #hasChangedMembers = false
  #hasTidiedUp = false
  #isSwappingVolumes = false

  constructor(world: MemberWorld) {
    this.#world = world
    const ids = Array.from({ length: world.schedule.members }, (_, index) => index + 1)
    const founders = new Map(ids.map((id) => [id, addressOf(id)]))
    for (const id of ids) world.hosts.set(id, new MemberHost(world, id, addressOf(id), founders))
  }

  /** Whether the members may disagree about the membership, or one of them has the wrong volume. */
  get hasIntervened(): boolean {
    return this.#hasChangedMembers || this.#isSwappingVolumes
  }

  /** Whether a change that had timed out was committed after {@link tidyUp}, which must then run again. */
  get hasLateChange(): boolean {
    if (!this.#hasTidiedUp || !this.#hasChangedMembers) return false
    const members = findLeader(this.#world)?.status?.members ?? {}
    return entriesById(members).some(([id, address]) => this.#world.hosts.get(id)?.address !== address)
  }

  step(): void {
    const { hosts, history } = this.#world
    for (const stray of this.#strays) {
      stray.step()
      if ((stray.process?.monitor.leader ?? stray.id) !== stray.id)
        history.fail(`member ${stray.id} follows the leader of a cluster with other founders`)
    }
    for (const host of this.#drill?.hosts.values() ?? []) host.step()
    this.#drill?.network.step()
    for (const { id, volume, process } of hosts.values())
      if (volume.isWrong && process?.monitor.leader !== undefined)
        history.fail(`member ${id} takes part in consensus with an emptied or rolled-back store`)
  }

  stopStrays(): void {
    for (const stray of this.#strays.splice(0)) stray.retire()
    for (const host of this.#drill?.hosts.values() ?? []) host.retire()
  }

  async perform(via: MemberHost, action: OperatorAction): Promise<unknown> {
    if (action.kind === 'transfer') return this.#ask(via, (member) => member.transferLeadership(action.id))
    // A member that joins later has no record by which it could recognize a wrong volume.
    if (this.#isSwappingVolumes || this.#hasUnlistedAddresses) return
    if (action.kind === 'new addresses') return this.#hasChangedMembers || this.#renumber(action)
    if (action.kind === 'drill volume') return this.#hasChangedMembers || this.#mountDrillVolume(action)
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
      // Every member must find every other one without an update.
      if (this.#hasUnlistedAddresses && !isSteady(this.#world)) continue
      this.#hasUnlistedAddresses = false
      const leader = findLeader(this.#world)
      const isCurrent = leader && (await this.#ask(leader, (member) => member.read(() => undefined)))
      const status = leader?.status
      if (isCurrent && status && (await this.#reconcile(leader, status))) break
    }
    this.#hasTidiedUp = true
  }

  async #reconcile(leader: MemberHost, { members, learners }: MemberStatus): Promise<boolean> {
    const { hosts } = this.#world
    for (const [id, address] of entriesById(members)) {
      const host = hosts.get(id)
      if (host?.address === address) continue
      if (host === undefined) await this.#change(leader, { kind: 'remove', id })
      else if (address === movedAddressOf(id)) host.moveTo(address)
      else await this.#change(leader, { kind: 'update', id, address: host.address })
      return false
    }
    for (const host of hosts.values()) {
      const status = host.status ?? host.process?.repairStatus
      if (host.id in members || status === undefined) continue
      // A removed member must stop by itself, provided that it can still find most of the voters that it knows.
      const others = entriesById(status.members).filter(
        ([id]) => id !== host.id && !status.learners.includes(id),
      )
      const witnesses = others.filter(([id, address]) => members[id] === address)
      const hasNeverJoined = status.applied === 0 && status.state !== 'repairing'
      if (hasNeverJoined || witnesses.length <= others.length / 2) host.retire()
    }
    return learners.length === 0 && hosts.size === Object.keys(members).length
  }

  async #add(via: MemberHost, { id, mistake }: Action<'add'>): Promise<void> {
    const world = this.#world
    const address = addressOf(id)
    const members = new Map([...world.hosts.values()].map((host) => [host.id, host.address]))
    if (mistake) world.report.operatorMistakes += 1
    if (mistake === 'wrong member list') {
      const founders = new Map(via.random.pick([members, undefined])).set(id, address)
      this.#strays.push(new MemberHost(apartFrom(world), id, address, founders))
    } else {
      // A member that dials the cluster would be found in spite of the mistake.
      world.hosts.set(id, new MemberHost(world, id, address, mistake ? new Map() : members))
    }
    await this.#change(via, {
      kind: 'add',
      id,
      address: mistake === 'wrong address' ? `typo-${id}:7000` : address,
    })
  }

  async #addAgain(via: MemberHost, { id }: MemberHost): Promise<void> {
    if (via.status?.members[id] === undefined) return
    this.#world.report.operatorMistakes += 1
    if (await this.#change(via, { kind: 'add', id, address: 'another-host:7000' }))
      this.#world.history.fail(`member ${id} was added a second time, at another address`)
  }

  /** Restarts the member at its new address before or after the update. Returns whether it has moved. */
  async #move(via: MemberHost, host: MemberHost): Promise<boolean> {
    const { id, address: previous } = host
    if (this.#moved.has(id)) return false
    this.#moved.add(id)
    const address = movedAddressOf(id)
    if (host !== via && host.random.chance(0.5)) host.moveTo(address)
    const isDone = await this.#change(via, { kind: 'update', id, address })
    const final = isDone ? address : previous
    if (host.address !== final) host.moveTo(final)
    return isDone
  }

  /** Restarts members at new addresses, as after the renumbering of a subnet, and updates none of them. */
  #renumber({ ids, known }: Action<'new addresses'>): void {
    const hosts = [...this.#world.hosts.values()]
    // The list of founders cannot change during bootstrap.
    if (hosts.some(({ status }) => status?.clusterId === undefined)) return
    this.#hasChangedMembers = true
    this.#hasUnlistedAddresses = true
    this.#hasTidiedUp = false
    for (const host of hosts) if (ids.includes(host.id)) host.moveTo(`renumbered-host-${host.id}:7000`)
    const listed = hosts.filter(({ id }) => id === known)
    for (const host of hosts) {
      const others = (listed.length > 0 ? listed : hosts).filter((other) => other !== host)
      host.members = new Map([...host.members, ...others.map(({ id, address }) => [id, address] as const)])
    }
  }

  async #remove(via: MemberHost, host: MemberHost): Promise<void> {
    host.isLeaving = true
    if (!(await this.#change(via, { kind: 'remove', id: host.id }))) return
    if (host.random.chance(0.5)) host.retire()
    // The change must survive even if no later write records that it was committed.
    if (host.random.chance(0.3) && !via.isLeaving) via.crash({ isPowerLost: true, durationSteps: 0 })
  }

  /**
   * Mounts wrong volumes, but only if the cluster can detect it: all members must have met, and one must keep
   * its volume. A sole founder can detect only an empty one.
   */
  async #swapVolumes({ ids, isEmpty, durationSteps }: Action<'wrong volume'>): Promise<void> {
    const { hosts } = this.#world
    const victims = [...hosts.values()].filter(({ id }) => ids.includes(id))
    if (victims.length === 0 || (victims.length === hosts.size && !(isEmpty && hosts.size === 1))) return
    if (!(await this.#beginSwap())) return
    await Promise.all(
      victims.map((host) =>
        this.#mountWrong(
          host,
          isEmpty ? new MemberVolume(createDisk(host.random)) : host.backup,
          durationSteps,
        ),
      ),
    )
    await this.#endSwap()
  }

  /**
   * Runs a recovery drill on copies of all volumes, and then temporarily mounts one member's copy in the real
   * cluster. That copy has records of runs of the other members that happened only in the drill.
   */
  async #mountDrillVolume({ id, durationSteps }: Action<'drill volume'>): Promise<void> {
    const { hosts } = this.#world
    const victim = hosts.get(id)
    if (victim === undefined || hosts.size === 1 || this.#hasDrilled || !(await this.#beginSwap())) return
    // One drill per run, because it needs a second set of engines.
    this.#hasDrilled = true
    const copy = (await this.#runDrill())?.find((host) => host.id === id)
    if (copy) {
      const original = victim.volume
      copy.volume.isWrong = true
      victim.mount(copy.volume)
      victim.world = { ...this.#world, history: copy.world.history, decided: copy.world.decided }
      await this.#world.timeline.sleep(durationSteps)
      victim.mount(original)
      victim.world = this.#world
    }
    await this.#endSwap()
  }

  /** Runs copies of all members until they have met. Returns their hosts, unless that takes too long. */
  async #runDrill(): Promise<MemberHost[] | undefined> {
    const world = this.#world
    const drill: MemberWorld = {
      ...apartFrom(world),
      network: new MemoryNetwork({ manual: true }),
      engines: new Map(),
      hosts: new Map(),
    }
    for (const [index, position] of world.history.positions) drill.history.positions.set(index, position)
    for (const { id, address, members, volume } of world.hosts.values()) {
      const host = new MemberHost(drill, id, address, members)
      host.mount(volume.copy())
      drill.hosts.set(id, host)
    }
    const hosts = [...drill.hosts.values()]
    this.#drill = drill
    let steadySteps = 0
    for (let step = 0; step < maxDrillSteps && steadySteps <= settlingSteps; step++) {
      await world.timeline.sleep(1)
      steadySteps = drill.hosts.size > 0 && isSteady(drill) ? steadySteps + 1 : 0
    }
    for (const host of hosts) host.retire()
    this.#drill = undefined
    return steadySteps > settlingSteps ? hosts : undefined
  }

  /** Returns whether the members have all met, and have had time to persist their records of each other. */
  async #beginSwap(): Promise<boolean> {
    const { hosts, timeline, report } = this.#world
    for (let step = 0; step <= settlingSteps; step++) {
      await timeline.sleep(1)
      if (!isSteady(this.#world) || this.hasIntervened) return false
      if ([...hosts.values()].some(({ process }) => process?.hasSeenDiskError)) return false
    }
    this.#isSwappingVolumes = true
    report.operatorMistakes += 1
    return true
  }

  async #mountWrong(host: MemberHost, wrong: MemberVolume, durationSteps: number): Promise<void> {
    const original = host.volume
    wrong.isWrong = true
    host.mount(wrong)
    await this.#world.timeline.sleep(durationSteps)
    host.mount(original)
  }

  /** A member that a wrong volume has suspended must meet the right one before a minority may break. */
  async #endSwap(): Promise<void> {
    while (this.#hasDrilled && !isSteady(this.#world)) await this.#world.timeline.sleep(1)
    this.#isSwappingVolumes = false
  }

  async #change(via: MemberHost, change: Parameters<SimulatedMember['change']>[0]): Promise<boolean> {
    const isDone = await this.#ask(via, (member) => member.change(change))
    if (isDone) this.#world.report.membershipChanges += 1
    return isDone
  }

  /** Returns whether the request succeeded. */
  async #ask({ process }: MemberHost, request: (member: SimulatedMember) => Promise<void>): Promise<boolean> {
    if (!process?.serving) return false
    const outcome = await process.call("an operator's request", request(process.serving))
    if (outcome.kind !== 'threw') return outcome.kind === 'returned'
    if (isUnavailable(outcome.error) || refusals.some((type) => outcome.error instanceof type)) return false
    throw outcome.error
  }
}

/** Returns a world for another cluster, whose history is not checked. */
function apartFrom(world: MemberWorld): MemberWorld {
  return { ...world, history: new History(), decided: new Map(), report: emptyReport() }
}

function addressOf(id: number): string {
  return `host-${id}:7000`
}

function movedAddressOf(id: number): string {
  return `new-host-${id}:7000`
}

function entriesById(members: MemberStatus['members']): (readonly [number, string])[] {
  return Object.entries(members).map(([id, address]) => [Number(id), address])
}
