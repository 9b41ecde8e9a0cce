/** One run of a node of a user's engine, on the real store and the host's simulated disk. */
import { deserialize, serialize } from 'node:v8'
import { SeededRandom } from '../../failpoints/index.ts'
import {
  checkBoolean,
  checkFunction,
  checkIndex,
  checkObject,
  findStorageFailure,
  invalidArgument,
  isThenable,
  messageOf,
  reasonOf,
} from '../base/index.ts'
import type { DiskCall, DiskFault } from '../disk/index.ts'
import { checkBallot, PaxosStorage } from '../paxos/index.ts'
import { RaftStorage } from '../raft/index.ts'
import type { Transport } from '../transport/index.ts'
import { checkClaim, DurableStore, formatClaim } from './claims.ts'
import { DurabilityMonitor } from './durability-monitor.ts'
import type { EngineContext, EngineNode, EngineReport, EngineStatus } from './engine.ts'
import { type EngineHistory, formatTerm } from './engine-history.ts'
import { storageCrashSites } from './fault-schedule.ts'
import { type Environment, Host, type HostProcess, restartSteps } from './host.ts'
import { type ProcessGlobals, runWithGlobals, toDelayMs } from './process-globals.ts'
import { tickMs } from './timeline.ts'
import { storeDirectory } from './volume.ts'

type Storage = RaftStorage<unknown> | PaxosStorage<unknown>

/** The user's code. */
export interface Engine {
  readonly protocol: 'raft' | 'paxos'
  readonly codecs: object
  start(context: EngineContext<Storage, unknown>): EngineNode<unknown> | Promise<EngineNode<unknown>>
  claims(message: unknown, route: { readonly from: number; readonly to: number }): unknown
}

export interface EngineWorld extends Environment<EngineHost> {
  readonly engine: Engine
  readonly history: EngineHistory
  readonly report: EngineReport
}

export class EngineHost extends Host<EngineWorld, EngineProcess> {
  readonly monitor: DurabilityMonitor = new DurabilityMonitor(this)
  diskErrors = 0
  /** Why the last proposal was refused, unless a later one was not. */
  refusal: string | undefined
  #durable: DurableStore | undefined

  get durable(): DurableStore {
    const { disk } = this.volume
    if (this.#durable?.disk !== disk) this.#durable = new DurableStore(disk, storeDirectory)
    return this.#durable
  }

  /** The open store, unless a disk error may have poisoned it. */
  get storage(): Storage | undefined {
    return this.process?.hasSeenDiskError ? undefined : this.process?.storage
  }

  /** The node's status in the last step, or `undefined` unless it is running. */
  get status(): EngineStatus | undefined {
    return this.process?.status
  }

  override describe(): string {
    const { status, process, refusal } = this
    if (status === undefined) return process ? 'waiting for `start` or `close` to finish' : 'down'
    const role = status.isLeader ? `the leader in ${formatTerm(status.term ?? 0)}` : 'not the leader'
    const remarks = [
      `${role}, and has applied ${status.applied.length} commands`,
      refusal && `It refused its last proposal: ${refusal}`,
      process?.hasSeenDiskError && 'A write has failed. Let that error escape, so that the node is restarted',
    ]
    return remarks.filter(Boolean).join('. ')
  }

  protected override createProcess(): EngineProcess {
    return new EngineProcess(this)
  }
}

export class EngineProcess implements HostProcess {
  status: EngineStatus | undefined
  storage: Storage | undefined
  hasSeenDiskError = false
  readonly #host: EngineHost
  readonly #transport: Transport
  readonly #globals: ProcessGlobals
  /** The node, from the end of its start until its shutdown. */
  #node: EngineNode<unknown> | undefined
  #appliedCount = 0

  constructor(host: EngineHost) {
    const { disk } = host.volume
    this.#host = host
    this.#transport = host.world.network.transport()
    this.#globals = {
      // Each process has a new disk, so its timers end with it.
      clock: {
        now: () => disk.clock.now(),
        setTimer: (delayMs, callback) => disk.clock.setTimer(toDelayMs(delayMs), () => this.#call(callback)),
      },
      wallTime: () => host.wallTime,
      random: new SeededRandom(host.random.integer(0, 2 ** 32 - 1), 'engine').fraction,
      call: (work) => this.#call(work),
      exit: (error) => this.#exit(error),
    }
    disk.onCall = (call) => this.#onDiskCall(call)
  }

