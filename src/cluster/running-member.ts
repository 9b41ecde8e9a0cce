/**
 * The Ready loop of a cluster member, which connects the engine, store, transport and replica.
 *
 * Messages that acknowledge a write are sent once it is durable. All others are sent immediately, so that the
 * followers write in parallel with the leader. Input that arrives in one event loop iteration is processed
 * together and shares one flush (group commit).
 */

import {
  CorruptionError,
  FormatVersionError,
  InvalidArgumentError,
  type MemberStats,
  notify,
} from '../base/index.ts'
import { encodeFields, FieldReader } from '../codec/index.ts'
import type { ConsensusEngine, EngineMessage, Ready, Role } from '../engines/index.ts'
import type { RaftStorage } from '../raft/index.ts'
import {
  NotCommittedError,
  type OutgoingSnapshot,
  type ProposeOptions,
  type Replica,
  type ReplicaRuntime,
  type ReplicaTuning,
  resolveReplicaTuning,
} from '../replica/index.ts'
import type { IncomingSnapshot, Transport } from '../transport/index.ts'
import { MemberClosedError } from './errors.ts'
import { verifyPeerIdentity } from './identity.ts'
import { LogWriter } from './log-writer.ts'
import {
  type ClusterMembership,
  changeMembership,
  type MemberChange,
  memberChangeCodec,
  membershipCodec,
} from './membership.ts'
import { Reads } from './reads.ts'

/** Election timeout in ticks, randomized to between one and two times this value. */
export const electionTicks = 10

/** The first byte of each message between members. */
const messageKinds = { raft: 0, proposal: 1 } as const

export interface MemberDeps extends ReplicaTuning {
  readonly id: number
  readonly cluster: string
  readonly storage: RaftStorage
  readonly transport: Transport
  readonly runtime: ReplicaRuntime
  /** Called when the member stops after a fatal error. */
  readonly onFailed: (error: unknown) => void
}

export interface MemberStatus {
  readonly id: number
  readonly role: Role
  /** Id of the leader, or `undefined` if no leader is known. */
  readonly leader: number | undefined
  readonly term: number
  /** Index of the last entry applied on this member. */
  readonly applied: number
  /** Addresses by member id. */
  readonly members: ReadonlyMap<number, string>
  /** Highest replicated log index (match index) by member id. Empty unless this member is the leader. */
  readonly progress: ReadonlyMap<number, number>
}

export class RunningMember<C, R> {
  readonly #deps: MemberDeps
  readonly #engine: ConsensusEngine
  readonly #replica: Replica<C, R>
  readonly #reads: Reads
  readonly #writer: LogWriter
  /** Commit indexes from the engine that have not been acknowledged as applied, oldest first. */
  readonly #unapplied: number[] = []
  #membership: ClusterMembership
  /** Index of the last snapshot from which the engine took its membership. */
  #engineSnapshotIndex = 0
  #outgoingSnapshot: OutgoingSnapshot | undefined
  #leaderChanges = 0
  #raftState: Pick<Ready, 'leader' | 'term' | 'role'> = { leader: undefined, term: 0, role: 'follower' }
  #isScheduled = false
  #isSnapshotScheduled = false
  #stopped: { readonly cause: unknown } | undefined
  #closing: Promise<void> | undefined

