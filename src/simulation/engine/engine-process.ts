/** One run of a node of a user's engine, on the real store and the host's simulated disk. */

import { deserialize, serialize } from 'node:v8'
import { SeededRandom } from '../../../failpoints/index.ts'
import {
  backgroundOperations,
  checkBoolean,
  checkFunction,
  checkIndex,
  checkObject,
  type FailureEvent,
  findStorageFailure,
  formatValue,
  HardStateRegressionError,
  invalidArgument,
  isThenable,
  messageOf,
  type Protocol,
  reasonOf,
  SnapshotError,
} from '../../base/index.ts'
import type { OpenLogOptions } from '../../storage/log/index.ts'
import { type Acceptor, checkBallot, type PaxosStorage } from '../../storage/paxos/index.ts'
import type { RaftStorage } from '../../storage/raft/index.ts'
import { type Claim, checkClaim, formatTerm } from '../hosts/claims.ts'
import { DurableStore } from '../hosts/durable-store.ts'
import { type Environment, Host, type HostProcess, restartSteps } from '../hosts/host.ts'
import { type ProcessGlobals, runWithGlobals, toDelayMs } from '../hosts/process-globals.ts'
import { commandsIn, type StoredState, stateOf } from '../hosts/stored-state.ts'
import { tickMs } from '../hosts/timeline.ts'
import { storeDirectory } from '../hosts/volume.ts'
import type { Transport } from '../network/index.ts'
import type { CrashSites } from '../schedule/fault-schedule.ts'
import type { EngineFault } from '../schedule/scenarios.ts'
import type { EngineContext, EngineCounts, EngineNode, EngineStatus } from './engine.ts'
import type { EngineHistory, IgnorableRule } from './engine-history.ts'
import type { EngineSchedule } from './engine-schedule.ts'
import type { EventOf } from './node-events.ts'
import type { SafetyMonitor } from './safety-monitor.ts'

type Storage = RaftStorage<unknown> | PaxosStorage<unknown> | Acceptor
type ReplyHandler = (reply: unknown) => unknown

/** The user's code. */
export interface Engine {
  readonly protocol: Protocol
  readonly ignore: readonly IgnorableRule[]
  open(directory: string, options: OpenLogOptions): Storage
  start(context: EngineContext<Storage, unknown>): EngineNode<unknown> | Promise<EngineNode<unknown>>
  claims(message: unknown, route: { from: number; to: number; request: unknown }): unknown
}

export interface EngineWorld extends Environment<EngineHost> {
  readonly engine: Engine
  readonly schedule: EngineSchedule
  readonly faults: readonly EngineFault[]
  readonly history: EngineHistory
  readonly monitor: SafetyMonitor
  readonly report: EngineCounts
  /** Whether reads are started and checked. */
  isReading: boolean
}

/** Every write to the log starts at one of these. */
const writeSites = ['log.commit.before', 'log.defer']
const installSites = ['snapshot.finish.before_publish', 'snapshot.finish.after_publish'] as const

/** An engine has only the failpoints of its store. */
export const crashSites: CrashSites = {
  all: [
    'log.open',
    ...writeSites,
    'log.commit.after',
    'log.segment.next',
    'snapshot.create',
    ...installSites,
  ],
  install: installSites,
}

/** Twice the longest election timeout that is supported. */
export const maxTimeoutTicks = 200
/** The chance of a read in one step, on a leader that lacks a command which a client has seen. */
const staleLeaderReadShare = 0.2
const maxReplayedMessages = 10

export class EngineHost extends Host<EngineWorld, EngineProcess> {
  /** Why the last proposal was refused, unless a later one was not. */
  refusal: string | undefined
  writes = 0
  #durable: DurableStore | undefined

