/**
 * One run of a member: assembles its parts, routes input to them, and stops them. After a storage failure,
 * the `Supervisor` replaces it with a new run.
 *
 * A member has no timers: time advances only through {@link RunningMember.tick} and `runtime`. Input that
 * arrives in one event loop iteration is processed together and shares one flush (group commit).
 */
import assert from 'node:assert/strict'
import { ClosedError, reportFailure } from 'holdfast'
import { notify } from 'holdfast/internal'
import type { IncomingSnapshot, TransportReceiver } from 'holdfast/internal/simulation'
import { FieldReader, type MemberTransport } from '../base/index.ts'
import type { Driver, ProtocolStore } from '../context/driver.ts'
import { type MemberFailedError, MemberRemovedError } from '../context/errors.ts'
import type { MemberEvent } from '../context/events.ts'
import { toStopError } from '../context/failures.ts'
import type { LeaderView, MemberContext, MemberLocation } from '../context/member-context.ts'
import { type MemberTuning, resolveMemberLimits } from '../context/member-tuning.ts'
import {
  type ClusterMembership,
  changeMembership,
  hasSoleVoter,
  type MemberChange,
  membershipCodec,
} from '../context/membership.ts'
import type { PeerHealth } from '../context/peer-report.ts'
import { type CallOptions, Waits } from '../context/waits.ts'
import { DivergenceDetector } from '../peers/divergence.ts'
import { Peers } from '../peers/peers.ts'
import { StallDetector } from '../peers/stall-detector.ts'
import { confirmTime, isTimeConfirmed } from '../peers/time-lag.ts'
import { trustedTime } from '../peers/wall-clock.ts'
import { type LeaderTask, LeaderTasks, type ProposeOptions, type ReplicaRuntime } from '../replica/index.ts'
import { CatchUp } from '../replication/catch-up.ts'
import type { CreateDriver } from '../replication/driver-setup.ts'
import { Handover } from '../replication/handover.ts'
import { Reads } from '../replication/reads.ts'
import { Reconfiguration } from '../replication/reconfiguration.ts'
import { type MemberStatus, StatusReporter } from './member-status.ts'
import { watchTransfer } from './watch-transfer.ts'

/** A sole founder listens for at least twice the longest interval at which the TCP transport redials. */
const minListenTicks = 10
/** A request consists of one number: the lowest index that the snapshot may have. */
const repairRequestBytes = 8

export interface MemberDeps extends MemberTuning {
  readonly id: number
  readonly cluster: string
  readonly store: ProtocolStore
  readonly transport: MemberTransport
  readonly runtime: ReplicaRuntime
  /** Returns whether a command may start a TTL, and so must not be applied at a time that lags. Default: none does. */
  readonly mayStartTtl?: ((command: unknown) => boolean) | undefined
  /** Called once when the run stops, with the error if it was not closed. The run then closes itself. */
  readonly onStopped: (error: unknown) => void
}

type Recovered = Pick<MemberContext, 'identity' | 'replica'> & MemberLocation

export class RunningMember<C, R> implements TransportReceiver {
  /** Resolves once the store, the machine and the transport are closed. Never rejects. */
  readonly released: Promise<void>
  readonly #deps: MemberDeps
  readonly #context: MemberContext
  readonly #peers: Peers
  readonly #catchUp: CatchUp
  readonly #handover: Handover
  readonly #reconfiguration: Reconfiguration
  readonly #reads: Reads
  readonly #stalls: StallDetector
  readonly #divergence: DivergenceDetector
  readonly #driver: Driver
  readonly #reporter: StatusReporter
  readonly #tasks: LeaderTasks
  readonly #released = Promise.withResolvers<void>()
  #isScheduled = false
  #stopped: ClosedError | MemberFailedError | undefined
  #closing: Promise<void> | undefined