  constructor(
    deps: MemberDeps,
    engine: ConsensusEngine,
    replica: Replica<C, R>,
    membership: ClusterMembership,
  ) {
    const { storage, runtime } = deps
    const onFailed = (error: unknown): void => this.#fail(error)
    const now = (): number => runtime.now()
    this.#deps = deps
    this.#engine = engine
    this.#replica = replica
    this.#membership = membership
    this.#writer = new LogWriter({ storage, now, onFailed })
    this.#reads = new Reads({
      requestReadIndex: (context) => engine.readIndex(context),
      whenApplied: (index, run) => replica.read(index, run),
      firstContext: runtime.random(),
      timeoutMs: resolveReplicaTuning(deps).timeoutMs,
      now,
    })
    replica.listen({
      onProposals: () => this.#schedule(),
      onMembership: ({ bytes }) => this.#setMembership(membershipCodec.decode(bytes)),
      onApplied: () => this.#schedule(),
      onFailed,
    })
  }

  get status(): MemberStatus {
    this.#assertOpen()
    const engine = this.#engine
    return {
      id: this.#deps.id,
      ...this.#raftState,
      applied: this.#replica.applied.index,
      members: this.#membership.members,
      get progress() {
        return engine.progress()
      },
    }
  }

  propose(command: C, options?: ProposeOptions): Promise<R> {
    if (this.#stopped) return Promise.reject(new MemberClosedError(this.#deps.id, this.#stopped.cause))
    // With no other proposal pending there is little to batch, so do not wait for setImmediate.
    if (this.#replica.pendingBytes === 0) process.nextTick(() => this.#processIfScheduled())
    return this.#replica.propose(command, options)
  }

  async takeSnapshot(): Promise<void> {
    this.#assertOpen()
    await this.#replica.takeSnapshot()
  }

  async read<T>(read: () => T): Promise<T> {
    this.#assertOpen()
    this.#schedule()
    return await this.#reads.add(read)
  }

  async change(change: MemberChange): Promise<void> {
    this.#assertOpen()
    const { id, address } = change
    // Validate inside a linearizable read, because this member's view of the membership may be stale.
    if ((await this.read(() => changeMembership(this.#membership, change, 0))) === undefined) {
      const detail =
        address === undefined
          ? 'it is not a member, or is the last member'
          : 'the id belongs to a removed member. Use a new id'
      throw new InvalidArgumentError(
        'id',
        `Cannot ${address === undefined ? 'remove' : 'add'} member ${id}: ${detail}`,
      )
    }
    if (!(await this.#replica.proposeMembership(memberChangeCodec.encode(change))))
      throw new NotCommittedError(`the change to member ${id} conflicts with a concurrent membership change`)
  }

  get #name(): string {
    return this.#deps.storage.name
  }

  /** Statistics for the observer. */
  get stats(): MemberStats {
    const { id, role, leader, term, progress } = this.status
    const last = progress.get(id) ?? 0
    const others = [...progress].filter(([member]) => member !== id)
    const followerLags = new Map(others.map(([member, matchIndex]) => [member, last - matchIndex]))
    return { role, leader, term, leaderChanges: this.#leaderChanges, followerLags }
  }

  /** Advances the logical clock by one tick. */
  tick(): void {
    this.#input(() => {
      this.#engine.tick()
      this.#replica.tick()
      this.#reads.tick()
    })
  }

  /** Starts an election immediately. */
  campaign(): void {
    this.#input(() => this.#engine.campaign())
  }

  message(from: number, message: Uint8Array): void {
    this.#input(() => {
      if (message[0] === messageKinds.raft) this.#engine.step(from, message.subarray(1))
      if (message[0] === messageKinds.proposal) this.#admitForwarded(message.subarray(1))
    })
  }

  verifyPeerStorageId(id: number, storageId: number): boolean {
    this.#assertOpen()
    const { storage, cluster } = this.#deps
    return verifyPeerIdentity(storage.logStore, { cluster, id, storageId })
  }

  async snapshot(from: number, bytes: Uint8Array): Promise<IncomingSnapshot> {
    this.#assertOpen()
    const fields = new FieldReader(bytes)
    const [offer, message] = [fields.bytes(), fields.bytes()]
    const incoming = this.#replica.receiveSnapshot(offer)
    const finish = async (): Promise<void> => {
      await incoming.finish()
      this.#input(() => {
        this.#engine.step(from, message)
        // Learn at once whether the engine took the snapshot's membership, before another change is applied.
        this.#process()
      })
    }
    return { ...incoming, finish }
  }

  /** Returns the snapshot to send to a lagging member. If none is suitable, starts writing one. */
  snapshotToSend(): OutgoingSnapshot | undefined {
    // The engine repeats its request until the snapshot exists.
    if (this.#isSnapshotScheduled) return undefined
    this.#outgoingSnapshot = this.#replica.sendSnapshot()
    if (this.#outgoingSnapshot !== undefined) return this.#outgoingSnapshot
    this.#isSnapshotScheduled = true
    // The replica reports a failure to the observer.
    void Promise.allSettled([this.#replica.takeSnapshot()]).then(() => {
      this.#isSnapshotScheduled = false
    })
    return undefined
  }

  /** Stops the member and closes its transport and store. Idempotent. */
  close(): Promise<void> {
    this.#stop(undefined)
    this.#closing ??= this.#close()
    return this.#closing
  }

  /** Stops without flushing, as if killed by SIGKILL. For tests. */
  simulateCrash(): void {
    this.#stop(undefined)
    this.#replica.simulateCrash()
    this.#deps.storage.simulateCrash()
  }

  async #close(): Promise<void> {
    const { transport, storage } = this.#deps
    const outcomes = await Promise.allSettled([this.#replica.close(), transport.close(), this.#writer.idle])
    storage.close()
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
  }

  #fail(error: unknown): void {
    if (this.#stopped !== undefined) return
    this.#stop(error)
    this.close().catch(() => undefined)
    this.#deps.onFailed(error)
  }

  #stop(cause: unknown): void {
    if (this.#stopped !== undefined) return
    this.#stopped = { cause }
    const hasFailed = cause !== undefined
    notify(() => this.#deps.observer?.onMemberClose?.({ log: this.#name, hasFailed }))
    const error = new MemberClosedError(this.#deps.id, cause)
    this.#reads.rejectAll(error)
  }

  #assertOpen(): void {
    if (this.#stopped !== undefined) throw new MemberClosedError(this.#deps.id, this.#stopped.cause)
  }

  #guard(work: () => void): void {
    if (this.#stopped !== undefined) return
    try {
      work()
    } catch (error) {
      this.#fail(error)
    }
  }

  #input(action: () => void): void {
    this.#guard(() => {
      action()
      this.#schedule()
    })
  }

  /** Schedules one pass of the Ready loop for all input received in this event loop iteration. */
  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => this.#processIfScheduled())
  }

  #processIfScheduled(): void {
    if (!this.#isScheduled) return
    this.#isScheduled = false
    this.#guard(() => this.#process())
  }

  #process(): void {
    const { applied } = this.#replica
    for (; (this.#unapplied[0] ?? Number.POSITIVE_INFINITY) <= applied.index; this.#unapplied.shift())
      this.#engine.applied()
    const { leader } = this.#raftState
    if (leader !== undefined) this.#replica.sendProposals((entry) => this.#sendProposal(leader, entry))
    // A sole voter answers reads from its commit index at once, but after a restart that index is stale until
    // an entry of the new term commits (Ongaro 2014, section 6.4).
    if (this.#membership.members.size > 1 || applied.term === this.#raftState.term)
      this.#reads.requestReadIndex()
    const ready = this.#engine.ready()
    if (ready !== undefined) this.#handleReady(ready)
  }

  #handleReady(ready: Ready): void {
    const { save, messages, needsSaveAck, committed, reads, hasDeferredMessages } = ready
    for (const message of messages) this.#send(message)
    if (hasDeferredMessages) this.#schedule()
    if (needsSaveAck) this.#writer.save(save, () => this.#saved(ready))
    if (save.snapshot !== undefined) this.#engineSnapshotIndex = save.snapshot.index
    if (committed > 0) {
      this.#unapplied.push(committed)
      this.#replica.committed(committed)
    }
    const hasLeaderChanged = ready.leader !== this.#raftState.leader || ready.term !== this.#raftState.term
    this.#raftState = { leader: ready.leader, term: ready.term, role: ready.role }
    if (hasLeaderChanged) this.#replica.leaderChanged(ready.role === 'leader')
    if (hasLeaderChanged && ready.leader !== undefined) this.#leaderChanges += 1
    for (const read of reads) this.#reads.confirm(read)
    // Reads that arrived during the last request need a new one.
    if (reads.length > 0) this.#schedule()
  }

  #sendProposal(leader: number, entry: Uint8Array): boolean {
    if (leader === this.#deps.id) return this.#admit(entry)
    this.#sendMessage(leader, 'proposal', entry)
    return true
  }

  #admit(entry: Uint8Array): boolean {
    return this.#replica.admit(entry, (data, change) =>
      this.#engine.propose(data, change ? 'config' : 'command'),
    )
  }

  #admitForwarded(entry: Uint8Array): void {
    try {
      this.#admit(entry)
    } catch (error) {
      // Drop an unreadable entry, because committing it would stop every member. Its proposer times out.
      if (!(error instanceof CorruptionError || error instanceof FormatVersionError)) throw error
    }
  }

  #setMembership(next: ClusterMembership): void {
    const previous = this.#membership.members
    this.#membership = next
    this.#deps.transport.setMembers(next.members, next.index)
    if (next.index <= this.#engineSnapshotIndex) return
    for (const id of next.members.keys()) if (!previous.has(id)) this.#engine.changeMember(id, 'addVoter')
    for (const id of previous.keys()) if (!next.members.has(id)) this.#engine.changeMember(id, 'remove')
  }

  #saved({ save: { snapshot }, messagesWhenSaved }: Ready): void | Promise<void> {
    const acknowledge = (): void =>
      this.#input(() => {
        for (const message of messagesWhenSaved) this.#send(message)
        this.#engine.saved()
      })
    if (snapshot === undefined) return acknowledge()
    return this.#replica.install(snapshot).then(acknowledge)
  }

  #send({ to, snapshot, data }: EngineMessage): void {
    if (snapshot === 0) this.#sendMessage(to, 'raft', data)
    else void this.#sendSnapshot(to, snapshot, data)
  }

  #sendMessage(to: number, kind: keyof typeof messageKinds, data: Uint8Array): void {
    this.#deps.transport.send(to, Buffer.concat([Uint8Array.of(messageKinds[kind]), data]))
  }

  async #sendSnapshot(to: number, index: number, message: Uint8Array): Promise<void> {
    const snapshot = this.#outgoingSnapshot
    let isReceived = false
    try {
      if (snapshot?.info.index === index) {
        const { offer, info, read } = snapshot
        await this.#deps.transport.sendSnapshot(to, encodeFields([offer, message]), info.bytes, read)
        isReceived = true
      }
    } catch {
      // The engine retries. The transport and the snapshot store report their own failures.
    }
    this.#input(() => this.#engine.snapshotSent(to, isReceived))
  }
}
