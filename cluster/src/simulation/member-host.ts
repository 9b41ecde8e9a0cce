/**
 * The host of a member, with its start script and the faults that only a member can have, and each run of its
 * process: the real member, journal and snapshot store on the host's simulated disk.
 */

import { FormatVersionError, LogLockedError, LogNotFoundError } from 'holdfast'
import type { DiskCall, DiskFault } from 'holdfast/disk'
import { findStorageFailure, messageOf } from 'holdfast/internal'
import type { Transport } from 'holdfast/internal/simulation'
import {
  Host,
  type HostProcess,
  restartSteps,
  stepMs,
  storeDirectory,
  tickMs,
} from 'holdfast/internal/simulation'
import {
  MemberDamagedError,
  MemberRemovedError,
  MemberTimeoutError,
  StaleStoreError,
  StateDivergedError,
} from '../context/errors.ts'
import type { MemberEvent } from '../context/events.ts'
import { findDamage } from '../context/failures.ts'
import { readIdentity, writeIdentity } from '../context/identity.ts'
import { isSoleFounder } from '../context/membership.ts'
import { type ConsensusEngine, EtcdRaftFactory, type EtcdRaftOptions } from '../engines/index.ts'
import type { MemberStatus } from '../member/member-status.ts'
import { openStore } from '../member/open-store.ts'
import type { RunningMember } from '../member/running-member.ts'
import { startMember } from '../member/start-member.ts'
import type { Supervisor } from '../member/supervisor.ts'
import type { MemberStore } from '../replication/driver-setup.ts'
import type { NumberedCommand } from './history.ts'
import { LeaderMonitor } from './leader-monitor.ts'
import { LogMonitor } from './log-monitor.ts'
import { kindOf, MemberClaims } from './member-claims.ts'
import { hasAction, memberCrashSites } from './member-schedule.ts'
import { MemberVolume } from './member-volume.ts'
import { RecordingMachine } from './recording-machine.ts'
import { splitChunks } from './split-chunks.ts'
import { stateDirectory } from './tested-machine.ts'
import type { World } from './world.ts'

export type MemberWorld = World<MemberHost>

export class MemberHost extends Host<MemberWorld, MemberProcess> {
  /** The `members` and `address` options in the start script. */
  members: ReadonlyMap<number, string>
  address: string
  declare volume: MemberVolume
  /** A copy of the volume from before the latest start. */
  backup: MemberVolume
  /** Whether the operator has asked for this member's removal. */
  isLeaving = false
  /** Whether the machine implements `disk.discard`, and so claims to detect corruption of its files. */
  isStateRepairable = false
  /** The end of the log when the member last ran. */
  lastIndex = 0
  /** The volume whose state was found to have diverged, until the operator attends to it. */
  divergedVolume: MemberVolume | undefined
  /** Whether the member has refused to start with a diverged state, which the operator then corrects. */
  needsReinstating = false

  constructor(world: MemberWorld, id: number, address: string, members: ReadonlyMap<number, string>) {
    super(world, id)
    this.volume = new MemberVolume(this.volume.disk)
    this.address = address
    this.members = members
    this.backup = this.volume.copy()
  }

  /** The member's status, or `undefined` unless it is running. */
  get status(): MemberStatus | undefined {
    return this.process?.serving?.status
  }

  machineDelay(): Promise<void> | undefined {
    return this.has('slow machine')
      ? this.world.timeline.sleep(this.random.pick([2, 10, 30, 100]))
      : undefined
  }

  /** A slow restore may also block the event loop, which looks like a partition to the other members. */
  restoreDelay(): Promise<void> | undefined {
    if (!this.has('slow machine') || this.random.chance(0.5)) return this.machineDelay()
    return this.world.timeline.sleep(100).then(this.world.network.isolate(this.id))
  }

  /** Flips a bit in any file, whether the member is running or not. */
  rot(): void {
    const { volume, random, world } = this
    const directories = this.isStateRepairable ? [storeDirectory, stateDirectory] : [storeDirectory]
    const path = random.pick(directories.flatMap((directory) => volume.filesIn(directory)))
    if (path !== undefined && volume.corrupt(path, random)) world.report.flippedBits += 1
  }

