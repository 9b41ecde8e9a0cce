/**
 * Drives OmniPaxos in steps. A step handles all queued input, flushes once, and then sends its packets. Input
 * that arrives during the flush forms the next step (group commit).
 *
 * A step either runs the engine or copies the log:
 *
 *                ┌── refused by a peer, or a peer is in a later configuration, or a stop sign ──┐
 *                v                                                                              │
 *             copying ── is a voter, has caught up, and has applied the last stop sign ──> voting
 *
 * A learner or a removed member only ever copies.
 */
import assert from 'node:assert/strict'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { LogId } from 'holdfast/raft'
import type { Backlog, Driver } from '../context/driver.ts'
import type { LeaderView, MemberContext } from '../context/member-context.ts'
import { isVoter, memberChangeCodec } from '../context/membership.ts'
import type { ReceivedMessage } from '../context/message.ts'
import type { StartOmniPaxos } from '../engines/index.ts'
import { Forwarding } from '../replication/forwarding.ts'
import { Configuration } from './configuration.ts'
import { type Control, decodeControl, encodeControl, type LogPosition } from './control.ts'
import { LogCopier, type LogCopierDeps } from './log-copier.ts'
import { decodePacket, encodePacket, type PacketInit } from './packet.ts'
import { RoundBackoff } from './round-backoff.ts'

const maxInboxBytes = 64 * 1024 * 1024
/** Approximate memory of a queued message apart from its body. */
const messageOverheadBytes = 512
const epochsPerStart = 2 ** 28
/** Election timeouts for which sessions are kept alive during one flush. */
const maxKeepaliveTimeouts = 5
/** Half the range of the engine's indexes, which restart with each configuration. */
const maxConfigurationEntries = 2 ** 31

export interface StepLoopDeps extends LogCopierDeps {
  readonly startEngine: StartOmniPaxos
}

export class StepLoop implements Driver {
  readonly #context: MemberContext
  readonly #deps: StepLoopDeps
  readonly #copier: LogCopier
  readonly #forwarding: Forwarding
  readonly #backoff: RoundBackoff
  readonly #inbox: (ReceivedMessage & { readonly from: number })[] = []
  readonly #held: { readonly to: number; readonly packet: PacketInit }[] = []
  /** The last status packet that was sent to each peer. */
  readonly #keepalives = new Map<number, readonly Uint8Array[]>()
  #inboxBytes = 0
  /** Absent while copying. */
  #configuration: Configuration | undefined
  /** The state of the log after the last flush. */
  #durable: Omit<LogPosition, 'isLeader'>
  /** The leader and term according to the engine, as of the last step. */
  #elected: Omit<LeaderView, 'role'> | undefined
  /** The end of the log when the current leader became known. */
  #inheritedIndex = 0
  #epoch: number
  /** The number of ticks since the last step. */
  #dueTicks = 0
  #isBehind = false
  #mustCampaign = false
  #isRenewing = false
  #flush: Promise<void> | undefined
  #flushes = 0

