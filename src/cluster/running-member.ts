/**
 * The Ready loop of a cluster member, which connects the engine, store, transport and state machine.
 *
 * Messages that acknowledge a write are sent once it is durable. All others are sent immediately, so that the
 * followers write in parallel with the leader. Input that arrives in one event loop iteration is processed
 * together and shares one flush (group commit).
 */

import {
  InvalidArgumentError,
  type MemberStats,
  notify,
  type ProposalOutcome,
  type StoreObserver,
} from '../base/index.ts'
import { createCborCodec } from '../codec/index.ts'
import {
  type ConsensusEngine,
  type EngineMessage,
  maxProposalBytes,
  type Ready,
  type Role,
} from '../engines/index.ts'
import type { RaftEntry, RaftStorage } from '../raft/index.ts'
import type { IncomingSnapshot, Transport } from '../transport/index.ts'
import { Applier, type ApplierState } from './applier.ts'
import { MemberClosedError, NotCommittedError, OutcomeUnknownError } from './errors.ts'
import { verifyPeerIdentity } from './identity.ts'
import { LogWriter } from './log-writer.ts'
import type { Machine } from './machine.ts'
import { changeMembership, type MemberChange } from './membership.ts'
import type { Session } from './proposal.ts'
import { Proposals } from './proposals.ts'
import { Reads } from './reads.ts'
import { decodeOffer, encodeOffer, readBlocks, SnapshotInbox } from './snapshots.ts'

/** Election timeout in ticks, randomized to between one and two times this value. */
export const electionTicks = 10

export interface MemberDeps<C, R> {
  readonly id: number
  readonly cluster: string
  readonly storage: RaftStorage
  readonly machine: Machine<C, R>
  readonly transport: Transport
  readonly observer?: StoreObserver | undefined
  readonly timeoutTicks: number
  /** Log bytes to apply between snapshots. The size of the last snapshot is used instead if it is larger. */
  readonly snapshotAfterBytes: number
  /** Returns a random integer in [0, 2^48). */
  readonly random: () => number
  /** Returns the time in milliseconds. Used to measure write latency. */
  readonly now: () => number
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
  readonly #deps: MemberDeps<C, R>
  readonly #engine: ConsensusEngine
  readonly #commands = createCborCodec<C>()
  readonly #changes = createCborCodec<MemberChange>()
  readonly #proposals: Proposals
  readonly #propose = (data: readonly Uint8Array[]): boolean => this.#engine.propose(data)
  readonly #reads: Reads
  /** Term of the last entry applied since the member started. */
  #appliedTerm: number | undefined
  readonly #inbox: SnapshotInbox
  readonly #writer: LogWriter
  readonly #applier: Applier<C, R>
  #leaderChanges = 0
  #raftState: Pick<Ready, 'leader' | 'term' | 'role'> = { leader: undefined, term: 0, role: 'follower' }
  /** Promise chain that serializes applying entries, taking snapshots and installing them. */
  #applying: Promise<void> = Promise.resolve()
  #isScheduled = false
  #isSnapshotScheduled = false
  #stopped: { readonly cause: unknown } | undefined
  #closing: Promise<void> | undefined

