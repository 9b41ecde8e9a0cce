/**
 * The follower in `follower.model.slow.ts`. It passes on the messages that an engine would, records what it has
 * acknowledged, and compares itself with the leader at each start and after each `apply`.
 */
import assert from 'node:assert/strict'
import type { Command } from '../../../src/api/kv.ts'
import { Acceptor, type EntriesMessage } from '../../../src/api/paxos.ts'
import { Applier, type PaxosApplier, type StateMachine } from '../../../src/api/state-machine.ts'
import { BaseFollower, interrupt, type Transfer } from '../model/base-follower.ts'
import { createSubject, lastIndex, type Subject } from '../model/leader.ts'
import { ballotOf, type Leader } from './follower-leader.ts'

/** The rare states that only an acceptor reaches. */
export type RareAcceptorState =
  | 'a start deletes a snapshot that is not installed'
  | 'a start raises the decided index'
  | 'a start finds a promise without its round'
  | 'a start finds decided entries under an old round'
  | 'a start finds the log of an old round cut short'
  | 'an installation keeps later entries'
  | 'an installation keeps a higher promise'

/** What must survive any crash. A ballot is given by its `n`, and an index is a count of entries. */
export interface Acknowledged {
  readonly promise: number
  readonly round: number
  /** The index up to which the log agrees with that of the leader. */
  readonly upTo: number
  /** The decided index that a snapshot has made durable. A crash may lose any other. */
  readonly decided: number
  /** The index of the last snapshot that was installed. */
  readonly installed: number
  /** The `end` of the first message of each round that was sent. A log of that round must reach it. */
  readonly ends: Readonly<Record<number, number>>
  /** The highest `end` that the leader has sent. Its log never shrinks. */
  readonly sent: number
  /** The log of the deposed leader, which differs from the leader's in `[from, end)`. */
  readonly divergent?: { readonly from: number; readonly end: number }
}

export const nothing: Acknowledged = {
  promise: 0,
  round: 0,
  upTo: 0,
  decided: 0,
  installed: 0,
  ends: { 0: 0 },
  sent: 0,
}

/** The leader of this round shares at least the first 8 entries, and decides nothing. */
const deposedRound = 2

/** How the leader sends its log. */
interface Replication {
  /** Default: 0. */
  readonly decided?: number
  /** The entries in each message. Default: all. */
  readonly limit?: number
  /** Runs after the reply to the first message. */
  readonly midway?: () => Promise<unknown>
}

interface Running extends Subject {
  readonly acceptor: Acceptor
  readonly applier: PaxosApplier<Command, unknown>
}

export class Follower extends BaseFollower<Leader, Acknowledged, RareAcceptorState> {
  #running: Running | undefined
  #nextCapture: Transfer = {}

  get boundary(): number {
    return this.#node.acceptor.logStore.firstIndex
  }

