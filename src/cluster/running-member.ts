/**
 * One member of a cluster: joins an engine, its storage, a transport and the user's state machine.
 *
 * Messages that answer for what is saved leave when it is durable; all others leave at once, so that followers write while their leader
 * does. Whatever comes in during one turn of the event loop is handled together, and what is saved meanwhile shares a flush.
 */

import {
  InvalidArgumentError,
  type MemberStats,
  notify,
  type ProposalOutcome,
  type StoreObserver,
} from '../base/index.ts'
import { createCborCodec } from '../codec/index.ts'
import { type Engine, type EngineMessage, proposalBytesMax, type Ready, type Role } from '../engines/index.ts'
import type { RaftEntry, RaftStorage } from '../raft/index.ts'
import type { IncomingSnapshot, Transport } from '../transport/index.ts'
import { type AppliedState, Applier } from './applier.ts'
import { MemberClosedError, NotCommittedError, OutcomeUnknownError } from './errors.ts'
import type { Machine } from './machine.ts'
import { changeMembership, type MemberChange } from './membership.ts'
import { hasSameStorage } from './owner.ts'
import type { Session } from './proposal.ts'
import { Proposals } from './proposals.ts'
import { Reads } from './reads.ts'
import { Saver } from './saver.ts'
import { decodeOffer, encodeOffer, readBlocks, SnapshotInbox } from './snapshots.ts'

/** Of the leader's silence, in ticks, before a member stands for election; and as long again at random. */
export const electionTicks = 10

export interface MemberParts<C, R> {
  readonly id: number
  readonly cluster: string
  readonly storage: RaftStorage
  readonly machine: Machine<C, R>
  readonly transport: Transport
  readonly observer?: StoreObserver | undefined
  readonly timeoutTicks: number
  /** So many bytes of the log are applied between two snapshots, or as many as the last snapshot had, if that is more. */
  readonly snapshotAfterBytes: number
  /** A random integer from 0 to 2^48. */
  readonly random: () => number
  /** Milliseconds, to see how fast the disk is. */
  readonly now: () => number
  /** It has stopped. */
  readonly onFailed: (error: unknown) => void
}

export interface MemberStatus {
  readonly id: number
  readonly role: Role
  /** `undefined`: none that this member knows of. */
  readonly leader: number | undefined
  readonly term: number
  /** Everything through this index is applied here. */
  readonly applied: number
  /** Id to address. */
  readonly members: ReadonlyMap<number, string>
  /** How far each member has the log; empty unless this one leads. */
  readonly progress: ReadonlyMap<number, number>
}

export class RunningMember<C, R> {
  readonly #parts: MemberParts<C, R>
  readonly #engine: Engine
  readonly #commands = createCborCodec<C>()
  readonly #changes = createCborCodec<MemberChange>()
  readonly #proposals: Proposals
  readonly #propose = (data: readonly Uint8Array[]): boolean => this.#engine.propose(data)
  readonly #reads: Reads
  /** Term of the last entry applied since the member started. */
  #appliedTerm: number | undefined
  readonly #inbox: SnapshotInbox
  readonly #saver: Saver
  readonly #applier: Applier<C, R>
  #leaderChanges = 0
  #seen: Pick<Ready, 'leader' | 'term' | 'role'> = { leader: undefined, term: 0, role: 'follower' }
  /** In order. */
  #applying: Promise<void> = Promise.resolve()
  #isAwake = false
  #isSnapshotDue = false
  #ended: { readonly cause: unknown } | undefined
  #closing: Promise<void> | undefined