  constructor(deps: MemberDeps, recovered: Recovered, createDriver: CreateDriver) {
    const context = this.#createContext(deps, recovered)
    const schedule = (): void => this.#schedule()
    const peers = new Peers(context)
    const divergence = new DivergenceDetector(context, peers)
    const catchUp = new CatchUp(context, peers)
    const reads = new Reads(context, schedule)
    this.#deps = deps
    this.#context = context
    this.#peers = peers
    this.#catchUp = catchUp
    this.#reads = reads
    this.#stalls = new StallDetector(context, peers)
    this.#divergence = divergence
    this.released = this.#released.promise
    this.#tasks = new LeaderTasks({
      now: () => deps.runtime.now(),
      timeoutMs: context.timeoutMs,
      onError: (error, retryMs) => this.#emit({ kind: 'task-failed', error, retryMs }),
    })
    this.#handover = new Handover(context, peers, catchUp, this.#tasks)
    this.#reconfiguration = new Reconfiguration(context, { peers, catchUp, reads, handover: this.#handover })
    this.#driver = createDriver(context, { peers, catchUp, reads, schedule })
    this.#reporter = new StatusReporter(context, peers, catchUp, divergence)
    context.replica.listen({
      onProposals: schedule,
      onApplied: schedule,
      onMembership: ({ bytes }) => this.#input(() => this.#setMembership(membershipCodec.decode(bytes))),
      limitPurge: (index, logBytes) => catchUp.limitPurge(index, logBytes),
      wallTime: () => trustedTime(context, peers),
      needsConfirmedTime: (command) =>
        deps.mayStartTtl?.(command) === true && !isTimeConfirmed(context, peers),
      confirmTime: () => confirmTime(context, peers),
      onCompactionFailed: (error) => this.#emit({ kind: 'snapshot-failed', error }),
      onFailed: context.fail,
    })
  }

  /** Begins work once the transport has started. */
  start(): void {
    const { store, identity } = this.#context
    notify(() =>
      this.#deps.observer?.onOpen?.({
        log: store.logStore.name,
        store: 'member',
        stats: () => this.#reporter.stats,
      }),
    )
    this.#peers.addresses.update()
    this.#input(() => {
      // An operator may have run `holdfast init` after a sole founder lost its volume. A new one therefore listens
      // for an election timeout first, because members that it added earlier would be dialing it.
      if (identity.current.clusterId !== undefined) this.#startAlone()
      this.#peers.broadcastReport()
    })
  }

  get status(): MemberStatus {
    return this.#reporter.status
  }

  propose(command: C, options?: ProposeOptions): Promise<R> {
    const { replica, isClosing } = this.#context
    if (isClosing) return Promise.reject(this.#closedError())
    // With no other proposal pending there is little to batch, so do not wait for setImmediate.
    if (replica.pendingBytes === 0) process.nextTick(() => this.#processIfScheduled())
    return replica.propose(command, options) as Promise<R>
  }

  async read<T>(read: () => T, options?: CallOptions): Promise<T> {
    this.#assertOpen()
    return await this.#reads.add(read, options)
  }

  async takeSnapshot(options: CallOptions = {}): Promise<void> {
    this.#assertOpen()
    const { waits, replica } = this.#context
    await waits.limit('the snapshot, which is still being written', options, () => replica.takeSnapshot())
  }

  async change(change: MemberChange, options: CallOptions = {}): Promise<void> {
    this.#assertOpen()
    try {
      await this.#reconfiguration.change(change, options)
    } catch (error) {
      const isOwnRemoval = change.kind === 'remove' && change.id === this.#context.id
      if (!(isOwnRemoval && this.#stopped?.cause instanceof MemberRemovedError)) throw error
    }
  }

  async transferLeadership(to?: number, options: CallOptions = {}): Promise<void> {
    this.#assertOpen()
    await this.#context.waits.limit('a quorum. Check that the members are running', options, async (call) => {
      // Bring this member's view of the leader and the voters up to date.
      await this.#reads.confirmLeader(call.signal)
      await this.#handover.transfer(to, call)
    })
  }

  whileLeading(work: LeaderTask): () => void {
    return this.#tasks.add(work)
  }

  /** Advances the logical clock. Call it every `tickMs`, until {@link close} has settled. */
  tick(): void {
    const context = this.#context
    context.ticks += 1
    this.#input(() => {
      if (context.identity.current.clusterId !== undefined) this.#driver.tick(this.#stalls.tick())
      else if (context.ticks >= Math.max(context.electionTicks, minListenTicks)) this.#startAlone()
      for (const part of [
        context.replica,
        this.#reads,
        this.#peers,
        this.#divergence,
        this.#catchUp,
        this.#handover,
        this.#reconfiguration,
      ])
        part.tick()
    })
    this.#tasks.tick()
    context.waits.poll()
  }

  message(from: number, bytes: Uint8Array): void {
    this.#input(() => {
      const message = this.#peers.receive(from, bytes)
      if (message?.kind === 'transfer') this.#handover.requested(message.body)
      else if (message?.kind === 'repair') this.#answerRepair(from, message.body)
      else if (message) this.#driver.receive(from, message)
    })
  }

  greeted(id: number, address: string): void {
    this.#guard(() => this.#peers.addresses.greeted(id, address))
  }

  connected(id: number): void {
    this.#catchUp.connected(id)
    this.#input(() => this.#peers.sendReport(id, true))
  }

  disconnected(id: number): void {
    this.#input(() => {
      this.#peers.disconnected(id)
      this.#driver.disconnected(id)
    })
  }

  async snapshot(from: number, bytes: Uint8Array): Promise<IncomingSnapshot> {
    this.#assertOpen()
    const message = this.#peers.receive(from, bytes)
    if (message?.kind !== 'snapshot') throw new Error(`member ${from} has not passed the identity check`)
    const fields = new FieldReader(message.body)
    const [offer, data] = [fields.bytes(), fields.bytes()]
    return await watchTransfer(
      () => this.#driver.receiveSnapshot(from, this.#context.replica.receiveSnapshot(offer), data),
      (failure) => this.#reporter.recordTransfer(failure),
    )
  }

  /**
   * Waits for the leader tasks, hands over leadership, finishes pending calls, and closes the transport and
   * the store. Idempotent.
   */
  close(): Promise<void> {
    this.#closing ??= Promise.resolve().then(() => this.#close())
    this.#tasks.setTerm(undefined)
    // Keep serving while a task finishes its step, because it may have to record the result.
    this.#context.isClosing ||= this.#tasks.isIdle
    return this.#closing
  }

  /** Stops without flushing, as if killed by SIGKILL. For tests. */
  abort(): void {
    this.#halt(new ClosedError('member', this.#context.id))
    this.#context.replica.abort()
    this.#context.store.abort()
  }

  #createContext(deps: MemberDeps, recovered: Recovered): MemberContext {
    const { id, store, transport, runtime } = deps
    const limits = resolveMemberLimits(deps)
    const driver = (): Driver => this.#driver
    return {
      ...limits,
      ...recovered,
      id,
      store,
      transport,
      runtime,
      // The driver is created from this context.
      get driver() {
        return driver()
      },
      waits: new Waits(() => runtime.now(), limits.timeoutMs),
      view: { leader: undefined, term: store.term, role: 'follower' },
      ticks: 0,
      isStalled: false,
      isClosing: false,
      health: () => this.#health(),
      acknowledged: () => this.#driver.acknowledged(),
      setView: (view) => this.#setView(view),
      emit: (event) => this.#emit(event),
      input: (action) => this.#input(action),
      fail: (error) => this.#fail(error),
    }
  }

  #health(): PeerHealth {
    const { replica, isStalled, isClosing } = this.#context
    const { index, term } = replica.applied
    return {
      applied: index,
      appliedTerm: term,
      isAvailable: !isStalled && !isClosing,
      isRepairing: false,
      checksums: replica.checksums,
    }
  }

  #answerRepair(peer: number, request: Uint8Array): void {
    const { replica, membership, isClosing } = this.#context
    if (request.length < repairRequestBytes || isClosing) return
    const minIndex = Math.max(new FieldReader(request).number(), membership.index)
    if (minIndex <= replica.applied.index) this.#catchUp.answer(peer, 'repair', minIndex)
  }

  #setView({ leader, term, role }: LeaderView): void {
    const { id, view: previous, replica } = this.#context
    assert((role === 'leader') === (leader === id), 'a leader knows itself')
    this.#context.view = { leader, term, role }
    if (leader === previous.leader && term === previous.term) return
    replica.leaderChanged(role === 'leader')
    this.#reads.resend()
    if (leader !== undefined || previous.leader !== undefined) this.#emit({ kind: 'leader', leader, term })
  }

  #setMembership(next: ClusterMembership): void {
    const { membership: previous } = this.#context
    const { index, members, learners } = next
    assert(index >= previous.index, 'memberships are applied in order')
    if (index === previous.index) return
    this.#context.membership = next
    this.#peers.addresses.update()
    this.#emit({ kind: 'membership', index, members: Object.fromEntries(members), learners: [...learners] })
    this.#peers.broadcastReport()
    this.#driver.membershipChanged(previous)
  }

  /** A sole voter has no reason to wait for peers or for the election timeout. */
  #startAlone(): void {
    if (!hasSoleVoter(this.#context.membership)) return
    this.#peers.bootstrap.advance()
    this.#driver.startAlone()
  }

  async #close(): Promise<void> {
    const { replica, transport, store } = this.#context
    if (!this.#stopped) await this.#drain()
    const saving = this.#stopped ? undefined : this.#peers.records.save()
    this.#stop(undefined)
    const outcomes = await Promise.allSettled([
      replica.close(),
      transport.close(),
      this.#driver.idle(),
      saving,
    ])
    try {
      store.close()
    } finally {
      void this.#tasks.idle().then(this.#released.resolve)
    }
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  async #drain(): Promise<void> {
    const context = this.#context
    if (!this.#tasks.isIdle) await this.#tasks.idle()
    context.isClosing = true
    const hadLeader = context.view.leader !== undefined
    this.#input(() => {
      this.#peers.broadcastReport()
      this.#handover.stepDown('closing')
    })
    const isDrained = (): boolean => {
      if (this.#stopped || !hadLeader) return true
      const hasSuccessor = ![undefined, context.id].includes(context.view.leader)
      return (
        (hasSuccessor || !this.#handover.isDispensable) &&
        context.replica.pendingBytes === 0 &&
        this.#reads.isIdle
      )
    }
    await context.waits.until(isDrained, {
      timeoutMs: Math.min(2 * context.electionTimeoutMs, context.timeoutMs),
    })
  }

  #fail(error: unknown): void {
    if (this.#stopped) return
    this.#stop(error)
    // The cause has been reported, and the stores report their own failures to close.
    this.close().catch(() => undefined)
  }

  #stop(error: unknown): void {
    if (this.#stopped) return
    this.#halt(toStopError(this.#context.id, error))
    this.#deps.onStopped(error)
  }

  #halt(stopError: ClosedError | MemberFailedError): void {
    if (this.#stopped) return
    const context = this.#context
    const { id, membership, view, store } = context
    const isRemoved = stopError.cause instanceof MemberRemovedError
    const hasFailed = stopError.cause !== undefined && !isRemoved
    this.#stopped = stopError
    context.isClosing = true
    context.view = { leader: undefined, term: view.term, role: 'follower' }
    if (isRemoved) context.membership = changeMembership(membership, { kind: 'remove', id }, membership.index)
    if (hasFailed) this.#reportFailure('consensus', stopError.cause)
    notify(() => this.#deps.observer?.onClose?.({ log: store.logStore.name, store: 'member', hasFailed }))
    this.#tasks.setTerm(undefined)
    this.#reads.rejectAll(stopError)
    context.waits.abortCalls(stopError)
  }

  #emit(event: MemberEvent): void {
    if (this.#stopped) return
    this.#reporter.count(event)
    if (event.kind === 'task-failed') this.#reportFailure('task', event.error)
    // Defer the call, so that the handler sees a consistent status and can call back into the member.
    queueMicrotask(() => notify(() => this.#deps.onEvent?.(event)))
  }

  #reportFailure(operation: 'task' | 'consensus', error: unknown): void {
    reportFailure(this.#deps.observer, {
      log: this.#context.store.logStore.name,
      store: 'member',
      operation,
      error,
    })
  }

  #closedError(): Error {
    return this.#stopped ?? new ClosedError('member', this.#context.id)
  }

  #assertOpen(): void {
    if (this.#context.isClosing) throw this.#closedError()
  }

  #guard(work: () => void): void {
    if (this.#stopped) return
    try {
      work()
    } catch (error) {
      this.#fail(error)
    }
  }

  #input(action: () => void): void {
    this.#guard(action)
    this.#schedule()
  }

  #schedule(): void {
    if (this.#isScheduled || this.#stopped) return
    this.#isScheduled = true
    setImmediate(() => this.#processIfScheduled())
  }

  #processIfScheduled(): void {
    if (!this.#isScheduled) return
    this.#isScheduled = false
    this.#guard(() => {
      this.#driver.process()
      const { view, isClosing, waits } = this.#context
      const isLeading = view.role === 'leader' && this.#driver.isCurrent
      const isLeaving = isClosing || this.#closing !== undefined || this.#handover.isPlanned
      this.#tasks.setTerm(isLeading && !isLeaving ? view.term : undefined)
      waits.poll()
    })
  }
}