  get #node(): Running {
    return this.#running ?? assert.fail('the follower has never been opened')
  }

  protected async start(create: boolean): Promise<void> {
    const { reached, machine: kind } = this.setup
    const acceptor = this.openStorage<Acceptor>(Acceptor, create)
    const before = this.#checkOrClose(acceptor)
    const published = this.publishedIndexes()
    const { machine, read } = createSubject(kind, acceptor as never)
    const { applier, recovery } = await Applier.open(acceptor, this.#watch(machine))
    this.#running = { acceptor, applier, machine, read }
    const applied = applier.applied.index
    // The state on disk has now raised the decided index, so the promise and the entries must justify that too.
    const after = this.#checkAcknowledged(acceptor)
    assert.deepEqual(after, { ...before, decided: Math.max(before.decided, applied) })
    assert(
      this.publishedIndexes().every((index) => index <= after.decided),
      'a snapshot that is not installed has outlived the start',
    )
    this.#checkState()
    const { divergent } = this.acknowledged
    const restored = recovery.snapshot?.upTo ?? 0
    if (restored > 0 && restored === applied) reached.add('a start restores a snapshot')
    if (applied > restored) reached.add('a start finds the state ahead of its snapshot')
    if (published.some((index) => index > after.decided))
      reached.add('a start deletes a snapshot that is not installed')
    if (after.decided > before.decided) reached.add('a start raises the decided index')
    if (after.promise > after.round) reached.add('a start finds a promise without its round')
    if (after.round < this.setup.leader.roundOf(after.decided) && after.decided > after.first)
      reached.add('a start finds decided entries under an old round')
    if (after.round === deposedRound && after.end < (divergent?.end ?? 0))
      reached.add('a start finds the log of an old round cut short')
  }

  protected async stop(): Promise<void> {
    await this.#running?.applier.close()
  }

  /** Promises round `n` to a candidate. If that wins, it has the leader's log. */
  promise(n: number): Promise<void> {
    return this.call('save', async () => {
      assert.equal((await this.#node.acceptor.prepare(ballotOf(n))).kind, 'promised')
      this.#acknowledge({ promise: n })
    })
  }

  /** Accepts the leader's entries below `upTo`. It applies the decided ones without waiting for any reply. */
  accept(upTo: number, { decided = 0, limit = lastIndex, midway }: Replication = {}): Promise<void> {
    return this.call('save', async () => {
      const { acceptor } = this.#node
      const { leader } = this.setup
      const { ends, sent } = this.acknowledged
      const end = Math.max(upTo, sent, acceptor.decided)
      const n = Math.max(acceptor.promise.n, leader.roundOf(end))
      const ballot = ballotOf(n)
      this.#acknowledge({ sent: end, ends: { [n]: end, ...ends } })
      for (let from = acceptor.decided, pause = midway; ; pause = undefined) {
        const entries = leader.entries(from, Math.min(end, from + limit))
        const pending = acceptor.accept({
          kind: 'entries',
          ballot,
          round: ballot,
          from,
          entries,
          end,
          decided,
        })
        if (decided > 0) void this.#apply()
        const reply = await pending
        assert(reply.kind !== 'refused', `round ${n} is refused`)
        if (reply.kind === 'behind') this.#acknowledge({ promise: n })
        else this.#acknowledge({ promise: n, round: n, upTo: reply.length })
        from = reply.kind === 'behind' ? reply.from : reply.length
        if (reply.kind === 'accepted' && from >= end) return
        await pause?.()
      }
    })
  }

  /** Accepts the log of the deposed leader, which has other entries in `[from, end)`. */
  diverge(from: number, end: number): Promise<void> {
    return this.call('save', async () => {
      const { acceptor } = this.#node
      const ballot = ballotOf(deposedRound)
      const entries = this.#deposedLog({ from, end })
      await acceptor.accept({ kind: 'entries', ballot, round: ballot, from: 0, entries, end, decided: 0 })
      const ends = { ...this.acknowledged.ends, [deposedRound]: 0 }
      this.#acknowledge({ promise: deposedRound, round: deposedRound, ends, divergent: { from, end } })
    })
  }

  /** Learns that the entries below `upTo` are decided, and applies them. */
  async apply(upTo: number): Promise<void> {
    if (this.#node.acceptor.decided < upTo) await this.accept(upTo, { decided: upTo })
    await this.#apply()
    assert(this.#node.applier.applied.index >= upTo, `entry ${upTo - 1} was not applied`)
  }

  async applyAcknowledged(): Promise<void> {
    await this.apply(this.acknowledged.upTo)
  }

  /** Applies what is decided, and makes the state of a machine on disk durable, but not the decided index. */
  async flushState(): Promise<void> {
    await this.#apply()
    await this.call('apply', async () => this.#node.machine.disk?.flush())
  }

  compact({ keepPrevious = true, ...transfer }: Transfer & { keepPrevious?: boolean } = {}): Promise<void> {
    const { applier } = this.#node
    return this.transfer('compact', applier.applied.index, transfer, async () => {
      this.#nextCapture = transfer
      const written = await applier.compact({ keepPrevious, signal: transfer.signal })
      this.#acknowledge({ decided: written?.index ?? 0 })
    })
  }

  /** Installs the leader's snapshot of `upTo` entries. The follower may not have promised its ballot yet. */
  install(upTo: number, transfer: Transfer = {}): Promise<void> {
    return this.transfer('install', upTo, transfer, async () => {
      const { acceptor } = this.#node
      const { leader, reached } = this.setup
      const { snapshot, data } = leader.at(upTo)
      const source = this.source([data], transfer)
      const installed = await acceptor.installSnapshot(snapshot, source, { signal: transfer.signal })
      this.#acknowledge({ upTo, decided: upTo })
      if (installed === undefined) return void reached.add('an installation is not needed')
      this.#acknowledge({ promise: snapshot.ballot.n, installed: upTo })
      if (acceptor.length > upTo) reached.add('an installation keeps later entries')
      if (acceptor.promise.n > snapshot.ballot.n) reached.add('an installation keeps a higher promise')
    })
  }

  async catchUp(by: 'entries' | 'snapshot'): Promise<void> {
    await this.applyAcknowledged()
    if (by === 'snapshot') await this.install(lastIndex - 2)
    await this.accept(lastIndex, { limit: 9 })
    await this.apply(lastIndex)
    await this.compact()
    assert.equal(this.#node.acceptor.newestSnapshot()?.upTo, lastIndex)
  }

  #apply(): Promise<void> {
    return this.call('apply', async () => {
      await this.#node.applier.apply()
      this.#checkState()
    })
  }

  /** Counts the images of a machine as sources, and lets a scenario interrupt them. */
  #watch(machine: Subject['machine']): StateMachine<Command, unknown> {
    return {
      codec: machine.codec,
      disk: machine.disk,
      applyBatch: (commands, through) => machine.applyBatch(commands, through),
      restore: (data, at) => machine.restore(data, at),
      snapshot: async (at) => {
        const image = await machine.snapshot(at)
        const closeSource = this.countSource()
        const release = () => {
          closeSource()
          return image.release?.()
        }
        return { data: interrupt(image.data, this.#nextCapture), isPinned: true, release }
      },
    }
  }

  /** The leader's second entry is a command that it has at no later index. */
  #deposedLog({ from, end }: NonNullable<Acknowledged['divergent']>): Uint8Array[] {
    const { leader } = this.setup
    return leader.entries(0, end).map((entry, at) => (at < from ? entry : leader.at(2).entry))
  }

  /** Calls can resolve out of order, so no number ever goes back. */
  #acknowledge(news: Partial<Acknowledged>): void {
    const before = this.acknowledged
    const after = { ...before, ...news }
    for (const field of ['promise', 'round', 'upTo', 'decided', 'installed', 'sent'] as const)
      after[field] = Math.max(before[field], after[field])
    this.acknowledged = after
  }

  /** Until the applier owns the acceptor, nothing else would close it after a failed read. */
  #checkOrClose(acceptor: Acceptor) {
    try {
      return this.#checkAcknowledged(acceptor)
    } catch (error) {
      acceptor.close()
      throw error
    }
  }

  /** Returns what a recovery must leave as it is, apart from the decided index. */
  #checkAcknowledged(acceptor: Acceptor) {
    const { acknowledged } = this
    const { leader } = this.setup
    const first = acceptor.logStore.firstIndex
    const { entries, end, decided, ...ballots } = acceptor.read(acceptor.promise, first) as EntriesMessage
    const [promise, round] = [ballots.ballot.n, ballots.round.n]
    assert(promise >= acknowledged.promise, `the promise of round ${acknowledged.promise} is lost`)
    assert(round >= acknowledged.round, `the accepted round ${acknowledged.round} is lost`)
    assert(
      end >= (acknowledged.ends[round] ?? Number.NaN),
      `round ${round} is accepted without its whole log`,
    )
    assert(first >= acknowledged.installed, `the installation of snapshot ${acknowledged.installed} is lost`)
    assert(decided >= Math.max(first, acknowledged.decided), `the decided index is only ${decided}`)
    assert(end >= acknowledged.upTo, `entry ${acknowledged.upTo - 1} is lost`)
    assert(
      promise >= leader.roundOf(decided),
      `${decided} entries are decided, but the promise is only round ${promise}`,
    )
    const undecided = entries.slice(decided - first)
    assert.deepEqual(entries.slice(0, decided - first), leader.entries(first, decided))
    const divergent = round === deposedRound ? acknowledged.divergent : undefined
    // An old round loses entries only to decided ones, and all at once only if one of those contradicts it.
    const isContradicted = divergent !== undefined && decided > divergent.from && end === decided
    if (divergent === undefined || isContradicted) assert.deepEqual(undecided, leader.entries(decided, end))
    else assert.deepEqual(undecided, this.#deposedLog(divergent).slice(decided))
    return { promise, round, first, end, decided }
  }

  #checkState(): void {
    const { applier, read } = this.#node
    if (applier.applied.index === 0) return
    const { position, state } = this.setup.leader.at(applier.applied.index)
    assert.deepEqual({ position: applier.applied, state: read() }, { position, state })
  }
}
