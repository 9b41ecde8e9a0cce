/** The host of a member: its start script, and the faults that only a member can have. */
import type { MemberStatus } from '../cluster/index.ts'
import { Host } from './host.ts'
import { MemberProcess } from './member-process.ts'
import { stateDirectory } from './tested-machine.ts'
import { storeDirectory, type Volume } from './volume.ts'
import type { World } from './world.ts'

export class MemberHost extends Host<World, MemberProcess> {
  /** The `members` and `address` options in the start script. */
  members: ReadonlyMap<number, string>
  address: string
  /** A copy of the volume from before the latest start. */
  backup: Volume
  /** Whether the operator has asked for this member's removal. */
  isLeaving = false
  /** Whether the machine implements `disk.discard`, and so claims to detect corruption of its files. */
  isStateRepairable = false
  /** The end of the log when the member last ran. */
  lastIndex = 0

  constructor(world: World, id: number, address: string, members: ReadonlyMap<number, string>) {
    super(world, id)
    this.address = address
    this.members = members
    this.backup = this.volume.copy()
  }

  /** The member's status, or `undefined` unless it is running. */
  get status(): MemberStatus | undefined {
    return this.process?.serving?.status
  }

  machineDelay(): Promise<void> | undefined {
    return this.has('slow machine') ? this.world.timeline.sleep(this.dice.pick([2, 10, 30, 100])) : undefined
  }

  /** A slow restore may also block the event loop, which looks like a partition to the other members. */
  restoreDelay(): Promise<void> | undefined {
    if (!this.has('slow machine') || this.dice.chance(0.5)) return this.machineDelay()
    return this.world.timeline.sleep(100).then(this.world.network.isolate(this.id))
  }

  /** Flips a bit in any file, whether the member is running or not. */
  rot(): void {
    const { volume, dice, world } = this
    const directories = this.isStateRepairable ? [storeDirectory, stateDirectory] : [storeDirectory]
    const path = dice.pick(directories.flatMap((directory) => volume.filesIn(directory)))
    if (path !== undefined && volume.corrupt(path, dice)) world.report.flippedBits += 1
  }

  mount(volume: Volume): void {
    this.halt(false)
    this.volume = volume
  }

  moveTo(address: string): void {
    this.halt(false)
    this.address = address
  }

  override describe(): string {
    const { status, process } = this
    if (status === undefined) return process ? 'starting, failed or closing' : 'down'
    const { role, term, applied, members, learners } = status
    const ids = Object.keys(members).map((member) =>
      learners.includes(Number(member)) ? `(${member})` : member,
    )
    return `a ${role} in term ${term} at index ${applied}, with members ${ids}`
  }

  protected override createProcess(): MemberProcess {
    this.backup = this.volume.copy()
    return new MemberProcess(this)
  }
}