  constructor(context: MemberContext, deps: StepLoopDeps) {
    this.#context = context
    this.#deps = deps
    this.#copier = new LogCopier(context, deps)
    this.#forwarding = new Forwarding(
      context,
      deps.peers,
      (entry, change) => this.#configuration?.append(entry, change) ?? false,
    )
    this.#backoff = new RoundBackoff(context.electionTicks, deps.log.term)
    this.#epoch = context.identity.run.starts * epochsPerStart
    this.#durable = this.#readPosition()
  }

  get isCurrent(): boolean {
    return this.#elected !== undefined && this.#context.replica.applied.index >= this.#inheritedIndex
  }

  get backlog(): Backlog {
    const isApplying = this.#context.replica.applied.index < this.#durable.decidedIndex
    return { isWriting: this.#flush !== undefined, completedWrites: this.#flushes, isApplying }
  }

  /**
   * Holds back purges while no leader is known. If this member wins the election, it must send each peer that
   * it has admitted the entries after that peer's decided index.
   */
  get releasedIndex(): number {
    if (this.#configuration === undefined || this.#elected !== undefined) return Number.POSITIVE_INFINITY
    return this.#configuration.admittedIndex
  }

  progress(): ReadonlyMap<number, number> {
    const { id: self, membership } = this.#context
    const positionOf = (id: number) => (id === self ? this.#durable : this.#copier.positions.get(id))
    return new Map([...membership.members.keys()].map((id) => [id, positionOf(id)?.decidedIndex ?? 0]))
  }

  acknowledged(): ReadonlyMap<number, LogId> {
    const positions = [...this.#copier.positions]
    return new Map(positions.map(([id, { term, decidedIndex }]) => [id, { term, index: decidedIndex }]))
  }

  tick(): void {
    this.#keepSessionsAlive()
    this.#dueTicks += 1
    this.#updateView()
    this.#announce()
    void this.#renewIfDue()
  }

  /** A sole voter elects itself in its first step. */
  startAlone(): void {}

  receive(from: number, message: ReceivedMessage): void {
    const { kind, body } = message
    if (kind === 'control') this.#onControl(from, decodeControl(body))
    // If the inbox is full, the sender retransmits.
    else if ((kind === 'engine' || kind === 'proposal') && this.#inboxBytes <= maxInboxBytes) {
      this.#inboxBytes += body.length + messageOverheadBytes
      this.#inbox.push({ from, ...message })
    }
  }

  receiveSnapshot(from: number, incoming: IncomingSnapshot & LogId, data: Uint8Array): IncomingSnapshot {
    return this.#copier.receiveSnapshot(from, incoming, data)
  }

  /** A session outlives the link, because it retransmits what was lost. */
  disconnected(): void {}

  /** OmniPaxos has no ReadIndex, so a read waits for an entry of its own. */
  requestRead(context: number): void {
    const { replica } = this.#context
    // If the barrier fails, the request is repeated.
    replica.barrier().then(
      () => this.#context.input(() => this.#deps.reads.confirm({ index: replica.applied.index, context })),
      () => undefined,
    )
  }

  /** The voters change only between two configurations, and the next one reads them when it starts. */
  membershipChanged(): void {
    for (const id of this.#context.membership.removed) this.#copier.positions.delete(id)
  }

  transferLeader(to: number): void {
    this.#deps.peers.send(to, 'control', encodeControl({ kind: 'campaign', term: this.#context.view.term }))
  }

  async idle(): Promise<void> {
    await this.#flush
  }

  process(): void {
    const { identity, input, fail } = this.#context
    const { storage } = this.#deps.log
    if (this.#flush !== undefined || identity.current.clusterId === undefined) return
    let mustWait = true
    const flush = storage.batch(() => {
      this.#step()
      mustWait = storage.logStore.hasPendingWrites
    })
    if (!mustWait) {
      flush.catch(fail)
      this.#release()
      return
    }
    const finish = (): void => {
      this.#flush = undefined
      this.#flushes += 1
      this.#release()
    }
    // Even a write without effect ends the run, because the engine's cache is then ahead of the store.
    this.#flush = flush.then(() => input(finish), fail)
  }

  #step(): void {
    const { log, reads } = this.#deps
    const inbox = this.#inbox.splice(0)
    const isTickDue = this.#dueTicks > 0
    this.#inboxBytes = 0
    this.#dueTicks = 0
    this.#passStopSign()
    this.#chooseMode()
    for (const { from, kind, body } of inbox) {
      const packet = kind === 'engine' ? decodePacket(body) : undefined
      if (packet) this.#configuration?.receive(from, packet)
    }
    // Merge the ticks of a slow flush, because no heartbeat could be answered between them.
    if (isTickDue) this.#configuration?.tick()
    if (this.#mustCampaign && this.#configuration) {
      this.#mustCampaign = false
      this.#configuration.campaign()
    }
    this.#noteElection()
    if (this.#context.view.leader !== undefined) reads.requestReadIndex()
    for (const { kind, body } of inbox) if (kind === 'proposal') this.#forwarding.receive(body)
    this.#forwarding.submit()
    this.#passStopSign()
    // Apply nothing until a new promise is durable. Otherwise, after a power failure, recovery could raise
    // the decided index to the position of an on-disk machine, although the promise that must accompany that
    // index was lost (rule 2 of `DecidedLog`).
    if (log.term === this.#durable.term) this.#context.replica.committed(log.decidedIndex)
  }

  #passStopSign(): void {
    if (!this.#deps.log.passStopSign()) return
    // Spare the next configuration the wait for an election, and keep its leader the same.
    const wasLeader = this.#elected?.leader === this.#context.id
    this.#stopEngine()
    this.#mustCampaign = wasLeader
    this.#updateView()
  }

  #chooseMode(): void {
    const { id, membership, replica } = this.#context
    const { log } = this.#deps
    const copier = this.#copier
    const isOutdated = (): boolean =>
      copier.reachable.some(([, { configurationId }]) => configurationId > this.#configurationId)
    if (this.#configuration && !this.#isBehind && !copier.hasSnapshot && !isOutdated()) return
    if (this.#configuration) this.#stopEngine()
    const canVote = (): boolean =>
      this.#configurationId > 0 && replica.applied.index >= log.startIndex && isVoter(membership, id)
    const hasCaughtUp = copier.advance()
    this.#isBehind = !hasCaughtUp
    if (!hasCaughtUp || !canVote() || isOutdated()) return
    copier.stop()
    this.#configuration = this.#startEngine()
    // Campaign at once if the current leader's ballot is below this member's promise, because this member
    // cannot follow that leader. If it waited for its engine to notice, it could fall too far behind again.
    this.#mustCampaign ||= (this.#announcedLeader?.term ?? Number.POSITIVE_INFINITY) < log.term
  }

  get #configurationId(): number {
    return this.#deps.log.promise.configId
  }

  #startEngine(): Configuration {
    const { log, startEngine, maxMessageBytes } = this.#deps
    return new Configuration(this.#context, {
      log,
      startEngine,
      backoff: this.#backoff,
      maxSyncBytes: maxMessageBytes,
      nextEpoch: () => ++this.#epoch,
      hold: (to, packet) => this.#held.push({ to, packet }),
      onBehind: (peer) => {
        if (!this.#isBehind) this.#context.emit({ kind: 'fell-behind', peer })
        this.#isBehind = true
        this.#deps.schedule()
      },
    })
  }

  #stopEngine(): void {
    this.#configuration = undefined
    this.#elected = undefined
    this.#mustCampaign = false
    this.#keepalives.clear()
  }

  #noteElection(): void {
    const { log } = this.#deps
    const leader = this.#configuration?.leader
    const previous = this.#elected
    this.#elected = leader === undefined ? undefined : { leader, term: log.term }
    if (this.#elected?.term !== previous?.term) this.#inheritedIndex = log.storage.nextIndex
    this.#updateView()
  }

  /** Also runs on ticks, so that a leader with a hung disk gives up its role. */
  #updateView(): void {
    const { id, setView } = this.#context
    const { leader, term } = this.#findLeader() ?? { leader: undefined, term: this.#durable.term }
    setView({ leader, term, role: leader === id ? 'leader' : 'follower' })
  }

  get #announcedLeader(): Omit<LeaderView, 'role'> | undefined {
    return this.#copier.reachable
      .filter(([, { isLeader, configurationId }]) => isLeader && configurationId >= this.#configurationId)
      .map(([leader, { term }]) => ({ leader, term }))
      .sort((a, b) => b.term - a.term)[0]
  }

  #findLeader(): Omit<LeaderView, 'role'> | undefined {
    const elected = this.#elected
    const announced = this.#announcedLeader
    if (this.#configuration === undefined) return announced
    if (elected?.leader !== this.#context.id) return elected
    // An OmniPaxos leader never steps down by itself.
    const hasQuorum = this.#configuration.reachesQuorum((peer) => this.#deps.peers.isReachable(peer))
    return hasQuorum && elected.term > (announced?.term ?? 0) ? elected : undefined
  }

  /** Ends a step whose writes are durable. */
  #release(): void {
    const previous = this.#durable
    this.#durable = this.#readPosition()
    assert(this.#durable.term >= previous.term, 'the promise never decreases')
    assert(this.#durable.decidedIndex >= previous.decidedIndex, 'the decided index never decreases')
    this.#context.replica.committed(this.#durable.decidedIndex)
    for (const { to, packet } of this.#held.splice(0)) {
      const chunks = encodePacket(packet)
      if (packet.kind === 'status') this.#keepalives.set(to, chunks)
      // The peer needs this member's position in order to copy from it.
      if (packet.kind === 'behind') this.#announce([to])
      this.#deps.peers.multicast([to], 'engine', chunks)
    }
    if (this.#durable.configurationId !== previous.configurationId) this.#announce()
  }

  #readPosition(): Omit<LogPosition, 'isLeader'> {
    const { storage, decidedIndex, term } = this.#deps.log
    return {
      configurationId: this.#configurationId,
      firstIndex: storage.logStore.firstIndex,
      decidedIndex,
      term,
    }
  }

  get #position(): LogPosition {
    const { role, term } = this.#context.view
    return { isLeader: role === 'leader' && term === this.#durable.term, ...this.#durable }
  }

  /** A removed member keeps announcing, because no other member may know that its stop sign was decided. */
  #announce(to: Iterable<number> = this.#context.membership.members.keys()): void {
    const message = encodeControl({ kind: 'position', position: this.#position })
    for (const peer of to) if (peer !== this.#context.id) this.#deps.peers.send(peer, 'control', message)
  }

  #onControl(from: number, message: Control | undefined): void {
    const { leader, term } = this.#context.view
    if (message === undefined) return
    if ('position' in message) this.#copier.positions.set(from, message.position)
    if (message.kind === 'fetch') this.#copier.serve(from, message.from, message.maxBytes, this.#position)
    if (message.kind === 'piece' && !this.#configuration)
      this.#copier.receivePiece(message.piece, message.position)
    if (message.kind === 'wait') this.#copier.receiveWait(from)
    // The request of a leader that has just been elected can overtake its synchronization.
    if (message.kind === 'campaign' && this.#configuration)
      this.#mustCampaign ||= from === (leader ?? from) && message.term === term
  }

  /**
   * Repeats the last status packet to each peer while a slow flush holds up the next step. If a session
   * expired during the flush, resynchronizing would need another slow flush, and no election would ever
   * finish. Repeating an earlier packet is safe, because it reveals nothing about the writes in progress.
   */
  #keepSessionsAlive(): void {
    const maxTicks = maxKeepaliveTimeouts * this.#context.electionTicks
    if (this.#configuration === undefined || this.#dueTicks === 0 || this.#dueTicks > maxTicks) return
    for (const [to, chunks] of this.#keepalives) this.#deps.peers.multicast([to], 'engine', chunks)
  }

  /**
   * Starts a new configuration before the engine's 32-bit indexes overflow. The leader proposes to promote
   * itself, which leaves the voters unchanged but is appended as a stop sign. If the proposal fails, a later
   * tick retries it.
   */
  async #renewIfDue(): Promise<void> {
    const { id, view, membership, replica } = this.#context
    const entries = this.#durable.decidedIndex - this.#deps.log.startIndex
    if (view.role !== 'leader' || entries < maxConfigurationEntries || this.#isRenewing) return
    this.#isRenewing = true
    const change = memberChangeCodec.encode({ kind: 'promote', id, baseIndex: membership.index })
    await Promise.allSettled([replica.proposeMembership(change)])
    this.#isRenewing = false
  }
}