  get durable(): DurableStore {
    const { disk } = this.volume
    if (this.#durable?.disk !== disk)
      this.#durable = new DurableStore(disk, storeDirectory, this.world.engine.protocol)
    return this.#durable
  }

  get open(): StoredState | undefined {
    return this.process?.storage && stateOf(this.process.storage)
  }

  /** The node's status in the last step, or `undefined` unless it is running. */
  get status(): EngineStatus | undefined {
    return this.process?.status
  }

  override describe(): string {
    const { id, world, status, process, refusal } = this
    if (status === undefined) return process ? 'waiting for `start` or `close` to finish' : 'down'
    const role = status.isLeader ? `the leader in ${formatTerm(status.term ?? 0)}` : 'not the leader'
    const isCutOff = [...world.hosts.keys()].every((peer) => peer === id || world.network.isCut(id, peer))
    const remarks = [
      `${role}, and has applied ${status.applied.length} commands`,
      isCutOff && 'It is cut off from the others',
      refusal && `It refused its last proposal: ${refusal}`,
      process?.diskErrorStep && 'A write has failed. Let that error escape, so that the node is restarted',
    ]
    return remarks.filter(Boolean).join('. ')
  }

  override halt(isPowerLost: boolean): void {
    this.world.history.record(this.id, { kind: 'halt', isPowerLost })
    super.halt(isPowerLost)
  }

  override campaign(): void {
    this.process?.campaign()
  }

  protected override createProcess(): EngineProcess {
    return new EngineProcess(this)
  }
}

export class EngineProcess implements HostProcess {
  status: EngineStatus | undefined
  storage: Storage | undefined
  /**
   * The step of the last disk error. Until the node has resumed writing, an exit is attributed to that error
   * and is not reported as a violation.
   */
  diskErrorStep: number | undefined
  readonly #host: EngineHost
  readonly #transport: Transport
  readonly #globals: ProcessGlobals
  /** The unanswered requests, by their position in the history. */
  readonly #replyHandlers = new Map<number, ReplyHandler>()
  /** The last packet that went to each peer. */
  readonly #lastPackets = new Map<number, Uint8Array>()
  /** The node, from the end of its start until its shutdown. */
  #node: EngineNode<unknown> | undefined
  #appliedCount = 0
  /** The term in which the node last led, formatted. */
  #lastReign: string | undefined
  /** The messages that arrived from peers during the last read that was answered. */
  #confirmations: EventOf<'send'>[] = []
  /** The number of commands that clients had seen in the last step, if the node led then. */
  #seenInLastStep: number | undefined
  /** How far the clock may still run ahead. It stops when the node acts, so that just one election starts. */
  #urgentTicks = 0
  #hasUncheckedWrite = false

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
    disk.onCall = (call) => {
      const fault = host.faultFor(this, call)
      if (fault?.kind === 'error') this.#onDiskError(`${fault.code} from ${call.syscall}`)
      return fault
    }
  }

