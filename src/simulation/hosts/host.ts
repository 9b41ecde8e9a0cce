/** A simulated computer: a disk, a clock, their current faults, and a supervisor that restarts its process. */
import { resolve } from 'node:path'
import { FailpointRegistry, SeededRandom } from '../../../failpoints/index.ts'
import type { DiskCall, DiskFault } from '../../disk/index.ts'
import type { MemoryNetwork } from '../network/index.ts'
import type { CrashEvent, FaultSchedule, HostFault } from '../schedule/fault-schedule.ts'
import { epochMs, stepMs, stepsPerTick, type Timeline } from './timeline.ts'
import { createDisk, storeDirectory, type Volume } from './volume.ts'

/** The state that the hosts of one run share. */
export interface Environment<H = unknown> {
  readonly schedule: FaultSchedule
  readonly timeline: Timeline
  readonly network: MemoryNetwork
  readonly history: { readonly failure: string | undefined; fail(message: string): void }
  readonly report: { messages: number; crashes: number; crashesInWrites: number }
  /** The hosts that have not been retired, by id. */
  readonly hosts: Map<number, H>
}

/** One run of the program on a host. */
export interface HostProcess {
  start(): Promise<void>
  step(): void
  /** Makes the monotonic clock and the tick timer run ahead. */
  advanceClock(ticks: number): void
  /** Closes the program cleanly, and keeps the host down for `durationSteps` afterward. */
  shutDown(durationSteps: number): Promise<void>
  /** Cuts a dead process off from the network, its clients and the history. */
  abandon(): void
}

/** Time after which the supervisor restarts a process that has exited with an error. */
export const restartSteps = 20

const logPrefix = resolve(storeDirectory, 'segment-')
const appendSites = ['raft.append', 'paxos.append_entry', 'paxos.append_entries', 'paxos.append_on_prefix']
const mutatingCalls = new Set(['write', 'fsync', 'ftruncate', 'mkdir', 'rmdir', 'unlink', 'rename'])

export abstract class Host<W extends Environment = Environment, P extends HostProcess = HostProcess> {
  readonly id: number
  /** Replaced while the host runs on a volume that has another history. */
  world: W
  readonly random: SeededRandom
  volume: Volume
  process: P | undefined
  /** A crash that waits for its failpoint and disk calls. It outlasts restarts, so it can hit a recovery. */
  pendingCrash: CrashEvent | undefined
  skewMs: number
  /** The messages that the host has sent, by recipient and kind, so that a rare kind is replayed as often as a heartbeat. */
  readonly #sent = new Map<number, Map<string, Uint8Array[]>>()
  /** The step at which each fault ends. */
  readonly #faults = new Map<HostFault, number>()

  constructor(world: W, id: number) {
    const { seed, maxSkewMs } = world.schedule
    this.id = id
    this.world = world
    this.random = new SeededRandom(seed, `host ${id}`)
    this.volume = { disk: createDisk(this.random) }
    this.skewMs = this.random.integer(-maxSkewMs, maxSkewMs)
  }

  /** Completes the sentence "It is ...". */
  abstract describe(): string

  protected abstract createProcess(): P

  get wallTime(): number {
    return epochMs + this.world.timeline.step * stepMs + this.skewMs
  }

