/**
 * Connects the engine with the store, the peers and the replica.
 *
 * Messages that acknowledge a write are sent once it is durable. All others are sent immediately, so that the
 * followers write in parallel with the leader.
 */

import assert from 'node:assert/strict'
import { privateSlab } from 'holdfast/internal'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { LogId } from 'holdfast/raft'
import type { Backlog, Driver } from '../context/driver.ts'
import type { MemberContext } from '../context/member-context.ts'
import { type ClusterMembership, hasSoleVoter, isVoter } from '../context/membership.ts'
import type { ReceivedMessage } from '../context/message.ts'
import type { ConsensusEngine, EngineMessage, Ready } from '../engines/index.ts'
import type { OutgoingSnapshot } from '../replica/index.ts'
import type { MemberParts } from '../replication/driver-setup.ts'
import { Forwarding } from '../replication/forwarding.ts'
import type { LogWriter } from './log-writer.ts'

/**
 * Limit on queued saves, at which incoming engine messages are dropped. The leader bounds the bytes in
 * flight, but while a write hangs, every heartbeat would still queue another response behind it.
 */
const maxPendingSaves = 4096

export interface ReadyLoopDeps extends MemberParts {
  readonly engine: ConsensusEngine
  readonly writer: LogWriter
}

export class ReadyLoop implements Driver {
  readonly #context: MemberContext
  readonly #deps: ReadyLoopDeps
  readonly #engine: ConsensusEngine
  readonly #forwarding: Forwarding
  /** Commit indexes from the engine that have not been acknowledged as applied, oldest first. */
  readonly #unapplied: number[] = []
  #engineApplied: number
  /** Index of the last snapshot from which the engine took its membership. */
  #engineSnapshotIndex = 0
  #durableTerm: number
  /** The snapshot that the engine was last given to send. */
  #outgoing: OutgoingSnapshot | undefined

