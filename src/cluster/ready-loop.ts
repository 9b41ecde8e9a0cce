/**
 * Connects the engine with the store, the peers and the replica.
 *
 * Messages that acknowledge a write are sent once it is durable. All others are sent immediately, so that the
 * followers write in parallel with the leader.
 */
import { CorruptionError, FormatVersionError } from '../base/index.ts'
import { FieldReader } from '../codec/index.ts'
import type { EngineMessage, Ready } from '../engines/index.ts'
import type { IncomingSnapshot } from '../transport/index.ts'
import type { CatchUp } from './catch-up.ts'
import type { LogWriter } from './log-writer.ts'
import type { MemberContext } from './member-context.ts'
import { type ClusterMembership, hasSoleVoter, isVoter } from './membership.ts'
import type { Peers } from './peers.ts'
import type { Reads } from './reads.ts'
import { StallTimer } from './stall-timer.ts'

/** Election timeouts after which a state machine counts as stalled. A log write is given only one. */
const applyStallTimeouts = 5
/** The leader bounds the bytes in flight, but every heartbeat queues another response behind a hung write. */
const maxPendingSaves = 4096

export interface ReadyLoopDeps {
  readonly peers: Peers
  readonly catchUp: CatchUp
  readonly reads: Reads
  readonly writer: LogWriter
  /** Requests another call of {@link ReadyLoop.process}. */
  readonly schedule: () => void
}

export class ReadyLoop {
  readonly #context: MemberContext
  readonly #deps: ReadyLoopDeps
  readonly #diskTimer = new StallTimer()
  readonly #applyTimer = new StallTimer()
  /** Commit indexes from the engine that have not been acknowledged as applied, oldest first. */
  readonly #unapplied: number[] = []
  #engineApplied: number
  /** Index of the last snapshot from which the engine took its membership. */
  #engineSnapshotIndex = 0
  #durableTerm: number

  constructor(context: MemberContext, deps: ReadyLoopDeps) {
    this.#context = context
    this.#deps = deps
    this.#engineApplied = context.replica.applied.index
    this.#durableTerm = context.raft.term
  }