  mount(volume: MemberVolume): void {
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

export type SimulatedMember = RunningMember<NumberedCommand, number>

/** The outcome of a call. `lost` means that the process died before it answered. */
type CallOutcome<T> =
  | { readonly kind: 'returned'; readonly value: T }
  | { readonly kind: 'threw'; readonly error: unknown }
  | { readonly kind: 'lost' }

interface PendingCall {
  readonly name: string
  readonly deadlineTick: number
  readonly lose: () => void
}

/** A flush latency that makes the member switch to asynchronous writes, which faults can delay or suspend. */
const slowFlushMs = 3
/** Time for which the operator waits for a repair that no peer can serve. */
const hopelessRepairSteps = 200
/** Time until a diverged member is restarted. A member that reopened its store would do so sooner. */
const divergedSteps = 40
const checksumAdvice =
  'Check that applying is deterministic, and that `checksum` depends only on the commands'

class MemberProcess implements HostProcess {
  store: MemberStore | undefined
  machine: RecordingMachine | undefined
  hasSeenDiskError = false
  monitor: LeaderMonitor
  readonly #host: MemberHost
  readonly #transport: Transport
  /** Sends a message without checking or recording it. */
  readonly #send: Transport['send']
  readonly #calls = new Set<PendingCall>()
  readonly #hasFastDisk: boolean
  #member: Supervisor<NumberedCommand, number> | undefined
  #logMonitor: LogMonitor | undefined
  #isClosing = false
  #hasFailed = false
  /** Whether a fault may have delayed the shutdown beyond its timeout. */
  #wasFaulty = false
  /** The repair in progress, and the time for which no peer has been able to serve it. */
  #repair: { readonly minIndex: number; hopelessSteps: number } | undefined
  #hasDiverged = false
  #nowMs = 0
  #ticks = 0

  constructor(host: MemberHost) {
    this.#host = host
    this.monitor = new LeaderMonitor(host.world, host.id)
    this.#hasFastDisk = host.random.chance(0.5)
    this.#transport = host.world.network.transport()
    // A dead process must not return to the network, even if it was in the middle of a recovery.
    const start = this.#transport.start.bind(this.#transport)
    this.#transport.start = (self, receiver) =>
      this.#isAlive ? start(self, receiver) : Promise.reject(new Error('The process has died'))
    const claims = new MemberClaims(host)
    this.#send = this.#transport.send.bind(this.#transport)
    this.#transport.send = (to, chunks) => {
      const bytes = Buffer.concat(chunks)
      for (const id of this.#isAlive ? to : []) {
        // A flipped bit may have destroyed what was durable.
        if (this.store && !host.volume.hasRotted) claims.check(id, bytes, this.store)
        if (!host.volume.isWrong)
          host.recordSend(id, kindOf(bytes, host.world.schedule.tuning.protocol), bytes)
      }
      this.#send(to, chunks)
    }
    // Split snapshots into chunks, so that transfers can be interrupted and resumed.
    const sendSnapshot = this.#transport.sendSnapshot.bind(this.#transport)
    this.#transport.sendSnapshot = (to, message, bytes, read) => {
      if (this.#isAlive && this.store && this.#isLogReadable)
        this.monitor.checkRetention(to, this.store.replicaLog)
      return sendSnapshot(to, message, bytes, (from) => splitChunks(host.random, read(from), 3))
    }
  }

  /** The member, from the end of its recovery until its failure or shutdown. */
  get serving(): SimulatedMember | undefined {
    return this.#isClosing || this.#hasFailed ? undefined : this.#member?.run
  }

  /** The member's status while it waits for a peer's snapshot to replace its damaged data. */
  get repairStatus(): MemberStatus | undefined {
    const status = this.#member?.status
    return status?.state === 'repairing' ? status : undefined
  }

  get #isAlive(): boolean {
    return this.#host.process === this
  }

