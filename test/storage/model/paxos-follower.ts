/**
 * The follower in `paxos-follower.model.slow.ts`. It makes the calls that an engine would, drives its machine
 * itself, records what it has acknowledged, and compares itself with the leader after each start and each `apply`.
 */
import assert from 'node:assert/strict'
import { PurgeRefusedError } from '../../../src/api/holdfast.ts'
import { FileStateMachine } from '../../../src/api/kv.ts'
import {
  type Ballot,
  compareBallots,
  type PaxosSnapshotInfo,
  PaxosStorage,
  type StopSign,
  zeroBallot,
} from '../../../src/api/paxos.ts'
import type { Position } from '../../../src/api/state-machine.ts'
import { Mutex } from '../../../src/base/index.ts'
import { BaseFollower, type Transfer } from './base-follower.ts'
import { createSubject, lastIndex, type Subject } from './leader.ts'
import {
  applyEntries,
  ballotOf,
  decodePosition,
  type Entry,
  encodePosition,
  origin,
  type PaxosLeader,
} from './paxos-leader.ts'

/** The rare states that only a Paxos follower reaches. */
export type RarePaxosState =
  | 'a start ignores a snapshot that is not installed'
  | 'a start raises the decided index'
  | 'a start finds the log trimmed beyond its snapshots'
  | 'an installation keeps later entries'
  | 'an installation keeps a higher promise'
  | 'an installation keeps a stop sign'
  | 'an installation passes a stop sign'
  | 'a trim is refused'
  | 'a trim is refused beside a snapshot that is not installed'

/** What the follower has promised, and so must survive any crash. All indexes are counts of entries. */
export interface Acknowledged {
  readonly promise: Ballot
  readonly round: Ballot
  /** The highest round that the follower has begun to write. Nothing else may change the accepted round. */
  readonly maxRound: Ballot
  /** The index up to which the log agrees with that of the leader. */
  readonly upTo: number
  /** The decided index that a snapshot has made durable. A crash may lose any other. */
  readonly decided: number
  /** The index of the last snapshot that was installed. */
  readonly installed: number
  /** The log of the deposed leader. It may be lost only to a later round, or to a snapshot. */
  readonly divergent?: { readonly end: number; readonly stopsign: StopSign | undefined }
}

export const nothing: Acknowledged = {
  promise: zeroBallot,
  round: zeroBallot,
  maxRound: zeroBallot,
  upTo: 0,
  decided: 0,
  installed: 0,
}

/** The leader of this round shares the first 8 entries, and never decides its own. */
const deposed = {
  ballot: ballotOf(2),
  from: 8,
  entry: { key: 0, value: 'never decided', time: 0 },
  stopsign: { nextConfig: { configurationId: 2, nodes: [1, 2, 3] } },
} as const

interface Running extends Subject {
  readonly storage: PaxosStorage<Entry>
  /** The calls of a machine must not overlap. */
  readonly turns: Mutex
  position: Position
}

const isBelow = (left: Ballot, right: Ballot): boolean => compareBallots(left, right) < 0
const higherOf = (left: Ballot, right: Ballot): Ballot => (isBelow(left, right) ? right : left)

export class PaxosFollower extends BaseFollower<PaxosLeader, Acknowledged, RarePaxosState> {
  #running: Running | undefined

  get storage(): PaxosStorage<Entry> {
    return this.#node.storage
  }

  get boundary(): number {
    return this.storage.logStore.firstIndex
  }

