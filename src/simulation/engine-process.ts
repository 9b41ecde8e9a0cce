/** One run of a node of a user's engine, on the real store and the host's simulated disk. */
import { deserialize, serialize } from 'node:v8'
import {
  checkBoolean,
  checkFunction,
  checkIndex,
  checkObject,
  findStorageFailure,
  HoldfastError,
  invalidArgument,
  isThenable,
  messageOf,
} from '../base/index.ts'
import type { DiskCall, DiskFault } from '../disk/index.ts'
import { PaxosStorage } from '../paxos/index.ts'
import { checkBallot } from '../paxos/internal.ts'
import { RaftStorage } from '../raft/index.ts'
import type { Transport } from '../transport/index.ts'
import { type Claim, checkClaim, DurableStore, formatBreach, formatClaim, type RaftClaim } from './claims.ts'
import { Dice } from './dice.ts'
import type { EngineContext, EngineNode, EngineReport, EngineStatus } from './engine.ts'
import { type EngineHistory, formatMessage, formatTerm } from './engine-history.ts'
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

const maxMessageLength = 600

export class EngineHost extends Host<EngineWorld, EngineProcess> {
  /** The claim with the most entries in the latest term. It must hold for as long as that term lasts. */
  longestClaim: RaftClaim | undefined
  diskErrors = 0
  /** Why the last proposal was refused, unless a later one was not. */
  refusal: string | undefined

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
  hasSeenDiskError = false
  readonly #host: EngineHost
  readonly #transport: Transport
  readonly #globals: ProcessGlobals
  readonly #durable: DurableStore
  #storage: Storage | undefined
  /** The node, from the end of its start until its shutdown. */
  #node: EngineNode<unknown> | undefined

  constructor(host: EngineHost) {
    const { disk } = host.volume
    this.#host = host
    this.#transport = host.world.network.transport()
    this.#durable = new DurableStore(disk, storeDirectory)
    this.#globals = {
      // Each process has a new disk, so its timers end with it.
      clock: {
        now: () => disk.clock.now(),
        setTimer: (delayMs, callback) => disk.clock.setTimer(toDelayMs(delayMs), () => this.#call(callback)),
      },
      wallTime: () => host.wallTime,
      random: new Dice(host.dice.integer(0, 2 ** 32 - 1), 'engine').fraction,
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
      this.#storage = storage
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
        if (this.#isAlive) history.acknowledged.set(command, host.id)
      } catch (error) {
        // An error of the store is not a refusal.
        if (error instanceof HoldfastError || findStorageFailure(error)) throw error
        host.refusal = messageOf(error)
      }
    })
  }

  async shutDown(durationSteps: number): Promise<void> {
    const node = this.#node
    if (node === undefined) return
    this.#node = undefined
    this.status = undefined
    this.#call(async () => {
      await node.close?.()
      if (!this.#isAlive) return
      this.#storage?.close()
      if (!this.#isAlive) return
      this.#host.afflict('down', durationSteps)
      this.#host.halt(this.#host.dice.chance(0.5))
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
    if (!this.#isAlive) return
    try {
      if (!world.hosts.has(to)) throw invalidArgument('to', `a number from 1 to ${world.hosts.size}`, to)
      const bytes = serialize(message)
      const claim = world.engine.claims(message, { from: id, to }) ?? undefined
      if (claim !== undefined) checkClaim(claim, world.engine.protocol)
      world.history.record(id, `sends to node ${to}${claim ? `, claiming ${formatClaim(claim)}` : ''}`, bytes)
      if (claim !== undefined) this.#checkClaim(claim, to, bytes)
      if (to === id) world.timeline.after(1, () => this.#receive(id, bytes))
      else this.#transport.send(to, bytes)
    } catch (error) {
      // The engine might swallow the error.
      world.history.blame(id, `could not send a message: ${messageOf(error)}`, error)
    }
  }

  #checkClaim(claim: Claim, to: number, bytes: Uint8Array): void {
    const { id, world } = this.#host
    countClaim(world.report, claim)
    const complete = 'term' in claim ? this.#withEntryTerms(claim, to) : claim
    const breach = this.#durable.findBreach(complete)
    if (breach) {
      const message = `to node ${to}: ${formatMessage(bytes, maxMessageLength)}`
      world.history.blame(id, formatBreach(complete, breach, message))
    } else if ('term' in complete) this.#checkEarlierClaim(complete)
  }

  /** An index alone would be satisfied by a conflicting entry. The leader's log tells which one it stands for. */
  #withEntryTerms(claim: RaftClaim, to: number): RaftClaim {
    const { hosts, history } = this.#host.world
    const leader = hosts.get(to)?.process
    if (leader === undefined || leader.hasSeenDiskError || history.leaders.get(formatTerm(claim.term)) !== to)
      return claim
    const { log, hardState } = leader.#storage as RaftStorage<unknown>
    if (leader.#node === undefined || hardState.load()?.currentTerm !== claim.term) return claim
    const complete = (index: RaftClaim['entries']) =>
      typeof index === 'number' && log.purgeBoundary.index <= index && index <= log.lastIndex
        ? { index, term: log.term(index) }
        : index
    return { ...claim, entries: complete(claim.entries), snapshot: complete(claim.snapshot) }
  }

  /** The leader keeps counting an acknowledgement, so a delayed message must not make the node truncate its log. */
  #checkEarlierClaim(claim: RaftClaim): void {
    const host = this.#host
    const earlier = host.longestClaim
    const breach = earlier && this.#durable.findBreach(earlier)
    const offense = 'removed entries that it had acknowledged earlier in the same term'
    if (breach) host.world.history.blame(host.id, formatBreach(earlier, { ...breach, offense }))
    const lengthOf = ({ entries = 0 }: RaftClaim): number =>
      typeof entries === 'number' ? entries : entries.index
    if (earlier === undefined || (claim.term - earlier.term || lengthOf(claim) - lengthOf(earlier)) > 0)
      host.longestClaim = { term: claim.term, entries: claim.entries }
  }

  #observe(): void {
    const { id, world } = this.#host
    const status = this.#node?.status()
    if (this.#node === undefined || !this.#isAlive) return
    checkObject('status', status, '{ isLeader, term, applied }')
    const { isLeader, term, applied } = status
    checkBoolean('status.isLeader', isLeader)
    if (!Array.isArray(applied)) throw invalidArgument('status.applied', 'an array of commands', applied)
    if (isLeader) {
      if (typeof term === 'object') checkBallot('status.term', term)
      else checkIndex('status.term', term)
      world.history.recordLeader(id, term)
    }
    world.history.recordApplied(id, applied)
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
    if (!this.hasSeenDiskError)
      history.blame(host.id, `${verb} on a healthy disk: ${messageOf(error)}`, error)
    history.record(host.id, 'stops', messageOf(error))
    host.afflict('down', restartSteps)
    host.halt(false)
  }
}

function countClaim(report: EngineReport, claim: Claim): void {
  const [vote, round] = 'term' in claim ? [claim.vote] : [claim.promise, claim.acceptedRound]
  report.claims += 1
  if (vote !== undefined) report.voteClaims += 1
  if ((claim.entries ?? round) !== undefined) report.entryClaims += 1
  if (claim.snapshot !== undefined) report.snapshotClaims += 1
}