  /** The index through which the engine has finished reading the log, except to replicate it. */
  get releasedIndex(): number {
    return Math.max(this.#engineApplied, this.#engineSnapshotIndex)
  }

  tick(): void {
    const context = this.#context
    const { engine, replica, raft, electionTicks } = context
    const { writer, peers } = this.#deps
    const isDiskStalled = this.#diskTimer.tick(writer.isWriting, writer.completedWrites) >= electionTicks
    const applyTicks = this.#applyTimer.tick(
      this.#unapplied.length > 0 || writer.pendingSaves > 0,
      replica.applied.index,
    )
    const isStalled = isDiskStalled || applyTicks >= applyStallTimeouts * electionTicks
    if (isStalled !== context.isStalled) {
      context.isStalled = isStalled
      context.emit({ kind: 'stall', isStalled })
      peers.broadcastReport()
    }
    // Pause the election timer while the term is being written, so that slow disks can finish an election.
    if (raft.role === 'leader' || (!isDiskStalled && this.#durableTerm >= raft.term)) engine.tick()
  }

  step(from: number, message: Uint8Array): void {
    if (this.#deps.writer.pendingSaves < maxPendingSaves && !this.#isCommitIndexStale)
      this.#context.engine.step(from, message)
  }

  admitForwarded(entry: Uint8Array): void {
    try {
      this.#admit(entry)
    } catch (error) {
      // Drop an unreadable entry, because committing it would stop every member. Its proposer times out.
      if (!(error instanceof CorruptionError || error instanceof FormatVersionError)) throw error
    }
  }

  /**
   * Learns from a peer that a membership change is committed. Otherwise, a member that missed the commit
   * could wait forever for the vote of a removed member, or never find out that it may campaign.
   */
  learnCommit(from: number): void {
    const { raft, membership, engine } = this.#context
    const report = this.#deps.peers.lastReport(from)
    // A learner never campaigns, so it does not notice that its leader is gone.
    const hasLeader = raft.role === 'leader' || this.#deps.peers.isReachable(raft.leader ?? 0)
    if (report && !hasLeader && report.membershipIndex > membership.index)
      engine.learnCommit({ index: report.applied, term: report.appliedTerm })
  }

  receiveSnapshot(from: number, body: Uint8Array): IncomingSnapshot {
    const { replica, engine, input } = this.#context
    const fields = new FieldReader(body)
    const [offer, message] = [fields.bytes(), fields.bytes()]
    const incoming = replica.receiveSnapshot(offer)
    const finish = async (): Promise<void> => {
      await incoming.finish()
      input(() => {
        engine.step(from, message)
        // Check now whether the engine adopted the snapshot's membership, before another change is applied.
        this.process()
      })
    }
    return { ...incoming, finish }
  }

  setMembership(next: ClusterMembership): void {
    const { membership: previous, engine, transport, emit } = this.#context
    const { index, members, learners } = next
    if (index === previous.index) return
    this.#context.membership = next
    transport.setMembers(members, index)
    emit({ kind: 'membership', index, members: Object.fromEntries(members), learners: [...learners] })
    this.#deps.peers.broadcastReport()
    if (index <= this.#engineSnapshotIndex) return
    for (const id of learners) if (!previous.members.has(id)) engine.changeMember(id, 'addLearner')
    for (const id of previous.learners) if (isVoter(next, id)) engine.changeMember(id, 'addVoter')
    for (const id of previous.members.keys()) if (!members.has(id)) engine.changeMember(id, 'remove')
  }

  process(): void {
    const { engine, replica } = this.#context
    const { leader } = this.#context.raft
    while ((this.#unapplied[0] ?? Number.POSITIVE_INFINITY) <= replica.applied.index) {
      this.#engineApplied = this.#unapplied.shift() as number
      engine.applied()
    }
    if (leader !== undefined) {
      replica.sendProposals((entry) => this.#sendProposal(leader, entry))
      if (!this.#isCommitIndexStale) this.#deps.reads.requestReadIndex()
    }
    const ready = engine.ready()
    if (ready !== undefined) this.#handle(ready)
  }

  /**
   * A sole voter answers ReadIndex requests immediately from its commit index. After a restart, that index is
   * stale until an entry of the new term commits (Ongaro 2014, section 6.4).
   */
  get #isCommitIndexStale(): boolean {
    const { id, raft, replica, membership } = this.#context
    return (
      replica.applied.term !== raft.term &&
      raft.role !== 'follower' &&
      hasSoleVoter(membership) &&
      isVoter(membership, id)
    )
  }

  #handle(ready: Ready): void {
    const { save, messages, needsSaveAck, committed, reads, hasDeferredMessages } = ready
    const { writer, schedule } = this.#deps
    if (needsSaveAck) writer.save(save, () => this.#saved(ready))
    // The others' votes can elect a member before its term is durable. After a crash it could win that term
    // again, so it must not distribute entries yet.
    if (ready.role === 'leader' && this.#durableTerm < ready.term)
      writer.save({ entries: [] }, () => this.#context.input(() => this.#send(messages)))
    else this.#send(messages)
    if (save.snapshot !== undefined) this.#engineSnapshotIndex = save.snapshot.index
    if (committed > 0) {
      this.#unapplied.push(committed)
      this.#context.replica.committed(committed)
    }
    this.#setRaftState(ready)
    for (const read of reads) this.#deps.reads.confirm(read)
    // Reads that arrived during the last request need a new one.
    if (hasDeferredMessages || reads.length > 0) schedule()
  }

  #setRaftState({ leader, term, role }: Ready): void {
    const { raft: previous, replica, emit } = this.#context
    this.#context.raft = { leader, term, role }
    if (leader === previous.leader && term === previous.term) return
    replica.leaderChanged(role === 'leader')
    this.#deps.reads.resend()
    if (leader !== undefined || previous.leader !== undefined) emit({ kind: 'leader', leader, term })
  }

  #sendProposal(leader: number, entry: Uint8Array): boolean {
    if (leader === this.#context.id) return this.#admit(entry)
    this.#deps.peers.send(leader, 'proposal', entry)
    return true
  }

  #admit(entry: Uint8Array): boolean {
    const { replica, engine } = this.#context
    return replica.admit(entry, (data, change) => engine.propose(data, change ? 'config' : 'command'))
  }

  #saved({ save: { snapshot }, messagesWhenSaved, term }: Ready): void | Promise<void> {
    const { engine, replica, input, emit } = this.#context
    const acknowledge = (): void =>
      input(() => {
        if (snapshot) emit({ kind: 'snapshot-installed', index: snapshot.index })
        this.#send(messagesWhenSaved)
        engine.saved()
      })
    this.#durableTerm = term
    return snapshot === undefined ? acknowledge() : replica.install(snapshot).then(acknowledge)
  }

  #send(messages: readonly EngineMessage[]): void {
    for (const message of messages) {
      if (message.snapshot === 0) this.#deps.peers.send(message.to, 'raft', message.data)
      else void this.#deps.catchUp.sendSnapshot(message)
    }
  }
}
