/** A simulated computer: a disk, a clock, their current faults, and a supervisor that restarts the member. */
import type { MemberStatus } from '../cluster/index.ts'
import { Dice } from './dice.ts'
import type { CrashEvent } from './fault-schedule.ts'
import { MemberProcess } from './member-process.ts'
import { stateDirectory } from './tested-machine.ts'
import { epochMs, stepMs } from './timeline.ts'
import { storeDirectory, Volume } from './volume.ts'
import type { World } from './world.ts'

/** A fault that affects a host for a number of steps. */
export type Ailment =
  | 'down'
  | 'pause'
  | 'slow disk'
  | 'hung disk'
  | 'hung log'
  | 'full disk'
  | 'failing disk'
  | 'slow machine'
  | 'failing snapshot'

export class Host {
  readonly id: number
  /** Replaced while the host runs on a volume that has another history. */
  world: World
  readonly dice: Dice
  /** The `members` and `address` options in the start script. */
  members: ReadonlyMap<number, string>
  address: string
  volume: Volume
  /** A copy of the volume from before the latest start. */
  backup: Volume
  /** Whether the operator has asked for this member's removal. */
  isLeaving = false
  process: MemberProcess | undefined
  /** A crash that waits for its failpoint and disk calls. It outlasts restarts, so it can hit a recovery. */
  pendingCrash: CrashEvent | undefined
  skewMs: number
  /** Whether the machine implements `disk.discard`, and so claims to detect corruption of its files. */
  isStateRepairable = false
  /** The end of the log when the member last ran. */
  lastIndex = 0
  /** The step at which each ailment ends. */
  readonly #ailments = new Map<Ailment, number>()

  constructor(world: World, id: number, address: string, members: ReadonlyMap<number, string>) {
    const { seed, maxSkewMs } = world.schedule
    this.id = id
    this.world = world
    this.address = address
    this.members = members
    this.dice = new Dice(seed, `host ${id}`)
    this.volume = Volume.empty(this.dice)
    this.backup = this.volume.copy()
    this.skewMs = this.dice.integer(-maxSkewMs, maxSkewMs)
  }

  get wallTime(): number {
    return epochMs + this.world.timeline.step * stepMs + this.skewMs
  }

  /** The member's status, or `undefined` unless it is running. */
  get status(): MemberStatus | undefined {
    return this.process?.serving?.status
  }

  get isHealthy(): boolean {
    return ![...this.#ailments.keys()].some((ailment) => this.has(ailment))
  }

  afflict(ailment: Ailment, durationSteps: number): void {
    const until = this.world.timeline.step + durationSteps
    this.#ailments.set(ailment, Math.max(until, this.#ailments.get(ailment) ?? 0))
  }

  has(ailment: Ailment): boolean {
    return this.world.timeline.step < (this.#ailments.get(ailment) ?? 0)
  }

  heal(): void {
    this.#ailments.clear()
    this.pendingCrash = undefined
  }

  machineDelay(): Promise<void> | undefined {
    return this.has('slow machine') ? this.world.timeline.sleep(this.dice.pick([2, 10, 30, 100])) : undefined
  }

  /** A slow restore may also block the event loop, which looks like a partition to the other members. */
  restoreDelay(): Promise<void> | undefined {
    if (!this.has('slow machine') || this.dice.chance(0.5)) return this.machineDelay()
    return this.world.timeline.sleep(100).then(this.world.network.isolate(this.id))
  }

  step(): void {
    if (this.process) this.process.step()
    else if (!this.has('down')) {
      this.backup = this.volume.copy()
      this.process = new MemberProcess(this)
      void this.process.start()
    }
  }

  crash({ isPowerLost, durationSteps }: Pick<CrashEvent, 'isPowerLost' | 'durationSteps'>): void {
    if (this.process) this.world.report.crashes += 1
    this.afflict('down', durationSteps)
    this.halt(isPowerLost)
  }

  /** Ends the process at once. Its remaining code runs on a copy of the disk that nobody reads again. */
  halt(isPowerLost: boolean): void {
    const { volume, process } = this
    volume.disk = isPowerLost ? volume.disk.crash() : volume.disk.kill()
    this.process = undefined
    process?.abandon()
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

  /** Shuts the host down permanently. */
  retire(): void {
    this.afflict('down', Number.POSITIVE_INFINITY)
    this.halt(false)
    this.world.hosts.delete(this.id)
  }
}