  get #node(): Running {
    return this.#running ?? assert.fail('the follower has never been opened')
  }

  protected async start(create: boolean): Promise<void> {
    const { leader, reached, machine: kind } = this.setup
    const storage = this.openStorage<PaxosStorage<Entry>>(PaxosStorage, create)
    const node: Running = { storage, ...createSubject(kind, storage), turns: new Mutex(), position: origin }
    this.#running = node
    // An engine may answer a prepare message from this state, so it must not depend on the recovery.
    this.#checkAcknowledged()
    const before = { ...this.#marks(), decided: storage.getDecidedIdx() }
    const { machine } = node
    if (machine instanceof FileStateMachine) {
      await machine.disk.open({ storeId: storage.logStore.id })
      const { index, time, revision } = machine.applied()
      node.position = { ...origin, index, time, revision }
      storage.attachStateMachine({
        durableApplied: () => ({ upTo: machine.durableApplied().index }),
        membership: () => (index === 0 ? undefined : { bytes: leader.at(index).members }),
      })
    }
    const decided = Math.max(before.decided, node.position.index)
    const received = this.publishedIndexes().at(-1) ?? 0
    const { snapshot, replayFrom, membership } = await storage.recover()
    assert.deepEqual({ ...this.#marks(), decided: storage.getDecidedIdx() }, { ...before, decided })
    if (snapshot !== undefined) await this.#restore(snapshot)
    assert.equal(replayFrom, node.position.index)
    assert(replayFrom <= decided, `the start has restored snapshot ${replayFrom}, which is not installed`)
    assert.deepEqual(
      membership && new Uint8Array(membership),
      replayFrom === 0 ? undefined : leader.at(replayFrom).members,
    )
    this.#checkState()
    const newest = this.publishedIndexes().at(-1) ?? 0
    if (snapshot !== undefined) reached.add('a start restores a snapshot')
    if (replayFrom > newest) reached.add('a start finds the state ahead of its snapshot')
    if (this.boundary > newest) reached.add('a start finds the log trimmed beyond its snapshots')
    if (received > decided) reached.add('a start ignores a snapshot that is not installed')
    if (decided > before.decided) reached.add('a start raises the decided index')
  }

  protected async stop(): Promise<void> {
    if (this.#running === undefined) return
    const { storage, turns, machine } = this.#running
    try {
      storage.close()
    } finally {
      await turns.run(async () => machine.disk?.close())
    }
  }

  /** Promises round `n` to a candidate. If that wins, it has the leader's log. */
  promise(n: number): Promise<void> {
    return this.call('save', async () => {
      await this.storage.batch(() => this.storage.setPromise(ballotOf(n)))
      this.#acknowledge({ promise: ballotOf(n) })
    })
  }

  /** Accepts the leader's entries below `upTo`. A new round begins with the suffix after the decided entries. */
  accept(upTo: number): Promise<void> {
    return this.call('save', async () => {
      const { storage } = this
      const { leader } = this.setup
      const { promise, round } = this.#marks()
      const ballot = higherOf(promise, leader.at(upTo).snapshot.ballot)
      this.#acknowledge({ maxRound: ballot })
      await storage.batch(() => {
        if (!isBelow(round, ballot)) return storage.appendEntries(leader.entries(storage.nextIndex, upTo))
        const from = storage.getDecidedIdx()
        return storage.writeAtomically([
          { kind: 'setPromise', ballot },
          { kind: 'setAcceptedRound', ballot },
          { kind: 'appendOnPrefix', from, entries: leader.entries(from, upTo) },
          { kind: 'setStopsign', stopsign: undefined },
        ])
      })
      this.#acknowledge({ promise: ballot, round: ballot, upTo })
    })
  }

  /** Accepts the entries of the deposed leader below `end`, and perhaps its stop sign after them. */
  diverge(end: number, { hasStopsign = false } = {}): Promise<void> {
    return this.call('save', async () => {
      const { ballot, from, entry } = deposed
      const stopsign = hasStopsign ? deposed.stopsign : undefined
      this.storage.writeAtomically([
        { kind: 'setPromise', ballot },
        { kind: 'setAcceptedRound', ballot },
        { kind: 'appendOnPrefix', from, entries: Array.from({ length: end - from }, () => entry) },
        { kind: 'setStopsign', stopsign },
      ])
      this.#acknowledge({ promise: ballot, round: ballot, maxRound: ballot, divergent: { end, stopsign } })
    })
  }

  /** Learns that the entries below `upTo` are decided. */
  decide(upTo: number): Promise<void> {
    return this.call('save', async () => void this.#decide(upTo))
  }

  /** Decides the entries below `upTo` and applies them, after the snapshot that has replaced any of them. */
  apply(upTo: number): Promise<void> {
    return this.call('apply', async () => {
      const node = this.#node
      const { storage } = node
      const decided = this.#decide(upTo)
      await node.turns.run(async () => {
        // A state that became durable before its log would be ahead of the log after a crash.
        if (decided > storage.logStore.durableIndex) await storage.flush()
        while (node.position.index < this.boundary) {
          const snapshot = storage.newestSnapshot()
          assert(snapshot !== undefined, `no snapshot covers the first ${this.boundary} entries`)
          // The same holds for an installation, which is visible before it is durable.
          await storage.flush()
          await this.#restore(snapshot)
        }
        const { position } = node
        if (position.index < decided)
          node.position = await applyEntries(node, position, storage.getEntries(position.index, decided))
        this.#checkState()
      })
    })
  }

  async applyAcknowledged(): Promise<void> {
    const { upTo } = this.acknowledged
    await this.decide(upTo)
    // Try this before the machine moves on, because its state would cover the trim.
    if (upTo > this.#coveredIndex()) await this.trim(upTo)
    await this.apply(upTo)
  }

  /** Makes the state of a machine on disk durable, but not the decided index. */
  flushState(): Promise<void> {
    const { turns, machine } = this.#node
    return this.call('apply', () => turns.run(async () => machine.disk?.flush()))
  }

  /** Trims decided entries. The storage must refuse that exactly if the follower has no other copy of them. */
  trim(upTo: number): Promise<void> {
    return this.call('compact', async () => {
      const { storage } = this
      const isCovered = upTo <= this.#coveredIndex()
      try {
        storage.trim(upTo)
      } catch (error) {
        if (isCovered || !(error instanceof PurgeRefusedError)) throw error
        this.setup.reached.add('a trim is refused')
        if (this.publishedIndexes().some((index) => index >= upTo))
          this.setup.reached.add('a trim is refused beside a snapshot that is not installed')
        return
      }
      assert(isCovered, `the log is trimmed up to ${upTo}, although nothing covers those entries`)
      await storage.flush()
    })
  }

  compact({ keepPrevious = true, ...transfer }: Transfer & { keepPrevious?: boolean } = {}): Promise<void> {
    const node = this.#node
    const { storage, turns, machine } = node
    return this.transfer('compact', node.position.index, transfer, async () => {
      const { at, image } = await turns.run(async () => ({
        at: node.position,
        image: await machine.snapshot(node.position),
      }))
      try {
        const { members } = this.setup.leader.at(at.index)
        const meta = { upTo: at.index, membership: members, control: encodePosition(at) }
        await storage.compact(meta, this.source(image.data, transfer), {
          isPinned: true,
          keepPrevious,
          signal: transfer.signal,
        })
        this.#acknowledge({ decided: at.index })
      } finally {
        await image.release?.()
      }
    })
  }

  /** Installs the leader's snapshot of `upTo` entries. The follower may not have promised its ballot yet. */
  install(upTo: number, transfer: Transfer = {}): Promise<void> {
    return this.transfer('install', upTo, transfer, async () => {
      const { storage } = this
      const { leader, reached } = this.setup
      const { snapshot, data } = leader.at(upTo)
      const hadStopsign = storage.getStopsign() !== undefined
      const source = this.source([data], transfer)
      const installed = await storage.installSnapshot(snapshot, source, { signal: transfer.signal })
      this.#acknowledge({ upTo, decided: upTo })
      if (installed === undefined) return void reached.add('an installation is not needed')
      this.#acknowledge({ promise: snapshot.ballot, installed: upTo })
      this.#checkAcknowledged()
      if (storage.nextIndex > upTo) reached.add('an installation keeps later entries')
      if (isBelow(snapshot.ballot, this.#marks().promise))
        reached.add('an installation keeps a higher promise')
      if (hadStopsign)
        reached.add(`an installation ${storage.getStopsign() ? 'keeps' : 'passes'} a stop sign`)
    })
  }

  /** Leaves the leader's snapshot as a crash between its transfer and its installation does. */
  publishOnly(upTo: number): Promise<void> {
    return this.call('install', async () => {
      const { snapshot, data } = this.setup.leader.at(upTo)
      const { membership, control } = snapshot
      await this.storage.snapshots.write({ index: upTo, term: 0, membership, control }, data)
    })
  }

  async catchUp(by: 'entries' | 'snapshot'): Promise<void> {
    await this.applyAcknowledged()
    if (by === 'snapshot') await this.install(lastIndex - 2)
    await this.accept(lastIndex)
    await this.apply(lastIndex)
    await this.compact()
    assert.equal(this.publishedIndexes().at(-1), lastIndex)
    assert.equal(this.storage.newestSnapshot()?.upTo, lastIndex)
  }

  /** Returns the part of `upTo` that the log has, because a write that the scenario has not awaited may fail. */
  #decide(upTo: number): number {
    const { storage } = this
    const decided = Math.min(upTo, storage.nextIndex)
    if (decided > storage.getDecidedIdx()) storage.setDecidedIdx(decided)
    return decided
  }

  async #restore({ id, upTo, control }: PaxosSnapshotInfo): Promise<void> {
    const node = this.#node
    const position = decodePosition(control)
    assert.equal(position.index, upTo)
    assert(upTo >= this.boundary, `the log does not continue from snapshot ${upTo}`)
    const reader = node.storage.snapshots.open(id)
    try {
      await node.machine.restore(reader, position)
    } finally {
      reader.destroy()
    }
    node.position = position
  }

  /** Returns the number of entries that a start would not need from the log. */
  #coveredIndex(): number {
    const { storage, machine } = this.#node
    const decided = storage.getDecidedIdx()
    const durable = machine instanceof FileStateMachine ? machine.durableApplied().index : 0
    return Math.max(durable, ...this.publishedIndexes().filter((index) => index <= decided))
  }

  /** Returns what a recovery must leave as it is. */
  #marks() {
    const { storage } = this
    return {
      promise: storage.getPromise() ?? zeroBallot,
      round: storage.getAcceptedRound() ?? zeroBallot,
      first: this.boundary,
      compacted: storage.getCompactedIdx(),
      end: storage.nextIndex,
    }
  }

  /** Calls can resolve out of order, so no field ever goes back. */
  #acknowledge(news: Partial<Acknowledged>): void {
    const before = this.acknowledged
    const after = { ...before, ...news }
    this.acknowledged = {
      ...after,
      promise: higherOf(before.promise, after.promise),
      round: higherOf(before.round, after.round),
      maxRound: higherOf(before.maxRound, after.maxRound),
      upTo: Math.max(before.upTo, after.upTo),
      decided: Math.max(before.decided, after.decided),
      installed: Math.max(before.installed, after.installed),
    }
  }

  #checkAcknowledged(): void {
    const { storage, acknowledged } = this
    const { leader } = this.setup
    const { promise, round, first, compacted, end } = this.#marks()
    const decided = storage.getDecidedIdx()
    assert(!isBelow(promise, acknowledged.promise), `the promise of round ${acknowledged.promise.n} is lost`)
    assert(!isBelow(round, acknowledged.round), `the accepted round ${acknowledged.round.n} is lost`)
    assert(!isBelow(acknowledged.maxRound, round), `round ${round.n} is accepted without its entries`)
    const { installed } = acknowledged
    assert(Math.min(first, compacted) >= installed, `the installation of snapshot ${installed} is lost`)
    assert(decided >= Math.max(first, acknowledged.decided), `the decided index is only ${decided}`)
    assert(end >= acknowledged.upTo, `entry ${acknowledged.upTo - 1} is lost`)
    // The follower itself decides only what it has accepted, so only an installation can break this.
    assert(
      decided === 0 || !isBelow(promise, leader.at(decided).snapshot.ballot),
      `${decided} entries are decided, but the promise is only round ${promise.n}`,
    )

    const divergent = round.n === deposed.ballot.n ? acknowledged.divergent : undefined
    const entries = leader
      .entries(first, end)
      .map((entry, at) => (divergent && first + at >= deposed.from ? deposed.entry : entry))
    assert.deepEqual(storage.getSuffix(first), entries)
    assert.deepEqual(storage.getStopsign(), end === divergent?.end ? divergent.stopsign : undefined)
    if (divergent === undefined) return
    assert.equal(end, Math.max(first, divergent.end), 'the log of the deposed leader has another end')
    assert(decided <= Math.max(first, deposed.from), 'an entry of the deposed leader is decided')
  }

  #checkState(): void {
    const { position, read } = this.#node
    if (position.index === 0) return
    const expected = this.setup.leader.at(position.index)
    assert.deepEqual({ position, state: read() }, { position: expected.position, state: expected.state })
  }
}