  get #isAlive(): boolean {
    return this.#host.process === this
  }

  async start(): Promise<void> {
    const { id, world, volume } = this.#host
    const { clock, random } = this.#globals
    const [ids, fileSystem] = [[...world.hosts.keys()], volume.disk]
    try {
      const storage = this.#openStorage()
      this.storage = storage
      world.history.recordWrites()
      const send = (to: number, message: unknown, onReply?: ReplyHandler) =>
        this.#send(to, message, { onReply })
      const node = await runWithGlobals(this.#globals, () =>
        world.engine.start({ id, ids, storage, fileSystem, clock, random, send }),
      )
      if (!this.#isAlive) return
      if (!this.#conforms('start', () => checkNode(node))) return
      this.#node = node
      await this.#connect(ids)
    } catch (error) {
      this.#exit(error)
    }
  }

  step(): void {
    const host = this.#host
    if (host.has('pause')) return
    for (const peer of host.world.hosts.values()) {
      // A replayed message stands for one that has long been in flight, so it bypasses any partition.
      const old = host.pickOldMessage(peer.id, peer.status?.isLeader ? 1 : 0.25)
      if (old && peer.process && !peer.has('pause')) peer.process.#receive(old)
    }
    if (host.has('repetition of its last messages'))
      for (const [to, packet] of this.#lastPackets) this.#transport.send([to], [packet])
    this.#runToTimeout()
    host.stepDisk()
    if (host.isTickDue) this.#call(() => this.#node?.tick?.())
    this.#call(() => this.#observe())
    if (this.#isReadDue()) this.#call(() => this.#read())
    this.#checkWrite()
  }

  advanceClock(ticks: number): void {
    const { disk } = this.#host.volume
    for (let tick = 0; tick < ticks; tick++) {
      disk.advanceTime(tickMs)
      this.#call(() => this.#node?.tick?.())
    }
  }

  campaign(): void {
    this.#urgentTicks = maxTimeoutTicks
    this.#runToTimeout()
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
        history.recordAcknowledgement(host.id, command)
        if (!history.isApplied(command)) host.world.monitor.checkCommit(host, 'acknowledged', command)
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

  /**
   * Decides whether to start a read in this step. A read can be stale only on a node that has not applied a
   * command that a client has already seen. A leader is in that state only briefly, when it is new or
   * deposed, so it always gets a read at that moment. Other reads are random. They include reads on a node
   * that is ahead, which increase what the clients have seen.
   */
  #isReadDue(): boolean {
    const { random, world } = this.#host
    if (!world.isReading || this.#node?.read === undefined || this.status === undefined) return false
    const { seen } = world.history
    const { isLeader, applied } = this.status
    const last = seen.at(-1)?.command
    const lags = last !== undefined && applied.lastIndexOf(last) < 0
    const isUntried = this.#seenInLastStep !== seen.length
    this.#seenInLastStep = isLeader ? seen.length : undefined
    if (isLeader && lags) return isUntried || random.chance(staleLeaderReadShare)
    return (isLeader || applied.at(-1) !== last) && random.chance(world.schedule.readShare)
  }

  async #read(): Promise<void> {
    const { id, world } = this.#host
    const term = this.status?.isLeader ? this.status.term : undefined
    const read = world.history.record(id, { kind: 'read', count: this.#appliedCount, term })
    const seen = world.history.seen.length
    if (term !== undefined && this.#appliedCount < world.history.applied.length)
      world.timeline.after(1, () => this.#replayConfirmations())
    let result: unknown
    try {
      result = await this.#node?.read?.()
    } catch (error) {
      if (isStoreError(error) || isMistake(error)) throw error
      return
    }
    if (!this.#isAlive || !world.isReading) return
    if (!Array.isArray(result)) {
      const offense = `answered a read with ${formatValue(result)}. Return an array of commands, or throw to refuse`
      world.history.blame('Node Interface', { id }, offense)
      return
    }
    world.report.reads += 1
    this.#confirmations = world.history.events
      .slice(read.at)
      .flatMap((event) =>
        event.kind === 'receive' && event.id === id && event.sent.id !== id ? [event.sent] : [],
      )
      .slice(-maxReplayedMessages)
    world.history.checkRead(read, seen, result)
    this.#checkApplied(result, 'answered a read with')
    world.history.recordAnswer(id, result)
  }

  /**
   * Delivers again the messages that arrived during the last answered read, to check that the engine does not
   * accept them as confirmation of its leadership for a new read. A random replay would rarely coincide with
   * a read on a deposed leader.
   */
  #replayConfirmations(): void {
    if (!this.#host.world.faults.includes('old messages') || this.#host.has('pause')) return
    for (const { at } of this.#confirmations.splice(0)) this.#receive(Buffer.from(`${at}`))
  }

  /**
   * Runs the clock ahead toward an election timeout, by at most 20 ticks per call and only while no write is
   * pending. An engine may react to a timeout asynchronously, so one large jump could start several
   * elections.
   */
  #runToTimeout(): void {
    if (this.#urgentTicks === 0 || this.#host.open?.log.hasPendingWrites) return
    for (let tick = 0; tick < 20 && this.#urgentTicks > 0; tick++) {
      this.#urgentTicks -= 1
      this.advanceClock(1)
    }
  }

  #openStorage(): Storage {
    const { world, volume } = this.#host
    return world.engine.open(storeDirectory, {
      fileSystem: volume.disk,
      create: true,
      segmentBytes: world.schedule.segmentBytes,
      failpoints: this.#host.createFailpoints(this, crashSites.all, (site) => {
        if (writeSites.includes(site)) this.#beforeWrite()
      }),
      observer: { onFailure: (failure: FailureEvent) => this.#onStoreFailure(failure) },
    })
  }

  #beforeWrite(): void {
    try {
      this.#checkWrite()
      this.#host.world.history.recordWrites()
    } catch (error) {
      // A store closes its snapshots before its log, which then commits the deferred writes.
      if (!(error instanceof SnapshotError && error.kind === 'closed')) throw error
    }
    this.#host.writes += 1
    this.#hasUncheckedWrite = true
    this.#urgentTicks = 0
    const isLater = this.#host.world.timeline.step > (this.diskErrorStep ?? 0) + restartSteps
    if (isLater && !this.storage?.logStore.hasPendingWrites) this.diskErrorStep = undefined
  }

  /**
   * Checks the state that the last write left. This must happen before the next write, because a crash can
   * fall between any two writes, even within one batch.
   */
  #checkWrite(): void {
    if (!this.#hasUncheckedWrite || !this.#isAlive) return
    this.#hasUncheckedWrite = false
    this.#host.world.monitor.checkWrite(this.#host)
  }

  async #connect(ids: readonly number[]): Promise<void> {
    const { id } = this.#host
    const addressOf = (node: number): string => `node-${node}`
    const started = this.#transport.start(
      { cluster: 'simulated', id, address: addressOf(id) },
      {
        greeted: () => undefined,
        connected: (peer) => this.#onConnected(peer),
        message: (_, packet) => this.#receive(packet),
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

  /** @param packet The position of the message's `send` event in the history. */
  #receive(packet: Uint8Array): void {
    const { id, world } = this.#host
    if (!this.#isAlive || this.#node === undefined) return
    const sent = world.history.events[Number(`${packet}`)]
    if (sent?.kind !== 'send') return
    const { request } = sent
    const onReply = request && this.#replyHandlers.get(request.at)
    // As in any RPC layer, a second reply is dropped, and so is one to an earlier process.
    if (request?.awaitsReply && !this.#replyHandlers.delete(request.at)) return
    world.history.record(id, { kind: 'receive', sent })
    const message = cloneMessage(sent)
    const reply = (answer: unknown): void => this.#send(sent.id, answer, { request: sent })
    this.#call(() => (onReply ? onReply(message) : this.#node?.receive(message, sent.id, reply)))
  }

  #send(
    to: number,
    message: unknown,
    { onReply, request }: { onReply?: ReplyHandler | undefined; request?: EventOf<'send'> },
  ): void {
    const { id, world } = this.#host
    if (!this.#isAlive || world.history.failure !== undefined) return
    this.#urgentTicks = 0
    try {
      if (!world.hosts.has(to)) throw invalidArgument('to', `a number from 1 to ${world.hosts.size}`, to)
      const awaitsReply = onReply !== undefined
      if (awaitsReply) checkFunction('onReply', onReply)
      const bytes = serialize(message)
      const route = { from: id, to, request: request && cloneMessage(request) }
      const claim = this.#claimOf(message, route)
      if (claim !== undefined) checkClaim(claim, world.engine.protocol)
      const shape = shapeOf(message, bytes, claim)
      const { at } = world.history.record(id, { kind: 'send', to, bytes, claim, shape, awaitsReply, request })
      if (awaitsReply) this.#replyHandlers.set(at, onReply)
      const packet = Buffer.from(`${at}`)
      if (claim !== undefined) {
        countClaim(world.report, claim)
        world.monitor.checkSend(this.#host, claim, to, bytes)
      }
      if (to === id) world.timeline.after(1, () => this.#receive(packet))
      else {
        this.#host.recordSend(to, shape, packet)
        this.#lastPackets.set(to, packet)
        this.#transport.send([to], [packet])
      }
    } catch (error) {
      // The engine might swallow the error.
      world.history.blame('Node Interface', { id }, `could not send a message: ${messageOf(error)}`, error)
    }
  }

  #claimOf(...values: Parameters<Engine['claims']>): unknown {
    try {
      return this.#host.world.engine.claims(...values) ?? undefined
    } catch (error) {
      this.#blameException('in `claims`', error)
      return undefined
    }
  }

  /** Returns whether `check` accepts a value that the node has returned. */
  #conforms(method: string, check: () => void): boolean {
    const { id, world } = this.#host
    try {
      check()
      return true
    } catch (error) {
      const offense = `returned an invalid value from \`${method}\`: ${messageOf(error)}`
      world.history.blame('Node Interface', { id }, offense, error)
      return false
    }
  }

  #observe(): void {
    const { id, world } = this.#host
    if (this.#node === undefined) return
    const status = this.#node.status()
    if (!this.#isAlive || !this.#conforms('status', () => checkStatus(status))) return
    const { isLeader, term, applied } = status
    if (this.status?.isLeader && !isLeader)
      world.history.record(id, { kind: 'step down', term: this.status.term ?? 0 })
    if (isLeader && term !== undefined) {
      const reign = formatTerm(term)
      const isNew = reign !== this.#lastReign
      this.#lastReign = reign
      if (isNew && world.history.recordLeader(id, term) && world.engine.protocol === 'raft')
        world.monitor.checkElection(this.#host, term)
    }
    if (applied.length < this.#appliedCount)
      world.history.blame(
        'State Machine Safety',
        { id },
        `went back from ${this.#appliedCount} to ${applied.length} applied commands`,
      )
    if (applied.length > this.#appliedCount) {
      const commands = applied.slice(this.#appliedCount)
      world.history.record(id, { kind: 'apply', commands, count: applied.length })
    }
    this.#appliedCount = applied.length
    this.#checkApplied(applied, 'applied')
    this.status = { isLeader, term, applied }
  }

  #checkApplied(commands: readonly string[], verb: string): void {
    const { id, world } = this.#host
    const newest = world.history.recordApplied(id, commands, verb)
    if (newest !== undefined && !world.history.acknowledged.some(({ command }) => command === newest))
      world.monitor.checkCommit(this.#host, verb, newest)
  }

  #onStoreFailure({ reason, operation, error }: FailureEvent): void {
    // The engine cannot know of such a failure.
    if (backgroundOperations.some((name) => name === operation)) return
    if (reason === 'no_space') this.#onDiskError(`ENOSPC from ${operation}`)
    if (reason === 'invalid' && operation !== 'read') this.#onRefusal(operation, error)
  }

  #onRefusal(operation: string, error: unknown): void {
    const { id, world } = this.#host
    // A correct engine may have queued this write behind one that has just failed, whose term or entries it needs.
    // A missing write never explains a term or a vote that goes back.
    const isExcused = this.diskErrorStep !== undefined && !(error instanceof HardStateRegressionError)
    if (!this.#isAlive || isExcused) return
    const offense = `made a write (${operation}) that its store refused: ${messageOf(error)}`
    world.history.blame('Valid Writes', { id }, offense, error)
  }

  #onDiskError(error: string): void {
    const { id, world } = this.#host
    this.diskErrorStep = world.timeline.step
    world.report.diskErrors += 1
    world.history.record(id, { kind: 'disk error', error })
  }

  #exit(error: unknown): void {
    const host = this.#host
    const { history } = host.world
    if (!this.#isAlive) return
    // The store does not report the failures of the node's other files.
    const isExcused = this.diskErrorStep || host.has('full disk') || findStorageFailure(error)
    if (!isExcused || isMistake(error))
      this.#blameException(isExcused ? 'while it handled a disk error' : 'on a healthy disk', error)
    history.record(host.id, { kind: 'exit', error: messageOf(error) })
    host.inject('down', restartSteps)
    host.halt(false)
  }

  #blameException(context: string, error: unknown): void {
    const { id, world } = this.#host
    const stack = (error instanceof Error && error.stack) || formatValue(error)
    world.history.blame('Uncaught exception', { id }, `${context}: ${stack}`, error)
  }
}

function checkNode(node: EngineNode<unknown>): void {
  checkObject('result of start', node, '{ receive, propose, status }')
  for (const name of ['receive', 'propose', 'status'] as const) checkFunction(`node.${name}`, node[name])
  if (node.read !== undefined) checkFunction('node.read', node.read)
}

function checkStatus(status: EngineStatus): void {
  checkObject('status', status, '{ isLeader, term, applied }')
  const { isLeader, term, applied } = status
  checkBoolean('status.isLeader', isLeader)
  if (!Array.isArray(applied)) throw invalidArgument('status.applied', 'an array of commands', applied)
  if (!isLeader) return
  if (typeof term === 'object') checkBallot('status.term', term)
  else checkIndex('status.term', term)
}

/** Copies the bytes first, because the buffers in the result share their memory. */
function cloneMessage({ bytes }: EventOf<'send'>): unknown {
  return deserialize(Buffer.from(bytes))
}

/** Guesses the kind of a message, whose format only the engine knows. */
function shapeOf(message: unknown, bytes: Uint8Array, claim: Claim | undefined): string {
  const { kind, type, ...fields } =
    ArrayBuffer.isView(message) || typeof message === 'string' ? {} : Object(message)
  return `${[kind, type, Object.keys(fields), Object.keys(claim ?? {}), commandsIn(bytes).length > 0]}`
}

function countClaim(report: EngineCounts, claim: Claim): void {
  const [vote, round] = 'term' in claim ? [claim.vote] : [claim.promise, claim.acceptedRound]
  report.claims += 1
  if (vote !== undefined) report.voteClaims += 1
  if ((claim.entries ?? round) !== undefined) report.entryClaims += 1
  if (claim.snapshot !== undefined) report.snapshotClaims += 1
}

/**
 * Returns whether `error` indicates a bug in the engine. Such an error never counts as the refusal of a
 * request, or as a legitimate reaction to a failed write.
 */
function isMistake(error: unknown): boolean {
  return [TypeError, ReferenceError, RangeError, SyntaxError].some((type) => error instanceof type)
}

function isStoreError(error: unknown): boolean {
  return (
    findStorageFailure(error) !== undefined || ['invalid', 'poisoned', 'corrupt'].includes(reasonOf(error))
  )
}