  get #mayDiverge(): boolean {
    const { id, world } = this.#host
    return hasAction(world.schedule, ['divergence'], id)
  }

  get #isLogReadable(): boolean {
    return !this.hasSeenDiskError && !this.#host.volume.hasRotted
  }

  async start(): Promise<void> {
    const host = this.#host
    try {
      this.#member = await this.#open()
      if (!this.#isAlive) this.abandon()
      else if (host.divergedVolume === host.volume && !host.volume.hasRotted)
        host.world.history.fail(`member ${host.id} started again after it had diverged`)
    } catch (error) {
      this.#exit(error)
    }
  }

  step(): void {
    const host = this.#host
    this.#nowMs += stepMs
    this.#wasFaulty ||= !host.isHealthy
    this.hasSeenDiskError ||= host.has('full disk')
    if (host.has('pause')) return
    for (const { name, deadlineTick } of this.#calls)
      if (this.#ticks > deadlineTick)
        host.world.history.fail(`${name} on member ${host.id} ignored its timeout`)
    for (const to of host.world.hosts.keys()) {
      const old = host.pickOldMessage(to, 0.5)
      if (old) this.#send([to], [old])
    }
    host.stepDisk()
    this.#watchRepair()
    if (this.serving && this.#isAlive && this.#isLogReadable) this.#logMonitor?.check()
    if (!host.isTickDue || !this.#isAlive) return
    if (this.serving && this.store && this.#isLogReadable) this.monitor.checkRetries(this.store.replicaLog)
    this.#ticks += 1
    this.#member?.tick()
  }

  advanceClock(ticks: number): void {
    this.#wasFaulty = true
    for (let tick = 0; tick < ticks; tick++) {
      this.#nowMs += tickMs
      this.#member?.tick()
    }
  }

  /** Waits for a call to the member, which must end within its `timeoutMs`. */
  call<T>(name: string, work: Promise<T>): Promise<CallOutcome<T>> {
    const deadlineTick = this.#ticks + this.#host.world.schedule.tuning.timeoutMs / tickMs + 2
    return new Promise((resolve) => {
      const settle = (outcome: CallOutcome<T>): void => {
        this.#calls.delete(call)
        resolve(outcome)
      }
      const call = { name, deadlineTick, lose: () => settle({ kind: 'lost' }) }
      this.#calls.add(call)
      if (!this.#isAlive) call.lose()
      work.then(
        (value) => settle({ kind: 'returned', value }),
        (error) => settle({ kind: 'threw', error }),
      )
    })
  }

  async shutDown(durationSteps: number): Promise<void> {
    const member = this.#member
    if (member === undefined || this.#isClosing) return
    this.#isClosing = true
    try {
      await member.close()
      if (!this.machine?.disk) await this.machine?.recordState('at shutdown')
    } catch (error) {
      this.#exit(error)
    }
    if (!this.#isAlive) return
    this.#host.world.report.shutdowns += 1
    this.#host.inject('down', durationSteps)
    this.#host.halt(this.#host.random.chance(0.5))
  }

  abandon(): void {
    void this.#transport.close()
    this.machine?.stopRecording()
    for (const { lose } of this.#calls) lose()
    // The process may have died inside a system call, so let its stack unwind first.
    queueMicrotask(() => {
      this.#member?.abort()
      this.store?.abort()
    })
  }

  #open(): Promise<Supervisor<NumberedCommand, number>> {
    const host = this.#host
    const { id, world, random, volume } = host
    const failpoints = host.createFailpoints(this, memberCrashSites.all)
    this.machine = new RecordingMachine(host)
    volume.disk.onCall = (call) => this.#onDiskCall(call)
    const { disk } = volume
    return startMember({
      ...world.schedule.tuning,
      id,
      cluster: 'simulated',
      members: host.members,
      // Like an operator, set the address only where it is required.
      address: host.members.get(id) === host.address ? undefined : host.address,
      openStore: (mayCreate) => {
        const { segmentBytes, tuning } = world.schedule
        // The operator runs `holdfast init` for a sole founder, but only on its own volume.
        const create = mayCreate || (isSoleFounder(host.members, id) && !volume.isWrong)
        const settings = { name: 'log', fileSystem: disk, create, segmentBytes, failpoints }
        volume.spareLastWrite()
        this.store = openStore(tuning.protocol, storeDirectory, settings)
        if (host.needsReinstating) this.#reinstate(this.store)
        this.#logMonitor = new LogMonitor(host, this.store)
        return this.store
      },
      machine: this.machine,
      transport: this.#transport,
      failpoints,
      create: 'if-cluster-is-new',
      onEvent: (event) => {
        if (this.#isAlive) this.#onEvent(event)
      },
      startRaft: (options) => this.#startRaft(options),
      runtime: {
        // The generator yields 32 bits. A larger scale would zero the low bits, which seed the engine.
        random: () => random.integer(0, 2 ** 32 - 1),
        now: () => this.#nowMs,
        wallTime: () => host.wallTime,
      },
      onFailed: (error) => this.#exit(error),
    })
  }

  #onEvent(event: MemberEvent): void {
    const { id, world } = this.#host
    if (this.#hasDiverged && event.kind !== 'shutdown')
      world.history.fail(`member ${id} did not stay out of service after it had diverged`)
    if (event.kind === 'diverged') this.#onDiverged(event.error)
    if (event.kind === 'snapshot-installed') world.report.snapshotInstalls += 1
    if (event.kind === 'fell-behind') world.report.catchUps += 1
    if (event.kind === 'failed') this.#onFailure(event.error)
    if (event.kind === 'peer-rejected' && event.callsStoreStale) this.#checkSuspension(event.reason)
    if (event.kind === 'snapshot-failed') world.report.failedSnapshots += 1
    if (event.kind === 'repairing') {
      this.#onFailure(event.error)
      this.#repair = { minIndex: event.minIndex, hopelessSteps: 0 }
    }
    if (event.kind === 'repaired') {
      this.#repair = undefined
      world.report.repairs += 1
    }
    if (event.kind === 'state-disputed' && world.report.divergences === 0)
      world.history.fail(
        `at index ${event.index}, the checksum of member ${id} differs from another. ${checksumAdvice}`,
      )
    if (event.kind === 'reopened') {
      this.#hasFailed = false
      world.report.reopens += 1
    }
    if (this.store && (event.kind !== 'snapshot-sent' || !this.hasSeenDiskError))
      this.monitor.record(event, this.store.replicaLog)
    if (event.kind !== 'shutdown' || event.reason !== 'removed') return
    this.#isClosing = true
    // Leave time for the answer to a member that has removed itself.
    world.timeline.after(1, () => this.#exit(new MemberRemovedError(id)))
  }

  /** A suspension does not stop the member, so it would otherwise show only if it costs the quorum. */
  #checkSuspension(reason: string): void {
    const { id, world } = this.#host
    if (!hasAction(world.schedule, ['wrong volume', 'drill volume']))
      world.history.fail(
        `member ${id} was suspended on its own volume, because a peer has seen more: ${reason}`,
      )
  }

  /** A fault on one member must never take another out of service. */
  #onFailure(error: unknown): void {
    const { id, world, volume } = this.#host
    this.#hasFailed = true
    this.monitor = new LeaderMonitor(world, id)
    // After a disk error, a write that still hangs keeps the lock, so the next attempt to reopen can fail too.
    const isDiskFailure = findStorageFailure(error) !== undefined || error instanceof LogLockedError
    if (error instanceof StateDivergedError) {
      if (!this.#mayDiverge)
        world.history.fail(`the checksum of member ${id} differs from the majority's. ${checksumAdvice}`)
    } else if (!(isDiskFailure ? this.hasSeenDiskError : volume.hasRotted))
      world.history.fail(`member ${id} failed on a healthy disk: ${messageOf(error)}`)
  }

  /** Restores the member's files once it is clear that no peer can supply what it needs. */
  #watchRepair(): void {
    const host = this.#host
    const repair = this.#repair
    if (repair === undefined || !this.#isAlive) return
    const canServe = ({ id, isHealthy, status }: MemberHost): boolean =>
      isHealthy &&
      status !== undefined &&
      status.applied >= repair.minIndex &&
      !host.world.network.isCut(id, host.id) &&
      !host.world.network.isCut(host.id, id)
    repair.hopelessSteps = [...host.world.hosts.values()].some(canServe) ? 0 : repair.hopelessSteps + 1
    if (repair.hopelessSteps < hopelessRepairSteps) return
    host.halt(false)
    if (host.volume.repair()) host.world.report.manualRepairs += 1
  }

  /** Restarts the member after a while, as a process manager might. */
  #onDiverged(error: unknown): void {
    const host = this.#host
    this.#onFailure(error)
    this.#hasDiverged = true
    // A failing disk may have refused the mark.
    if (!this.hasSeenDiskError) host.divergedVolume = host.volume
    host.world.timeline.after(divergedSteps, () => {
      if (this.#isAlive) host.halt(false)
    })
  }

  /** The operator corrects the state and removes the mark, which leaves the membership as it was scheduled. */
  #reinstate({ logStore }: MemberStore): void {
    const host = this.#host
    host.needsReinstating = false
    const identity = readIdentity(logStore)
    if (identity?.retirement?.kind !== 'diverged') return
    const { retirement, ...unmarked } = identity
    if (host.divergedVolume === host.volume) host.divergedVolume = undefined
    host.volume.hasDiverged = false
    host.world.report.manualRepairs += 1
    writeIdentity(logStore, unmarked)
  }

  #startRaft(options: EtcdRaftOptions): Promise<ConsensusEngine> {
    const { id, world } = this.#host
    if (!this.#isAlive) throw new Error('The process has died, and its successor owns the engine')
    const factory = world.engines.get(id) ?? new EtcdRaftFactory()
    world.engines.set(id, factory)
    return factory.start({ ...options, now: () => 0 })
  }

  #onDiskCall(call: DiskCall): DiskFault | undefined {
    const host = this.#host
    const fault = host.faultFor(this, call)
    if (call.syscall === 'fsync' && (host.isDiskSlow(call.path) || !this.#hasFastDisk))
      this.#nowMs += slowFlushMs
    if (fault?.kind === 'error' || host.has('full disk')) this.hasSeenDiskError = true
    return fault
  }

  /** Ends the process after a fatal error, which is a violation unless an injected fault explains it. */
  #exit(error: unknown): void {
    const host = this.#host
    if (!this.#isAlive) return
    host.inject('down', restartSteps)
    host.halt(false)
    if (error instanceof StateDivergedError) host.needsReinstating = true
    if (error instanceof MemberRemovedError && host.isLeaving) host.retire()
    else if (!this.#isExplained(error))
      host.world.history.fail(
        `member ${host.id} ${this.#member ? 'stopped' : 'cannot start'}: ${messageOf(error)}`,
      )
  }

  #isExplained(error: unknown): boolean {
    const { volume, world } = this.#host
    if (error instanceof StaleStoreError || error instanceof LogNotFoundError) return volume.isWrong
    if (error instanceof MemberTimeoutError) return this.#wasFaulty
    // A running member must outlive a disk error. Only its first start and its shutdown may report one.
    const mayReportDiskError = this.#member === undefined || this.#isClosing
    if (findStorageFailure(error)) return this.hasSeenDiskError && mayReportDiskError
    // A member that is closing reports the damage, and repairs it at its next start.
    if (this.#isClosing && findDamage(error)) return volume.hasRotted
    if (error instanceof StateDivergedError) return this.#mayDiverge
    if (!(error instanceof MemberDamagedError || error instanceof FormatVersionError) || !volume.repair())
      return false
    world.report.manualRepairs += 1
    return true
  }
}

/** Returns the running leader with the highest term. */
export function findLeader({ hosts }: MemberWorld): MemberHost | undefined {
  const termOf = ({ process }: MemberHost): number => process?.monitor.term ?? 0
  return [...hosts.values()]
    .filter(({ id, process }) => process?.serving && process.monitor.leader === id)
    .sort((a, b) => termOf(b) - termOf(a))[0]
}

/** Returns whether all members are healthy, ready and in contact with each other. */
export function isSteady({ hosts }: MemberWorld): boolean {
  return [...hosts.values()].every(
    ({ isHealthy, status }) => isHealthy && status?.state === 'ready' && status.unreachable.length === 0,
  )
}