  constructor(parts: MemberParts<C, R>, engine: Engine, start: AppliedState) {
    const { storage, transport, timeoutTicks } = parts
    const onFailed = (error: unknown): void => this.#fail(error)
    this.#parts = parts
    this.#engine = engine
    this.#inbox = new SnapshotInbox(storage)
    this.#saver = new Saver({ storage, now: parts.now, onFailed })
    const retryTicks = electionTicks
    const beginSession = (): Session => ({ birth: this.#applier.applied, nonce: parts.random() })
    this.#proposals = new Proposals({ beginSession, timeoutTicks, retryTicks })
    this.#reads = new Reads({
      ask: (context) => engine.readIndex(context),
      firstContext: parts.random(),
      timeoutTicks,
      retryTicks: retryTicks / 2,
    })
    this.#applier = new Applier(
      {
        ...parts,
        engine,
        proposals: this.#proposals,
        onMembership: ({ members, index }) => transport.setMembers(members, index),
        onFailed,
      },
      start,
    )
  }

  get status(): MemberStatus {
    this.#assertOpen()
    const engine = this.#engine
    return {
      id: this.#parts.id,
      ...this.#seen,
      applied: this.#applier.applied,
      members: this.#applier.membership.members,
      get progress() {
        return engine.progress()
      },
    }
  }

  /** `id` is that of a proposal that was made before. */
  async propose(command: C, id?: string): Promise<R> {
    this.#assertOpen()
    const data = this.#encode(command)
    return (await this.#told(this.#proposals.add(data, this.#propose, id))) as R
  }

  async read<T>(read: () => T): Promise<T> {
    this.#assertOpen()
    this.#wake()
    return await this.#reads.add(read)
  }

  async change(change: MemberChange): Promise<void> {
    this.#assertOpen()
    const { id, address } = change
    // This one may be behind, and not know of a member yet.
    if ((await this.read(() => changeMembership(this.#applier.membership, change, 0))) === undefined) {
      const why =
        address === undefined
          ? 'it is none, or the last one'
          : 'its id was in use before; give the new member another'
      throw new InvalidArgumentError(
        'id',
        `Cannot ${address === undefined ? 'remove' : 'add'} member ${id}: ${why}`,
      )
    }
    const isMade = await this.#told(
      this.#proposals.add(this.#changes.encode(change), ([proposal = new Uint8Array()]) =>
        this.#engine.proposeMember(id, address !== undefined, proposal),
      ),
    )
    if (isMade !== true)
      throw new NotCommittedError(
        `another change came first, after which that of member ${id} cannot be made`,
      )
  }

  get #name(): string {
    return this.#parts.storage.log.log.name
  }

  /** For an observer. */
  get stats(): MemberStats {
    const { id, role, leader, term, progress } = this.status
    const last = progress.get(id) ?? 0
    const others = [...progress].filter(([member]) => member !== id)
    const followerLags = new Map(others.map(([member, has]) => [member, last - has]))
    return { role, leader, term, leaderChanges: this.#leaderChanges, followerLags }
  }

  /** Waits for the answer to a new proposal, and tells the observer of it. */
  async #told(answer: Promise<unknown>): Promise<unknown> {
    this.#wake()
    // Nobody else waits, so there is nothing to gather.
    if (this.#proposals.count === 1) process.nextTick(() => this.#workIfAwake())
    const startedAt = performance.now()
    let outcome: ProposalOutcome = 'applied'
    try {
      return await answer
    } catch (error) {
      if (error instanceof NotCommittedError) outcome = 'not_committed'
      if (error instanceof OutcomeUnknownError) outcome = 'unknown'
      throw error
    } finally {
      const event = { log: this.#name, outcome, durationMs: performance.now() - startedAt }
      notify(() => this.#parts.observer?.onProposal?.(event))
    }
  }

  /** Time has gone on by one step. */
  tick(): void {
    this.#input(() => {
      this.#engine.tick()
      this.#proposals.tick()
      this.#reads.tick()
    })
  }

  /** Stands for election now. */
  campaign(): void {
    this.#input(() => this.#engine.campaign())
  }

  message(from: number, message: Uint8Array): void {
    this.#input(() => void this.#engine.step(from, message))
  }

  isUnchanged(id: number, storageId: number): boolean {
    this.#assertOpen()
    const { storage, cluster } = this.#parts
    return hasSameStorage(storage.log.log, { cluster, id, storageId })
  }

  async snapshot(from: number, bytes: Uint8Array, length: number): Promise<IncomingSnapshot> {
    this.#assertOpen()
    const offer = decodeOffer(bytes)
    const onDone = (): void => this.message(from, offer.message)
    // The engine says to the leader how far this member has come without it.
    if (offer.index <= this.#applier.applied)
      return { have: length, write: async () => undefined, done: async () => onDone() }
    return await this.#inbox.receive(offer, onDone)
  }

  /** The newest snapshot is too old for a new member. */
  snapshotSoon(): void {
    // The engine asks again and again until there is one.
    if (this.#isSnapshotDue) return
    this.#isSnapshotDue = true
    this.#applying = this.#inOrder(this.#applying, async () => {
      await this.#applier.takeSnapshot()
      this.#isSnapshotDue = false
    })
  }

  /** Where the membership was changed last. */
  get membershipIndex(): number {
    return this.#applier.membership.index
  }

  /** Stops, and closes what it was given. Twice is fine. */
  close(): Promise<void> {
    this.#end(undefined)
    this.#closing ??= this.#close()
    return this.#closing
  }

  /** What SIGKILL leaves, for tests. */
  abandon(): void {
    this.#end(undefined)
    this.#parts.storage.abandon()
  }

  async #close(): Promise<void> {
    const { transport, storage } = this.#parts
    await transport.close()
    await Promise.all([this.#saver.idle, this.#applying, this.#applier.idle])
    storage.close()
  }

  #fail(error: unknown): void {
    if (this.#ended !== undefined) return
    this.#end(error)
    this.close().catch(() => undefined)
    this.#parts.onFailed(error)
  }

  #end(cause: unknown): void {
    if (this.#ended !== undefined) return
    this.#ended = { cause }
    const hasFailed = cause !== undefined
    notify(() => this.#parts.observer?.onMemberClose?.({ log: this.#name, hasFailed }))
    const error = new MemberClosedError(this.#parts.id, cause)
    this.#proposals.end(error)
    this.#reads.end(error)
  }

  #assertOpen(): void {
    if (this.#ended !== undefined) throw new MemberClosedError(this.#parts.id, this.#ended.cause)
  }

  #encode(command: C): Uint8Array {
    let data: Uint8Array
    try {
      data = this.#commands.encode(command)
    } catch (cause) {
      throw new InvalidArgumentError('command', `Cannot propose this command: ${(cause as Error).message}`, {
        cause,
      })
    }
    if (data.length <= proposalBytesMax) return data
    throw new InvalidArgumentError(
      'command',
      `Cannot propose ${data.length} bytes: a command has at most ${proposalBytesMax}`,
    )
  }

  #doing(work: () => void): void {
    if (this.#ended !== undefined) return
    try {
      work()
    } catch (error) {
      this.#fail(error)
    }
  }

  #input(take: () => void): void {
    this.#doing(() => {
      take()
      this.#wake()
    })
  }

  /** Once for everything that comes in during this turn of the event loop. */
  #wake(): void {
    if (this.#isAwake) return
    this.#isAwake = true
    setImmediate(() => this.#workIfAwake())
  }

  #workIfAwake(): void {
    if (!this.#isAwake) return
    this.#isAwake = false
    this.#doing(() => this.#work())
  }

  #work(): void {
    if (this.#seen.leader !== undefined) this.#proposals.send()
    // A sole voter answers reads from its commit index at once, but after a restart that index is stale until
    // an entry of the new term commits (Ongaro 2014, section 6.4).
    if (this.#applier.membership.members.size > 1 || this.#appliedTerm === this.#seen.term) this.#reads.ask()
    const ready = this.#engine.ready()
    if (ready !== undefined) this.#handle(ready)
  }

  #handle(ready: Ready): void {
    const { save, messages, isSaving, committed, reads, isHolding } = ready
    for (const message of messages) this.#send(message)
    if (isHolding) this.#wake()
    if (isSaving) this.#saver.save(save, () => this.#saved(ready))
    if (committed.length > 0) this.#applying = this.#inOrder(this.#applying, () => this.#apply(committed))
    const isOtherLeader =
      ready.leader !== undefined && (ready.leader !== this.#seen.leader || ready.term !== this.#seen.term)
    this.#seen = { leader: ready.leader, term: ready.term, role: ready.role }
    if (isOtherLeader) {
      this.#leaderChanges += 1
      this.#proposals.sendAgain()
      this.#wake()
    }
    for (const read of reads) this.#reads.answered(read)
    if (!this.#applier.isBusy) this.#reads.applied(this.#applier.applied)
  }

  async #inOrder(before: Promise<void>, work: () => Promise<void>): Promise<void> {
    await before
    if (this.#ended !== undefined) return
    try {
      await work()
    } catch (error) {
      this.#fail(error)
    }
  }

  #saved({ save: { snapshot }, messagesWhenSaved }: Ready): void | Promise<void> {
    const goOn = (): void =>
      this.#input(() => {
        for (const message of messagesWhenSaved) this.#send(message)
        this.#engine.saved()
      })
    if (snapshot === undefined) return goOn()
    this.#applying = this.#inOrder(this.#applying, () => this.#install(snapshot.index))
    return this.#applying.then(goOn)
  }

  #send({ to, snapshot, data }: EngineMessage): void {
    if (snapshot === 0) this.#parts.transport.send(to, data)
    else void this.#sendSnapshot(to, snapshot, data)
  }

  async #sendSnapshot(to: number, index: number, message: Uint8Array): Promise<void> {
    const { storage, transport } = this.#parts
    let isReceived = false
    try {
      const info = storage.snapshots.list().find((snapshot) => snapshot.index === index)
      if (info?.membership !== undefined) {
        const offer = encodeOffer({ ...info, membership: info.membership, message })
        await transport.sendSnapshot(to, offer, info.bytes, (from) => readBlocks(storage, info.id, from))
        isReceived = true
      }
    } catch {
      // The engine asks for another attempt, and the transport has told the operator.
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