  constructor(deps: MemberDeps<C, R>, engine: ConsensusEngine, initialState: ApplierState) {
    const { storage, transport, timeoutTicks } = deps
    const onFailed = (error: unknown): void => this.#fail(error)
    this.#deps = deps
    this.#engine = engine
    this.#inbox = new SnapshotInbox(storage)
    this.#writer = new LogWriter({ storage, now: deps.now, onFailed })
    const retryTicks = electionTicks
    const startSession = (): Session => ({ startIndex: this.#applier.applied, nonce: deps.random() })
    this.#proposals = new Proposals({ startSession, timeoutTicks, retryTicks })
    this.#reads = new Reads({
      requestReadIndex: (context) => engine.readIndex(context),
      firstContext: deps.random(),
      timeoutTicks,
      retryTicks: retryTicks / 2,
    })
    this.#applier = new Applier(
      {
        ...deps,
        engine,
        proposals: this.#proposals,
        onMembership: ({ members, index }) => transport.setMembers(members, index),
        onFailed,
      },
      initialState,
    )
  }

  get status(): MemberStatus {
    this.#assertOpen()
    const engine = this.#engine
    return {
      id: this.#deps.id,
      ...this.#raftState,
      applied: this.#applier.applied,
      members: this.#applier.membership.members,
      get progress() {
        return engine.progress()
      },
    }
  }

  /** Replicates and applies a command. To retry an earlier proposal, pass its `id`. */
  async propose(command: C, id?: string): Promise<R> {
    this.#assertOpen()
    const data = this.#encode(command)
    return (await this.#awaitProposal(this.#proposals.add(data, this.#propose, id))) as R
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
    if ((await this.read(() => changeMembership(this.#applier.membership, change, 0))) === undefined) {
      const detail =
        address === undefined
          ? 'it is not a member, or is the last member'
          : 'the id belongs to a removed member. Use a new id'
      throw new InvalidArgumentError(
        'id',
        `Cannot ${address === undefined ? 'remove' : 'add'} member ${id}: ${detail}`,
      )
    }
    const isApplied = await this.#awaitProposal(
      this.#proposals.add(this.#changes.encode(change), ([proposal = new Uint8Array()]) =>
        this.#engine.proposeMember(id, address !== undefined, proposal),
      ),
    )
    if (isApplied !== true)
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

  /** Waits for a proposal's result and reports its outcome and duration to the observer. */
  async #awaitProposal(result: Promise<unknown>): Promise<unknown> {
    this.#schedule()
    // With no other proposal pending there is nothing to batch, so do not wait for setImmediate.
    if (this.#proposals.count === 1) process.nextTick(() => this.#processIfScheduled())
    const startedAt = performance.now()
    let outcome: ProposalOutcome = 'applied'
    try {
      return await result
    } catch (error) {
      if (error instanceof NotCommittedError) outcome = 'not_committed'
      if (error instanceof OutcomeUnknownError) outcome = 'unknown'
      throw error
    } finally {
      const event = { log: this.#name, outcome, durationMs: performance.now() - startedAt }
      notify(() => this.#deps.observer?.onProposal?.(event))
    }
  }

  /** Advances the logical clock by one tick. */
  tick(): void {
    this.#input(() => {
      this.#engine.tick()
      this.#proposals.tick()
      this.#reads.tick()
    })
  }

  /** Starts an election immediately. */
  campaign(): void {
    this.#input(() => this.#engine.campaign())
  }

  message(from: number, message: Uint8Array): void {
    this.#input(() => void this.#engine.step(from, message))
  }

  verifyPeerStorageId(id: number, storageId: number): boolean {
    this.#assertOpen()
    const { storage, cluster } = this.#deps
    return verifyPeerIdentity(storage.logStore, { cluster, id, storageId })
  }

  async snapshot(from: number, bytes: Uint8Array, length: number): Promise<IncomingSnapshot> {
    this.#assertOpen()
    const offer = decodeOffer(bytes)
    const onDone = (): void => this.message(from, offer.message)
    // Skip the transfer of an obsolete snapshot. The engine still replies to the leader with its progress.
    if (offer.index <= this.#applier.applied)
      return { offset: length, write: async () => undefined, done: async () => onDone() }
    return await this.#inbox.receive(offer, onDone)
  }

  /** Schedules a snapshot. Called when the latest one predates the addition of a member that needs it. */
  scheduleSnapshot(): void {
    // The engine repeats its request until the snapshot exists.
    if (this.#isSnapshotScheduled) return
    this.#isSnapshotScheduled = true
    this.#applying = this.#runAfter(this.#applying, async () => {
      await this.#applier.takeSnapshot()
      this.#isSnapshotScheduled = false
    })
  }

  /** Log index of the last membership change. */
  get membershipIndex(): number {
    return this.#applier.membership.index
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
    this.#deps.storage.simulateCrash()
  }

  async #close(): Promise<void> {
    const { transport, storage } = this.#deps
    await transport.close()
    await Promise.all([this.#writer.idle, this.#applying, this.#applier.idle])
    storage.close()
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
    this.#proposals.rejectAll(error)
    this.#reads.rejectAll(error)
  }

  #assertOpen(): void {
    if (this.#stopped !== undefined) throw new MemberClosedError(this.#deps.id, this.#stopped.cause)
  }

  #encode(command: C): Uint8Array {
    let data: Uint8Array
    try {
      data = this.#commands.encode(command)
    } catch (cause) {
      throw new InvalidArgumentError('command', `Cannot encode the command: ${(cause as Error).message}`, {
        cause,
      })
    }
    if (data.length <= maxProposalBytes) return data
    throw new InvalidArgumentError(
      'command',
      `Command is too large: expected at most ${maxProposalBytes} bytes, got ${data.length}`,
    )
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
    if (this.#raftState.leader !== undefined) this.#proposals.send()
    // A sole voter answers reads from its commit index at once, but after a restart that index is stale until
    // an entry of the new term commits (Ongaro 2014, section 6.4).
    if (this.#applier.membership.members.size > 1 || this.#appliedTerm === this.#raftState.term)
      this.#reads.requestReadIndex()
    const ready = this.#engine.ready()
    if (ready !== undefined) this.#handleReady(ready)
  }

  #handleReady(ready: Ready): void {
    const { save, messages, needsSaveAck, committed, reads, hasDeferredMessages } = ready
    for (const message of messages) this.#send(message)
    if (hasDeferredMessages) this.#schedule()
    if (needsSaveAck) this.#writer.save(save, () => this.#saved(ready))
    if (committed.length > 0) this.#applying = this.#runAfter(this.#applying, () => this.#apply(committed))
    const hasNewLeader =
      ready.leader !== undefined &&
      (ready.leader !== this.#raftState.leader || ready.term !== this.#raftState.term)
    this.#raftState = { leader: ready.leader, term: ready.term, role: ready.role }
    if (hasNewLeader) {
      this.#leaderChanges += 1
      this.#proposals.resendAll()
      this.#schedule()
    }
    for (const read of reads) this.#reads.confirm(read)
    if (!this.#applier.isBusy) this.#reads.applied(this.#applier.applied)
  }

  async #runAfter(previous: Promise<void>, work: () => Promise<void>): Promise<void> {
    await previous
    if (this.#stopped !== undefined) return
    try {
      await work()
    } catch (error) {
      this.#fail(error)
    }
  }

  #saved({ save: { snapshot }, messagesWhenSaved }: Ready): void | Promise<void> {
    const acknowledge = (): void =>
      this.#input(() => {
        for (const message of messagesWhenSaved) this.#send(message)
        this.#engine.saved()
      })
    if (snapshot === undefined) return acknowledge()
    this.#applying = this.#runAfter(this.#applying, () => this.#install(snapshot.index))
    return this.#applying.then(acknowledge)
  }

  #send({ to, snapshot, data }: EngineMessage): void {
    if (snapshot === 0) this.#deps.transport.send(to, data)
    else void this.#sendSnapshot(to, snapshot, data)
  }

  async #sendSnapshot(to: number, index: number, message: Uint8Array): Promise<void> {
    const { storage, transport } = this.#deps
    let isReceived = false
    try {
      const info = storage.snapshots.list().find((snapshot) => snapshot.index === index)
      if (info?.membership !== undefined) {
        const offer = encodeOffer({ ...info, membership: info.membership, message })
        await transport.sendSnapshot(to, offer, info.bytes, (from) => readBlocks(storage, info.id, from))
        isReceived = true
      }
    } catch {
      // The failure is reported to the engine below, which retries. The transport emits its own warnings.
    }
    this.#input(() => this.#engine.snapshotSent(to, isReceived))
  }

  async #install(index: number): Promise<void> {
    await this.#applier.install(index)
    this.#reads.applied(index)
  }

  async #apply(entries: readonly RaftEntry[]): Promise<void> {
    await this.#applier.apply(entries)
    this.#appliedTerm = entries.at(-1)?.term
    this.#input(() => this.#engine.applied())
    this.#reads.applied(this.#applier.applied)
    await this.#applier.snapshotIfDue()
  }
}
