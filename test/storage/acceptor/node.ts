/**
 * One run of a node's process: its acceptor, applier and machine. Every call is checked against the oracle.
 */
import assert from 'node:assert/strict'
import { json } from 'node:stream/consumers'
import {
  HoldfastError,
  type LogStore,
  OverloadedError,
  openSharedLog,
  PoisonedError,
  SharedJournal,
  WriteFailedError,
} from 'holdfast'
import type { DiskCall, DiskFault, SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import {
  Acceptor,
  type Ballot,
  type BehindMessage,
  compareBallots,
  type EntriesMessage,
  type PaxosLeaderSnapshot,
  type PaxosMessage,
  type PromisedMessage,
} from 'holdfast/paxos'
import { Applier, type PaxosApplier, type StateMachine, type StoredPosition } from 'holdfast/state-machine'
import { thrownBy } from '../../support/thrown-by.ts'
import { isAtLeast, isSame, type Oracle } from './oracle.ts'
import {
  durableStateOf,
  groupName,
  type StoredState,
  segmentBytesOf,
  sizeOf,
  stateOf,
  storeDirectory,
} from './stored-state.ts'

export const rareStates = [
  'a round is buffered',
  'decided entries extend an old round',
  'decided entries contradict an old round',
  'a candidate installs a snapshot',
  'a follower installs a snapshot',
  'an installation keeps later entries',
  'an installation raises the promise',
  'an offer arrives late',
  'an offer is not the adopted one',
  'an append is overloaded',
  'a write is rejected',
  'a write fails in doubt',
  'a recovery raises the decided index',
  'a recovery restores a snapshot',
  'a map has replies to other ballots',
] as const
export type RareState = (typeof rareStates)[number]

export interface NodeSettings {
  readonly address: number
  readonly isShared: boolean
  readonly hasMachineOnDisk: boolean
  readonly maxUndecidedBytes: number
}

/** What the nodes of one history share. */
export interface World {
  readonly oracle: Oracle
  readonly reached: Set<RareState>
  /** Reports a failure that happens in the background. */
  fail(error: unknown): void
}

interface MachineState {
  readonly commands: readonly string[]
  readonly at: StoredPosition
}

/** What outlives a process. */
export interface Remains {
  readonly disk: SimulatedDisk
  readonly machine?: MachineState | undefined
}

const emptyMachine: MachineState = { commands: [], at: { index: 0, term: 0, time: 0 } }

export class Node {
  readonly settings: NodeSettings
  readonly disk: SimulatedDisk
  readonly failpoints = new FailpointRegistry()
  acceptor!: Acceptor
  applier!: PaxosApplier<string, undefined>
  /** The ballot of the last campaign. */
  ballot: Ballot | undefined
  /** The latest replies by sender, whatever their ballot. */
  readonly promises = new Map<number, PaxosMessage>()
  readonly replies = new Map<number, PaxosMessage>()
  /** Set once the process has ended. Whatever it still does is ignored. */
  remains: Remains | undefined
  isOpen = false
  /** Whether background writes to the log hang. */
  isStalled = false
  /** Whether calls may fail because of the disk. */
  hasFaults = false
  /** What happens at a later system call. */
  pending: { calls: number; readonly event: 'crash' | 'error' } | undefined
  readonly #world: World
  #machine: MachineState
  /** The state of the machine if it flushes only when it restores a snapshot. */
  #restored: MachineState
  #neighbor: LogStore | undefined
  #best: PromisedMessage | undefined
  #durable: { readonly flushes: number; readonly state: StoredState } | undefined
  /** For each entry that this process has decided, the ballots that it had at that moment. */
  readonly #decidedUnder: Pick<StoredState, 'promise' | 'round'>[] = []
  #last: StoredState | undefined
  /** What the acceptor must have buffered from the messages of a leader. */
  #buffer: Pick<EntriesMessage, 'ballot' | 'from' | 'end' | 'decided'> | undefined
  #failures = 0
  /** The running appends that exceed the limit. Until they have rejected, others are overloaded too. */
  #overloading = 0

  constructor(world: World, settings: NodeSettings, { disk, machine }: Remains) {
    this.#world = world
    this.settings = settings
    this.disk = disk
    this.#machine = (settings.hasMachineOnDisk && machine) || emptyMachine
    this.#restored = this.#machine
  }

  get isUp(): boolean {
    return this.isOpen && this.remains === undefined
  }

  get #isPoisoned(): boolean {
    return thrownBy(() => this.acceptor.promise) instanceof PoisonedError
  }

  /**
   * What the acceptor shows, which may not be durable yet. Reading it ends a process whose store is poisoned.
   */
  get state(): StoredState {
    return this.#observe()
  }

  get durable(): StoredState {
    const { flushes } = this.disk
    if (this.#durable?.flushes !== flushes)
      this.#durable = { flushes, state: durableStateOf(this.disk, this.settings.isShared) }
    return this.#durable.state
  }

  /** @param previous The node's last process, which may have stored a round in its last moment. */
  async open(previous?: Node): Promise<void> {
    const { isShared, maxUndecidedBytes } = this.settings
    const [{ disk, failpoints }, create] = [this, previous === undefined]
    const observer = { onFailure: () => void this.#failures++ }
    const options = { fileSystem: disk, failpoints, observer, create, segmentBytes: segmentBytesOf(isShared) }
    const journal = isShared ? SharedJournal.open(storeDirectory, options) : undefined
    this.#neighbor = journal && openSharedLog(journal, 'neighbor', { create })
    this.acceptor = journal
      ? Acceptor.openShared(journal, groupName, { create, maxUndecidedBytes })
      : Acceptor.open(storeDirectory, { ...options, maxUndecidedBytes })
    const { decided } = this.acceptor
    const { applier, recovery } = await Applier.open(this.acceptor, this.#createMachine())
    this.applier = applier
    if (recovery.snapshot) this.#world.reached.add('a recovery restores a snapshot')
    if (this.acceptor.decided > decided) this.#world.reached.add('a recovery raises the decided index')
    assert(this.acceptor.decided >= this.#machine.at.index, 'a machine is ahead of the decided index')
    assert(!this.acceptor.isLeader, 'a node leads after a restart')
    if (previous) this.#best = previous.#best
    this.#observe()
    this.#best = undefined
    this.isOpen = true
    disk.onCall = (call) => this.#onCall(call)
  }

  /** Ends the process. With `losesState`, a machine on disk has flushed nothing since its last restore. */
  end(how: 'crash' | 'kill', losesState = false): void {
    this.remains ??= { disk: this.disk[how](), machine: losesState ? this.#restored : this.#machine }
  }

  /**
   * Calls the acceptor, and resolves to `undefined` if the call fails as it may, or if the process has ended.
   */
  async call<R>(call: () => R | Promise<R>): Promise<R | undefined> {
    if (!this.isUp) return undefined
    try {
      this.#observe()
      const result = call()
      try {
        this.#observe()
      } catch (error) {
        Promise.resolve(result).catch(() => undefined)
        throw error
      }
      const value = await result
      return this.isUp ? value : undefined
    } catch (error) {
      this.#explain(error)
      return undefined
    }
  }

  async campaign(nodeId: number): Promise<PaxosMessage | undefined> {
    return await this.#reply(() => {
      const before = this.acceptor.promise
      const reply = this.acceptor.campaign(nodeId)
      // An engine can see the ballot before it is durable.
      if (!this.#isPoisoned && !isSame(before, this.acceptor.promise)) this.ballot = this.acceptor.promise
      return reply
    })
  }

  async prepare(ballot: Ballot): Promise<PaxosMessage | undefined> {
    const { promise, round, length } = this.#observe()
    const reply = await this.#reply(() => this.acceptor.prepare(ballot))
    const expected = isAtLeast(ballot, promise)
      ? { kind: 'promised', ballot, round, length }
      : { kind: 'refused', ballot, promise }
    if (reply) assert.deepEqual(reply, expected, 'a reply to a prepare is not that of the moment of the call')
    return reply
  }

  adopt(ballot: Ballot, quorum: number): { source: number; request: BehindMessage } | undefined {
    const adopted = this.acceptor.adopt(ballot, this.promises, quorum)
    if (adopted === undefined) return undefined
    const all = [...this.promises.values()].filter((reply) => reply.kind === 'promised')
    const promises = all.filter((reply) => isSame(reply.ballot, ballot))
    if (promises.length < all.length) this.#world.reached.add('a map has replies to other ballots')
    assert(promises.length >= quorum, 'a candidate adopts a log without a quorum')
    assert(isAtLeast(this.durable.promise, ballot), 'a candidate goes on with a ballot that is not durable')
    const best = promises.find((reply) => reply === this.promises.get(adopted.source))
    const isBest =
      best &&
      promises.every(({ round, length }) => (compareBallots(round, best.round) || length - best.length) <= 0)
    assert(isBest, 'a candidate does not adopt the best log')
    this.#best = best
    return adopted
  }

  async accept(message: EntriesMessage): Promise<PaxosMessage | undefined> {
    const { oracle, reached } = this.#world
    const { ballot, round } = message
    const before = this.#observe()
    const [isOffer, isListening] = [!isSame(round, ballot), isAtLeast(ballot, before.promise)]
    const failures = this.#failures
    const replying = this.#reply(() => this.acceptor.accept(message))
    const after = this.#last ?? before
    const beginsRound = isListening && !isOffer && !isSame(ballot, before.round)
    const buffer = beginsRound ? this.#addToBuffer(message, before.decided) : undefined
    if (buffer && this.#failures > failures) this.#buffer = undefined
    const reply = await replying
    if (reply === undefined) return undefined
    if (buffer) {
      const { from, end, decided } = buffer
      const expected =
        from < end ? { kind: 'behind', ballot, from } : { kind: 'accepted', ballot, length: from }
      assert.deepEqual(reply, expected, 'the buffer is not what the messages of its round add up to')
      assert(from < end || after.decided >= Math.min(decided, from), 'a new round forgets what is decided')
    }
    if (!isListening) assert.equal(reply.kind, 'refused', 'a ballot below the promise is not refused')
    else if (!isOffer) assert.notEqual(reply.kind, 'refused', 'a leader is refused')
    else if (reply.kind === 'refused') reached.add('an offer is not the adopted one')
    else if (isSame(ballot, before.round)) reached.add('an offer arrives late')
    if (isListening && !isOffer && !beginsRound)
      assert.equal(
        reply.kind === 'behind',
        message.from > before.length,
        'a gap is not reported, or is invented',
      )
    if (reply.kind === 'accepted' && !isOffer)
      assert(
        after.decided >= Math.min(message.decided, reply.length),
        'a node does not learn what is decided',
      )
    if (reply.kind !== 'behind' || isSame(ballot, after.round)) return reply
    oracle.checkBuffer(round, after.decided, reply.from)
    if (reply.from > after.decided) reached.add('a round is buffered')
    if (after.decided > before.decided)
      reached.add(`decided entries ${after.length < before.length ? 'contradict' : 'extend'} an old round`)
    return reply
  }

  async append(ballot: Ballot, commands: readonly string[]): Promise<PaxosMessage | undefined> {
    const { acceptor, applier } = this
    const { oracle, reached } = this.#world
    const { length, decided, round } = this.#observe()
    const leads = acceptor.isLeader && isSame(ballot, round)
    const log = oracle.logOf(round)
    const bytes = sizeOf([...log.slice(decided), ...commands])
    const exceedsLimit = commands.length > 0 && bytes > this.settings.maxUndecidedBytes
    const mayOverload = exceedsLimit || this.#overloading > 0
    return await this.#reply(async () => {
      const entries = commands.map((text) => (text === '' ? new Uint8Array() : applier.encode(text).data))
      const reply = acceptor.append(ballot, entries)
      // A write in doubt may have stored them.
      if (leads && (this.#isPoisoned || acceptor.length > length)) log.push(...commands)
      if (exceedsLimit) this.#overloading += 1
      try {
        assert.equal((await reply).kind, leads ? 'accepted' : 'refused', 'the wrong node appends')
        assert(!leads || !exceedsLimit, 'an append exceeds maxUndecidedBytes')
        return await reply
      } catch (error) {
        if (error instanceof OverloadedError) reached.add('an append is overloaded')
        assert(!(error instanceof OverloadedError) || mayOverload, 'an append within the limit is refused')
        throw error
      } finally {
        if (exceedsLimit) this.#overloading -= 1
      }
    })
  }

  decide(ballot: Ballot, quorum: number): void {
    const { acceptor } = this
    const { decided, round } = this.#observe()
    const lengths = [...this.replies.values()].map((reply) =>
      reply.kind === 'accepted' && isSame(reply.ballot, ballot) ? reply.length : 0,
    )
    const upTo = acceptor.isLeader && isSame(ballot, round) ? lengths.sort((a, b) => b - a)[quorum - 1] : 0
    acceptor.decide(ballot, this.replies, quorum)
    assert.equal(this.#observe().decided, Math.max(decided, upTo ?? 0), 'decide does not follow the quorum')
  }

  /** Resolves to whether the snapshot was installed. */
  async install(info: PaxosLeaderSnapshot, data: Uint8Array): Promise<boolean> {
    const { reached } = this.#world
    const { promise } = this.#observe()
    const installed = await this.call(async () => {
      const result = await this.acceptor.installSnapshot(info, data)
      if (result === undefined || !this.isUp) return result
      const { from, promise } = this.durable
      assert(from >= info.upTo && isAtLeast(promise, info.ballot), 'an installation is not durable')
      return result
    })
    if (installed === undefined) return false
    const isCandidate = this.ballot !== undefined && isSame(this.ballot, this.#observe().promise)
    reached.add(`a ${isCandidate ? 'candidate' : 'follower'} installs a snapshot`)
    if (this.acceptor.length > info.upTo) reached.add('an installation keeps later entries')
    if (!isAtLeast(promise, info.ballot)) reached.add('an installation raises the promise')
    return true
  }

  async apply(): Promise<void> {
    if (!this.isUp) return
    const { decided } = this.#observe()
    const results = await this.call(() => this.applier.apply())
    // Any error stops an applier.
    if (results === undefined) this.end('kill')
    else assert(this.#machine.at.index >= decided, 'apply leaves out decided entries')
  }

  /** Writes to another log of the shared journal, whose flush may carry the writes of this one. */
  async writeNeighbor(): Promise<void> {
    const log = this.#neighbor
    await this.call(() =>
      log?.write([
        { kind: 'trim', upTo: log.nextIndex },
        { kind: 'append', entries: [new Uint8Array(500)] },
      ]),
    )
  }

  /** In the result, `from` is the index of the first entry that is missing. */
  #addToBuffer(message: EntriesMessage, decided: number) {
    const { ballot, from, entries } = message
    const known = this.#buffer && isSame(ballot, this.#buffer.ballot) ? this.#buffer : { ...message, from: 0 }
    const next = Math.max(known.from, decided)
    this.#buffer = {
      ballot,
      from: from > next ? next : Math.max(next, from + entries.length),
      end: Math.min(known.end, message.end),
      decided: Math.max(known.decided, message.decided),
    }
    return this.#buffer
  }

  /** Checks a reply in the turn in which it is released. */
  #reply(call: () => Promise<PaxosMessage>): Promise<PaxosMessage | undefined> {
    return this.call(() =>
      call().then((reply) => {
        if (this.isUp) this.#world.oracle.noteReply(this.settings.address, reply, this.durable)
        return reply
      }),
    )
  }

  /** Checks and returns the state of the acceptor. */
  #observe(): StoredState {
    const { oracle } = this.#world
    const log = this.acceptor.logStore
    if (this.#isPoisoned) {
      if (this.isUp) this.#world.reached.add('a write fails in doubt')
      this.end('kill')
    }
    if (this.remains && this.#last) return this.#last
    const state = stateOf(log, this.#last?.decided)
    assert(state.decided >= (this.#last?.decided ?? 0), 'the decided index falls')
    assert(isAtLeast(state.promise, this.#last?.promise ?? state.promise), 'the promise falls')
    if (!oracle.hasRound(state.round)) oracle.noteLeader(state, this.#best)
    oracle.checkState(this.settings.address, state)
    if (this.acceptor.isLeader)
      assert(
        this.ballot && isSame(this.ballot, state.round) && isSame(this.ballot, state.promise),
        'a node leads another ballot than that of its campaign',
      )
    while (this.#decidedUnder.length < state.decided) this.#decidedUnder.push(state)
    this.#last = state
    return state
  }

  /** Throws unless a correct node may meet `error`. */
  #explain(error: unknown): void {
    if (!(error instanceof HoldfastError)) throw error
    if (error instanceof OverloadedError || this.remains) return
    if (!this.hasFaults || error.reason === 'invalid') throw error
    if (error instanceof PoisonedError || (error instanceof WriteFailedError && error.inDoubt)) {
      this.#world.reached.add('a write fails in doubt')
      this.end('kill')
    } else if (error instanceof WriteFailedError) this.#world.reached.add('a write is rejected')
    else throw error
  }

  #onCall({ syscall, path }: DiskCall): DiskFault | undefined {
    const { pending } = this
    if (pending && (syscall === 'write' || syscall === 'fsync') && pending.calls-- === 0) {
      this.pending = undefined
      if (pending.event === 'error') return { kind: 'error', code: 'EIO' }
      this.end('crash')
    }
    return this.isStalled && syscall === 'write' && path.includes('segment-') ? { kind: 'hang' } : undefined
  }

  /** The machine lists its commands. On disk, it is durable the moment that it changes. */
  #createMachine(): StateMachine<string, undefined> {
    const moveTo = (commands: readonly string[], at: StoredPosition): void => {
      if (this.remains) return
      this.#machine = { commands, at }
      try {
        this.#checkMachine()
      } catch (error) {
        this.#world.fail(error)
      }
    }
    return {
      codec: {
        encode: (text) => Buffer.from(text, 'latin1'),
        decode: (bytes) => Buffer.from(bytes).toString('latin1'),
      },
      applyBatch: (batch, through) => {
        moveTo([...this.#machine.commands, ...batch.map(({ command }) => command)], through)
        return batch.map(() => undefined)
      },
      snapshot: () => ({ data: Buffer.from(JSON.stringify(this.#machine.commands)) }),
      restore: async (data, at) => {
        moveTo((await json(data)) as string[], at)
        this.#restored = this.#machine
      },
      disk: this.settings.hasMachineOnDisk
        ? { open: () => this.#machine.at, flush() {}, close() {} }
        : undefined,
    }
  }

  #checkMachine(): void {
    const { oracle } = this.#world
    const { commands, at } = this.#machine
    oracle.checkMachine(commands, at.index)
    if (!this.settings.hasMachineOnDisk) return
    const { durable } = this
    oracle.checkHasChosen(durable, at.index)
    if (this.isOpen) this.#observe()
    const { promise, round } = this.#decidedUnder[at.index - 1] ?? durable
    assert(isAtLeast(durable.promise, promise), 'a machine on disk is durable before its promise')
    assert(isAtLeast(durable.round, round), 'a machine on disk is durable before its round')
  }
}