  constructor(context: MemberContext, deps: ReadyLoopDeps) {
    this.#context = context
    this.#deps = deps
    this.#engine = deps.engine
    this.#forwarding = new Forwarding(context, deps.peers, (entry, change) =>
      deps.engine.propose(entry, change ? 'config' : 'command'),
    )
    this.#engineApplied = context.replica.applied.index
    this.#durableTerm = context.view.term
  }

  get isCurrent(): boolean {
    return this.#context.replica.applied.term === this.#context.view.term
  }

  get backlog(): Backlog {
    const { isWriting, completedWrites, pendingSaves } = this.#deps.writer
    return { isWriting, completedWrites, isApplying: this.#unapplied.length > 0 || pendingSaves > 0 }
  }

  /** The index through which the engine has finished reading the log, except to replicate it. */
  get releasedIndex(): number {
    return Math.max(this.#engineApplied, this.#engineSnapshotIndex)
  }

  progress(): ReadonlyMap<number, number> {
    return this.#engine.progress()
  }

  acknowledged(): ReadonlyMap<number, LogId> {
    const { role, term } = this.#context.view
    const matched = role === 'leader' ? [...this.progress()].filter(([, index]) => index > 0) : []
    return new Map(matched.map(([id, index]) => [id, { index, term }]))
  }

  tick(isDiskStalled: boolean): void {
    const { role, term } = this.#context.view
    // Pause the election timer while the term is being written, so that slow disks can finish an election.
    if (role === 'leader' || (!isDiskStalled && this.#durableTerm >= term)) this.#engine.tick()
  }

  startAlone(): void {
    this.#engine.campaign()
  }

  receive(from: number, { kind, body }: ReceivedMessage): void {
    if (kind === 'proposal') this.#forwarding.receive(body)
    if (kind === 'report') this.#learnCommit(from)
    if (kind === 'engine' && this.#deps.writer.pendingSaves < maxPendingSaves && !this.#isCommitIndexStale)
      this.#engine.step(from, body)
  }

  receiveSnapshot(from: number, incoming: IncomingSnapshot & LogId, message: Uint8Array): IncomingSnapshot {
    const finish = async (): Promise<void> => {
      await incoming.finish()
      this.#context.input(() => {
        this.#engine.step(from, message, incoming)
        // Check now whether the engine adopted the snapshot's membership, before another change is applied.
        this.process()
      })
    }
    return { ...incoming, finish }
  }

  /** The engine of a follower accepts only a snapshot that lists it, so it must have the current membership. */
  snapshotToSend(): OutgoingSnapshot | undefined {
    const snapshot = this.#deps.catchUp.snapshotToSend()
    this.#outgoing = snapshot ?? this.#outgoing
    return snapshot
  }

  disconnected(id: number): void {
    this.#engine.unreachable(id)
  }

  requestRead(request: number): void {
    this.#engine.readIndex(request)
  }

  membershipChanged(previous: ClusterMembership): void {
    const next = this.#context.membership
    const engine = this.#engine
    if (next.index <= this.#engineSnapshotIndex) return
    for (const id of next.learners) if (!previous.members.has(id)) engine.changeMember(id, 'addLearner')
    for (const id of previous.learners) if (isVoter(next, id)) engine.changeMember(id, 'addVoter')
    for (const id of previous.members.keys()) if (!next.members.has(id)) engine.changeMember(id, 'remove')
  }

  transferLeader(to: number): void {
    this.#engine.transferLeader(to)
  }

  idle(): Promise<void> {
    return this.#deps.writer.idle
  }

  process(): void {
    const { replica, view } = this.#context
    while ((this.#unapplied[0] ?? Number.POSITIVE_INFINITY) <= replica.applied.index) {
      this.#engineApplied = this.#unapplied.shift() as number
      this.#engine.applied(this.#engineApplied)
    }
    this.#forwarding.submit()
    if (view.leader !== undefined && !this.#isCommitIndexStale) this.#deps.reads.requestReadIndex()
    const ready = this.#engine.ready()
    if (ready !== undefined) this.#handle(ready)
  }

  /**
   * Learns from a peer that a membership change is committed. Otherwise, a member that missed the commit
   * could wait forever for the vote of a removed member, or never find out that it may campaign.
   */
  #learnCommit(from: number): void {
    const { view, membership } = this.#context
    const report = this.#deps.peers.lastReport(from)
    // A learner never campaigns, so it does not notice that its leader is gone.
    const hasLeader = view.role === 'leader' || this.#deps.peers.isReachable(view.leader ?? 0)
    if (report && !hasLeader && report.membershipIndex > membership.index)
      this.#engine.learnCommit({ index: report.applied, term: report.appliedTerm })
  }

  /**
   * A sole voter answers ReadIndex requests immediately from its commit index. After a restart, that index is
   * stale until an entry of the new term commits (Ongaro 2014, section 6.4).
   */
  get #isCommitIndexStale(): boolean {
    const { id, view, membership } = this.#context
    return !this.isCurrent && view.role !== 'follower' && hasSoleVoter(membership) && isVoter(membership, id)
  }

  #handle(ready: Ready): void {
    const { save, messages, needsSaveAck, committed, reads, hasDeferredMessages } = ready
    const { writer, schedule } = this.#deps
    assert(ready.term >= this.#context.view.term, 'the term never decreases')
    assert(needsSaveAck || ready.messagesWhenSaved.length === 0, 'an acknowledgement must wait for a save')
    if (needsSaveAck) writer.save(save, () => this.#saved(ready))
    // The others' votes can elect a member before its term is durable. After a crash it could win that term
    // again, so it must not distribute entries yet.
    if (ready.role === 'leader' && this.#durableTerm < ready.term)
      writer.save({ entries: [] }, () => this.#context.input(() => this.#send(messages)))
    else this.#send(messages)
    if (save.snapshot !== undefined) this.#engineSnapshotIndex = save.snapshot.index
    if (committed > 0) {
      assert(committed >= (this.#unapplied.at(-1) ?? this.#engineApplied), 'the commit index never decreases')
      this.#unapplied.push(committed)
      this.#context.replica.committed(committed)
    }
    this.#context.setView(ready)
    for (const read of reads) this.#deps.reads.confirm(read)
    // Reads that arrived during the last request need a new one.
    if (hasDeferredMessages || reads.length > 0) schedule()
  }

  #saved({ save: { snapshot }, messagesWhenSaved, term }: Ready): void | Promise<void> {
    const { replica, input, emit } = this.#context
    const acknowledge = (): void =>
      input(() => {
        if (snapshot) emit({ kind: 'snapshot-installed', index: snapshot.index })
        this.#send(messagesWhenSaved)
        this.#engine.saved()
      })
    assert(term >= this.#durableTerm, 'saves complete in order')
    this.#durableTerm = term
    return snapshot === undefined ? acknowledge() : replica.install(snapshot).then(acknowledge)
  }

  #send(messages: readonly EngineMessage[]): void {
    for (const { to, snapshot, chunks } of messages) {
      if (snapshot === 0) this.#deps.peers.multicast(to, 'engine', chunks)
      else for (const peer of to) void this.#sendSnapshot(peer, snapshot, privateSlab.concat(chunks))
    }
  }

  async #sendSnapshot(to: number, index: number, data: Uint8Array): Promise<void> {
    const snapshot = this.#outgoing
    const isReceived =
      snapshot?.info.index === index && (await this.#deps.catchUp.sendSnapshot(to, snapshot, data))
    this.#context.input(() => this.#engine.snapshotSent(to, isReceived))
  }
}