  get #isAlive(): boolean {
    return this.#host.process === this
  }

  async start(): Promise<void> {
    const { id, world, volume } = this.#host
    const { clock, random } = this.#globals
    const [ids, fileSystem] = [[...world.hosts.keys()], volume.disk]
    world.history.record(id, 'starts')
    try {
      const storage = this.#openStorage()
      this.storage = storage
      const send = (to: number, message: unknown): void => this.#send(to, message)
      const node = await runWithGlobals(this.#globals, () =>
        world.engine.start({ id, ids, storage, fileSystem, clock, random, send }),
      )
      if (!this.#isAlive) return
      checkObject('result of start', node, '{ receive, propose, status }')
      for (const name of ['receive', 'propose', 'status'] as const) checkFunction(`node.${name}`, node[name])
      this.#node = node
      await this.#connect(ids)
    } catch (error) {
      this.#exit(error)
    }
  }

  step(): void {
    const host = this.#host
    if (host.has('pause')) return
    host.stepDisk()
    if (host.isTickDue) this.#call(() => this.#node?.tick?.())
    this.#call(() => this.#observe())
  }

  rush(ticks: number): void {
    const { disk } = this.#host.volume
    for (let tick = 0; tick < ticks; tick++) {
      disk.advanceTime(tickMs)
      this.#call(() => this.#node?.tick?.())
    }
  }

  /** Does nothing unless the node leads. */
  propose(command: string): void {
    const host = this.#host
    const { history } = host.world
    if (host.has('pause')) return
    this.#call(async () => {
      this.#observe()
      if (!this.status?.isLeader) return
      history.recordProposal(host.id, command)
      host.refusal = undefined
      try {
        const result = this.#node?.propose(command)
        if (!isThenable(result)) return
        await result
        if (!this.#isAlive) return
        history.acknowledged.set(command, host.id)
        if (!history.isApplied(command)) host.monitor.checkCommit('acknowledged', command)
      } catch (error) {
        if (isStoreError(error) || isMistake(error)) throw error
        host.refusal = messageOf(error)
      }
    })
  }

  async shutDown(durationSteps: number): Promise<void> {
    const node = this.#node
    const { storage } = this
    if (node === undefined) return
    this.#node = undefined
    // The checks must not read it any more, because the node may close it itself.
    this.storage = undefined
    this.status = undefined
    this.#call(async () => {
      await node.close?.()
      if (!this.#isAlive) return
      storage?.close()
      if (!this.#isAlive) return
      this.#host.inject('down', durationSteps)
      this.#host.halt(this.#host.random.chance(0.5))
    })
  }

  abandon(): void {
    void this.#transport.close()
  }