  get isHealthy(): boolean {
    return ![...this.#faults.keys()].some((fault) => this.has(fault))
  }

  /** Hosts tick in different steps. */
  get isTickDue(): boolean {
    return (this.world.timeline.step + this.id) % stepsPerTick === 0
  }

  inject(fault: HostFault, durationSteps: number): void {
    const until = this.world.timeline.step + durationSteps
    this.#faults.set(fault, Math.max(until, this.#faults.get(fault) ?? 0))
  }

  has(fault: HostFault): boolean {
    return this.world.timeline.step < (this.#faults.get(fault) ?? 0)
  }

  heal(): void {
    this.#faults.clear()
    this.pendingCrash = undefined
  }

  recordSend(to: number, kind: string, bytes: Uint8Array): void {
    const kinds = this.#sent.get(to) ?? new Map<string, Uint8Array[]>()
    if (!kinds.get(kind)?.push(bytes)) this.#sent.set(to, kinds.set(kind, [bytes]))
  }

  /** Returns a message of any age to replay, if that fault is active. */
  pickOldMessage(to: number, share: number): Uint8Array | undefined {
    const { random } = this
    if (!this.has('replay of old messages') || !random.chance(share)) return undefined
    const messages = random.pick([...(this.#sent.get(to)?.values() ?? [])]) ?? []
    return random.pick(messages.slice(random.pick([0, -3, -10])))
  }

  step(): void {
    const { disk } = this.volume
    disk.capacityBytes = this.has('full disk') ? disk.usedBytes : Number.POSITIVE_INFINITY
    if (this.process) this.process.step()
    else if (!this.has('down')) {
      this.process = this.createProcess()
      void this.process.start()
    }
  }

  /** Runs the clock ahead by an election timeout. */
  campaign(): void {
    this.process?.advanceClock(20)
  }

  crash({ isPowerLost, durationSteps }: Pick<CrashEvent, 'isPowerLost' | 'durationSteps'>): void {
    if (this.process) this.world.report.crashes += 1
    this.inject('down', durationSteps)
    this.halt(isPowerLost)
  }

  /** Ends the process at once. Its remaining code runs on a copy of the disk that nobody reads again. */
  halt(isPowerLost: boolean): void {
    const { volume, process } = this
    volume.disk = isPowerLost ? volume.disk.crash() : volume.disk.kill()
    this.process = undefined
    process?.abandon()
  }

  /** Shuts the host down permanently. */
  retire(): void {
    this.inject('down', Number.POSITIVE_INFINITY)
    this.halt(false)
    this.world.hosts.delete(this.id)
  }

  /** Resumes the disk's suspended calls if its faults allow it, and advances its clock by one step. */
  stepDisk(): void {
    const { disk } = this.volume
    if (
      !this.has('hung disk') &&
      !this.has('hung log') &&
      (!this.has('slow disk') || this.random.chance(0.15))
    )
      disk.resume()
    disk.advanceTime(stepMs)
  }

  isDiskSlow(path: string): boolean {
    return (
      this.has('slow disk') || this.has('hung disk') || (this.has('hung log') && path.startsWith(logPrefix))
    )
  }

  /** Decides the fate of a disk call by `process`, which may crash in it. */
  faultFor(process: P, { syscall, path }: DiskCall): DiskFault | undefined {
    if (this.process === process && mutatingCalls.has(syscall)) this.#crashIfDue(1)
    if (this.process !== process) return { kind: 'hang' }
    if (syscall === 'fsync' && this.has('failing disk') && this.random.chance(0.3))
      return { kind: 'error', code: 'EIO' }
    return this.isDiskSlow(path) ? { kind: 'hang' } : undefined
  }

  /** Returns the failpoints for `process`, whose `sites` start the countdown of a pending crash. */
  createFailpoints(process: P, sites: readonly string[], onHit?: (site: string) => void): FailpointRegistry {
    const failpoints = new FailpointRegistry({ seed: 0 })
    // A log rejects appends only once its preallocated segments are used up, which takes longer than most runs.
    // Even then, a small append may fit.
    for (const site of appendSites)
      failpoints.arm(site, () =>
        this.has('full disk') && this.random.chance(0.7) ? { value: 'ENOSPC' } : undefined,
      )
    for (const site of sites)
      failpoints.arm(site, () => {
        onHit?.(site)
        if (this.process !== process || this.pendingCrash?.site !== site) return
        this.pendingCrash = { ...this.pendingCrash, site: undefined }
        this.#crashIfDue(0)
      })
    return failpoints
  }

  #crashIfDue(diskCalls: number): void {
    const crash = this.pendingCrash
    if (crash === undefined || crash.site !== undefined) return
    this.pendingCrash =
      crash.diskCalls > diskCalls ? { ...crash, diskCalls: crash.diskCalls - diskCalls } : undefined
    if (this.pendingCrash) return
    this.world.report.crashesInWrites += 1
    this.crash(crash)
  }
}