  #openStorage(): Storage {
    const { world, volume } = this.#host
    const options = {
      ...world.engine.codecs,
      fileSystem: volume.disk,
      create: true,
      segmentBytes: world.schedule.segmentBytes,
      failpoints: this.#host.createFailpoints(this, Object.values(storageCrashSites)),
    }
    return world.engine.protocol === 'raft'
      ? RaftStorage.open(storeDirectory, options)
      : PaxosStorage.open(storeDirectory, options)
  }

  async #connect(ids: readonly number[]): Promise<void> {
    const { id } = this.#host
    const addressOf = (node: number): string => `node-${node}`
    const started = this.#transport.start(
      { cluster: 'simulated', id, address: addressOf(id) },
      {
        greeted: () => undefined,
        connected: (peer) => this.#onConnected(peer),
        message: (from, bytes) => this.#receive(from, bytes),
        snapshot: () => Promise.reject(new Error('An engine sends its snapshots as messages')),
      },
    )
    const peers = ids.filter((peer) => peer !== id)
    this.#transport.setPeers(
      new Map(peers.map((peer) => [peer, { address: addressOf(peer), isMember: true }])),
    )
    await started
  }

  /** Waits until both directions are connected, so that the node's first message is not dropped. */
  #onConnected(peer: number): void {
    this.#host.world.timeline.after(1, () => this.#call(() => this.#node?.connected?.(peer)))
  }

  /** Runs code of the engine, as the event loop of its process would. */
  #call(work: () => unknown): void {
    if (!this.#isAlive) return
    try {
      const result = runWithGlobals(this.#globals, work)
      if (isThenable(result)) result.then(undefined, (error) => this.#exit(error))
    } catch (error) {
      this.#exit(error)
    }
  }

  #receive(from: number, bytes: Uint8Array): void {
    const { id, world } = this.#host
    if (!this.#isAlive || this.#node === undefined) return
    world.history.record(id, `receives from node ${from}`, bytes)
    this.#call(() => this.#node?.receive(deserialize(Buffer.from(bytes)), from))
  }

  #send(to: number, message: unknown): void {
    const { id, world } = this.#host
    if (!this.#isAlive || world.history.failure !== undefined) return
    try {
      if (!world.hosts.has(to)) throw invalidArgument('to', `a number from 1 to ${world.hosts.size}`, to)
      const bytes = serialize(message)
      const claim = world.engine.claims(message, { from: id, to }) ?? undefined
      if (claim !== undefined) checkClaim(claim, world.engine.protocol)
      world.history.record(id, `sends to node ${to}${claim ? `, claiming ${formatClaim(claim)}` : ''}`, bytes)
      if (claim !== undefined) this.#host.monitor.checkSend(claim, to, bytes)
      if (to === id) world.timeline.after(1, () => this.#receive(id, bytes))
      else this.#transport.send([to], [bytes])
    } catch (error) {
      // The engine might swallow the error.
      world.history.blame(id, `could not send a message: ${messageOf(error)}`, error)
    }
  }

  #observe(): void {
    const { id, world, monitor } = this.#host
    const status = this.#node?.status()
    if (this.#node === undefined || !this.#isAlive) return
    checkObject('status', status, '{ isLeader, term, applied }')
    const { isLeader, term, applied } = status
    checkBoolean('status.isLeader', isLeader)
    if (!Array.isArray(applied)) throw invalidArgument('status.applied', 'an array of commands', applied)
    if (isLeader) {
      if (typeof term === 'object') checkBallot('status.term', term)
      else checkIndex('status.term', term)
      if (world.history.recordLeader(id, term) && typeof term === 'number') monitor.checkElection(term)
    }
    if (applied.length < this.#appliedCount)
      world.history.blame(id, `went back from ${this.#appliedCount} to ${applied.length} applied commands`)
    this.#appliedCount = applied.length
    const newest = world.history.recordApplied(id, applied)
    if (newest !== undefined) monitor.checkCommit('applied', newest)
    this.status = { isLeader, term, applied }
  }

  #onDiskCall(call: DiskCall): DiskFault | undefined {
    const host = this.#host
    const fault = host.faultFor(this, call)
    if (fault?.kind !== 'error') return fault
    this.hasSeenDiskError = true
    host.diskErrors += 1
    host.world.report.diskErrors += 1
    host.world.history.record(host.id, `gets ${fault.code} from ${call.syscall}`)
    return fault
  }

  #exit(error: unknown): void {
    const host = this.#host
    const { history } = host.world
    if (!this.#isAlive) return
    const verb = this.status ? 'stopped' : 'cannot start or close'
    const context = this.hasSeenDiskError ? 'while it handled a disk error' : 'on a healthy disk'
    if (!this.hasSeenDiskError || isMistake(error))
      history.blame(host.id, `${verb} ${context}: ${messageOf(error)}`, error)
    history.record(host.id, 'stops', messageOf(error))
    host.inject('down', restartSteps)
    host.halt(false)
  }
}

/** Such an error is never a refusal, or a reaction to a failed write. */
function isMistake(error: unknown): boolean {
  return error instanceof TypeError || error instanceof ReferenceError
}

function isStoreError(error: unknown): boolean {
  return (
    findStorageFailure(error) !== undefined || ['invalid', 'poisoned', 'corrupt'].includes(reasonOf(error))
  )
}
