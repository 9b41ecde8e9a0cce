/**
 * Three Paxos nodes on the real storage, whose messages are repeated, late and reordered. The leaders are correct.
 * The acceptors often are not: they store a message without looking at it, and trim whatever they have applied.
 * The storage must refuse each call that would lose data, and none of a careful acceptor. Throughout:
 *
 * - Every leader starts with all that a quorum has accepted in an earlier round.
 * - A node keeps what it has acknowledged in its round, at the leader's indexes.
 * - A node recovers after a crash, and its state is a prefix of the chosen entries.
 * - A crash keeps a decided index only together with the round in which the node has learned of it.
 * - No message finds the log moved by an installation that has not resolved.
 * - A recovery leaves no snapshot that the state has not reached.
 */
import assert from 'node:assert/strict'
import { json } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { test } from 'vitest'
import type { SimulatedDisk } from '../../../src/api/disk.ts'
import { HoldfastError } from '../../../src/api/holdfast.ts'
import {
  type Ballot,
  type PaxosLeaderSnapshot,
  type PaxosOp,
  type PaxosSnapshotInfo,
  PaxosStorage,
  zeroBallot,
} from '../../../src/api/paxos.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'

const weights = {
  /** Starts a round, and asks `count` nodes for their promise. */
  prepare: 2,
  /** Delivers a late `prepare`. */
  promise: 1,
  /** Sends an entry to `count` nodes, which accept it carefully, and tells them what is decided. */
  propose: 8,
  /** Each of the next three delivers an earlier accept message. */
  accept: 2,
  acceptUnchecked: 4,
  acceptInOldRound: 2,
  flushState: 1,
  trim: 2,
  compact: 3,
  /** Delivers an earlier snapshot, after which the node stands for election if `count` is even. */
  install: 4,
  crash: 2,
  /** Joins the latest round, applies what that has decided, and crashes before the batch has resolved. */
  crashInNewRound: 2,
  /** Delivers an earlier snapshot, and crashes right before the write that installs it. */
  crashInInstallation: 2,
}

interface Step {
  readonly kind: keyof typeof weights
  readonly node: number
  /** Selects a round or a message, counted from the latest. */
  readonly back: number
  readonly count: number
}

const step: fc.Arbitrary<Step> = fc.record({
  kind: fc.constantFrom(
    ...Object.entries(weights).flatMap(([kind, weight]) =>
      Array<Step['kind']>(weight).fill(kind as Step['kind']),
    ),
  ),
  node: fc.nat(2),
  back: fc.constantFrom(0, 0, 0, 1, 1, 2, 3, 5),
  count: fc.constantFrom(2, 2, 2, 1, 3),
})

const rareStates = [
  'Cannot shorten log',
  'Cannot accept entries in round',
  'would leave a gap',
  'Cannot trim log',
  'an installation keeps later entries',
  'an installation raises the promise',
  'an installed node takes part in an election',
  'a recovery restores a snapshot',
  'a recovery raises the decided index',
  'a recovery finds a snapshot that is not installed',
  'a state on disk applies entries before their batch has resolved',
] as const
const reached = new Set<(typeof rareStates)[number]>()

interface Round {
  readonly ballot: Ballot
  readonly promises: Map<Node, { readonly round: number; readonly log: readonly string[] }>
  readonly acknowledged: Map<Node, number>
  /** The leader's log, once it has a quorum of promises. */
  log?: string[]
  decided: number
}

/** The leader's log from `from` to what was then its end. */
interface Accept {
  readonly round: Round
  readonly from: number
  readonly entries: readonly string[]
}

interface Snapshot {
  readonly info: PaxosLeaderSnapshot
  readonly data: Uint8Array
}

class Node {
  disk: SimulatedDisk
  storage!: PaxosStorage<string>
  state: string[] = []
  /** What a state machine on disk has flushed, or `undefined` if the machine is in memory. */
  flushed: string[] | undefined

  constructor(seed: number, hasMachineOnDisk: boolean) {
    this.disk = modelDisk({ seed })
    this.flushed = hasMachineOnDisk ? [] : undefined
  }

  get promise(): number {
    return this.storage.getPromise()?.n ?? 0
  }

  get round(): number {
    return this.storage.getAcceptedRound()?.n ?? 0
  }

  async start(): Promise<void> {
    const storage = PaxosStorage.open<string>('/node', {
      fileSystem: this.disk,
      create: true,
      segmentBytes: 32_768,
    })
    this.storage = storage
    if (this.flushed)
      storage.attachStateMachine({ durableApplied: () => ({ upTo: this.flushed?.length ?? 0 }) })
    const decided = storage.getDecidedIdx()
    const hasUninstalled = () => storage.snapshots.list().some(({ index }) => index > storage.getDecidedIdx())
    if (hasUninstalled()) reached.add('a recovery finds a snapshot that is not installed')
    const { snapshot, replayFrom } = await storage.recover()
    assert(!hasUninstalled(), 'a later trim could rely on a snapshot that is not installed')
    this.state = [...(this.flushed ?? [])]
    if (snapshot) await this.restore(snapshot)
    assert.equal(replayFrom, this.state.length)
    if (snapshot) reached.add('a recovery restores a snapshot')
    if (storage.getDecidedIdx() > decided) reached.add('a recovery raises the decided index')
    this.apply()
  }

  async restore({ id }: PaxosSnapshotInfo): Promise<void> {
    this.state = (await json(this.storage.snapshots.open(id))) as string[]
    this.flushState()
  }

  apply(upTo = this.storage.getDecidedIdx()): void {
    this.state.push(...this.storage.getEntries(this.state.length, upTo))
  }

  flushState(): void {
    this.flushed &&= [...this.state]
  }
}

class Cluster {
  readonly nodes: readonly Node[]
  /** The ballot of the round at position `i` has the number `i + 1`. */
  readonly #rounds: Round[] = []
  readonly #accepts: Accept[] = []
  readonly #snapshots: Snapshot[] = []
  #chosen: readonly string[] = []

  constructor(seed: number) {
    this.nodes = [0, 1, 2].map((at) => new Node(seed + at, (seed + at) % 2 === 0))
  }

  async run({ kind, node: first, back, count }: Step): Promise<void> {
    const nodes = [...this.nodes.slice(first), ...this.nodes.slice(0, first)]
    const node = nodes[0] as Node
    const pick = <T>(list: readonly T[]) => list.at(-1 - (back % Math.max(1, list.length)))
    if (kind === 'prepare') await this.#prepare(nodes.slice(0, count))
    if (kind === 'promise') await this.#promise(node, pick(this.#rounds))
    if (kind === 'propose') await this.#propose(nodes.slice(0, count), back)
    if (kind === 'accept') await this.#accept(node, pick(this.#accepts))
    if (kind === 'acceptUnchecked') await this.#acceptUnchecked(node, pick(this.#accepts))
    if (kind === 'acceptInOldRound') await this.#acceptInOldRound(node)
    if (kind === 'flushState') node.flushState()
    if (kind === 'trim') await unlessRefused(() => node.storage.trim(node.state.length))
    if (kind === 'compact') await this.#compact(node, count === 2)
    if (
      kind === 'install' &&
      (await this.#install(node, pick(this.#snapshots), back % 2 === 1)) &&
      count === 2
    ) {
      await this.#prepare(nodes.slice(0, 2))
      reached.add('an installed node takes part in an election')
    }
    if (kind === 'crash') await this.crash(node)
    if (kind === 'crashInNewRound') await this.#crashInNewRound(node, count)
    if (kind === 'crashInInstallation') await this.#crashInInstallation(node, pick(this.#snapshots))
    for (const each of this.nodes) this.#check(each)
  }

  async crash(node: Node, image = node.disk.crash()): Promise<void> {
    node.disk = image
    await node.start()
    this.#check(node)
  }

  async #prepare(nodes: readonly Node[]): Promise<void> {
    const ballot = { ...zeroBallot, n: this.#rounds.length + 1 }
    const round = { ballot, promises: new Map(), acknowledged: new Map(), decided: 0 }
    this.#rounds.push(round)
    for (const node of nodes) await this.#promise(node, round)
  }

  async #promise(node: Node, round: Round | undefined): Promise<void> {
    if (round === undefined || round.ballot.n < node.promise) return
    await node.storage.batch(() => node.storage.setPromise(round.ballot))
    round.promises.set(node, { round: node.round, log: this.#logOf(node) })
    if (round.log !== undefined || round.promises.size < 2) return
    const [best] = [...round.promises.values()].sort(
      (a, b) => b.round - a.round || b.log.length - a.log.length,
    )
    const log = [...(best?.log ?? [])]
    for (const { log: earlier = [], decided } of this.#rounds.slice(0, round.ballot.n - 1))
      assert.deepEqual(log.slice(0, decided), earlier.slice(0, decided), 'a new leader lacks a chosen entry')
    round.log = log
    this.#accepts.push({ round, from: 0, entries: [...log] }, { round, from: log.length, entries: [] })
  }

  /** @param back With a high value, a deposed leader proposes. */
  async #propose(nodes: readonly Node[], back: number): Promise<void> {
    const round = this.#rounds.filter(({ log }) => log !== undefined).at(back > 2 ? -2 : -1)
    if (round?.log === undefined) return
    const from = round.log.push(`entry ${this.#accepts.length}`) - 1
    const whole = { round, from: 0, entries: [...round.log] }
    this.#accepts.push(whole, { round, from, entries: round.log.slice(from) })
    for (const node of nodes) await this.#accept(node, whole)
    for (const node of nodes) {
      const { storage } = node
      if (node.round !== round.ballot.n) continue
      storage.setDecidedIdx(Math.max(storage.getDecidedIdx(), Math.min(round.decided, storage.nextIndex)))
      node.apply()
    }
  }

  /** Follows the rule of `examples/acceptor`. In a new round, the message has the leader's whole suffix. */
  async #accept(node: Node, message: Accept | undefined): Promise<void> {
    if (message === undefined || message.round.ballot.n < node.promise) return
    const { storage } = node
    const { ballot } = message.round
    const isNewRound = ballot.n > node.round
    const agreed = isNewRound ? storage.getDecidedIdx() : storage.nextIndex
    if (message.from > agreed) return
    const entries = message.entries.slice(agreed - message.from)
    await storage.batch(() => {
      if (!isNewRound) storage.appendEntries(entries)
      else
        storage.writeAtomically([
          { kind: 'setPromise', ballot },
          { kind: 'setAcceptedRound', ballot },
          { kind: 'appendOnPrefix', from: agreed, entries },
        ])
    })
    this.#acknowledge(node, message)
  }

  async #acceptUnchecked(node: Node, message: Accept | undefined): Promise<void> {
    if (message === undefined) return
    const { storage } = node
    const { round, from, entries } = message
    const { ballot } = round
    // No storage can know whether an undecided entry of an old round agrees with the new leader's.
    if (ballot.n > node.round && storage.getDecidedIdx() < from && from <= storage.nextIndex) return
    const write = () =>
      storage.writeAtomically([
        { kind: 'setPromise', ballot },
        { kind: 'setAcceptedRound', ballot },
        { kind: 'appendOnPrefix', from, entries },
      ])
    if (await unlessRefused(() => storage.batch(write))) this.#acknowledge(node, message)
  }

  /** Compares a message with the accepted round instead of the promise. */
  async #acceptInOldRound(node: Node): Promise<void> {
    const { storage } = node
    const round = this.#rounds[node.round - 1]
    if (round?.log === undefined || round.log.length < storage.nextIndex) return
    round.log.push(`late entry ${round.log.length}`)
    const message = { round, from: storage.nextIndex, entries: round.log.slice(storage.nextIndex) }
    this.#accepts.push(message)
    if (await unlessRefused(() => storage.batch(() => storage.appendEntries(message.entries))))
      this.#acknowledge(node, message)
  }

  /**
   * Skips the entries that the node already has, so they stay durable, and the state may apply them at once.
   *
   * @param position Whether the decided index is written before the round (1), with it (2) or after it (3).
   */
  async #crashInNewRound(node: Node, position: number): Promise<void> {
    const round = this.#rounds.findLast(({ log }) => log !== undefined)
    if (round?.log === undefined || round.ballot.n < node.promise || round.ballot.n === node.round) return
    const { storage } = node
    const { ballot, log } = round
    const [decided, own] = [storage.getDecidedIdx(), this.#logOf(node)]
    let from = decided
    while (from < own.length && own[from] === log[from]) from += 1
    const begin: PaxosOp<string, unknown>[] = [
      { kind: 'setPromise', ballot },
      { kind: 'setAcceptedRound', ballot },
      { kind: 'appendOnPrefix', from, entries: log.slice(from) },
    ]
    const index = Math.max(decided, Math.min(round.decided, from))
    const batch = storage.batch(() => {
      if (position === 1) storage.setDecidedIdx(index)
      storage.writeAtomically(position === 2 ? [...begin, { kind: 'setDecidedIdx', index }] : begin)
    })
    if (position === 3) storage.setDecidedIdx(index)
    node.apply(Math.max(decided, Math.min(index, storage.logStore.durableIndex)))
    node.flushState()
    if ((node.flushed?.length ?? 0) > decided)
      reached.add('a state on disk applies entries before their batch has resolved')
    await Promise.all([this.crash(node), batch])
    if (node.storage.getDecidedIdx() > decided)
      assert.equal(node.round, ballot.n, 'the decided index is ahead of its round')
  }

  #acknowledge(node: Node, { round, from, entries }: Accept): void {
    const { acknowledged, ballot, log = [] } = round
    acknowledged.set(node, Math.max(acknowledged.get(node) ?? 0, from + entries.length))
    round.decided = [...acknowledged.values()].sort((a, b) => b - a)[1] ?? 0
    const chosen = log.slice(0, round.decided)
    for (const later of this.#rounds.slice(ballot.n))
      if (later.log)
        assert.deepEqual(later.log.slice(0, chosen.length), chosen, 'a later leader lacks a chosen entry')
    if (chosen.length > this.#chosen.length) this.#chosen = chosen
  }

  async #compact(node: Node, keepPrevious: boolean): Promise<void> {
    const { storage, state } = node
    await storage.compact({ upTo: state.length }, Buffer.from(JSON.stringify(state)), { keepPrevious })
    const info = storage.newestSnapshot() ?? assert.fail('a compaction has left no snapshot')
    const data = Buffer.from(JSON.stringify(await json(storage.snapshots.open(info.id))))
    this.#snapshots.push({ info: { ...info, ballot: storage.getPromise() ?? zeroBallot }, data })
  }

  /**
   * Returns whether the snapshot was needed.
   *
   * @param isBusy Whether the node handles each message as soon as the batch of the previous one has resolved.
   */
  async #install(node: Node, snapshot: Snapshot | undefined, isBusy: boolean): Promise<boolean> {
    if (snapshot === undefined) return false
    const { storage, promise, round } = node
    const { upTo, ballot } = snapshot.info
    const [decided, log] = [storage.getDecidedIdx(), this.#logOf(node)]
    let isSettled = false
    const installation = storage.installSnapshot(snapshot.info, snapshot.data).finally(() => {
      isSettled = true
    })
    while (!isSettled) {
      assert.equal(storage.nextIndex, log.length, 'a late entry would be appended at the wrong index')
      await (isBusy
        ? storage.batch(() => storage.setPromise(storage.getPromise() ?? zeroBallot))
        : setImmediate())
    }
    const installed = await installation
    assert.equal(installed !== undefined, upTo > decided)
    if (installed === undefined) return false
    await node.restore(installed)
    assert.deepEqual(
      [node.promise, node.round, storage.getDecidedIdx(), storage.getCompactedIdx(), storage.getSuffix(upTo)],
      [Math.max(promise, ballot.n), round, upTo, upTo, log.slice(upTo)],
    )
    if (log.length > upTo) reached.add('an installation keeps later entries')
    if (ballot.n > promise) reached.add('an installation raises the promise')
    return true
  }

  async #crashInInstallation(node: Node, snapshot: Snapshot | undefined): Promise<void> {
    const { disk, storage } = node
    if (snapshot === undefined || snapshot.info.upTo <= storage.getDecidedIdx()) return
    let image: SimulatedDisk | undefined
    disk.onCall = ({ syscall, path }) => {
      if (syscall === 'write' && path.includes('segment-')) image = disk.crash()
      return undefined
    }
    await storage.installSnapshot(snapshot.info, snapshot.data)
    disk.onCall = undefined
    await this.crash(node, image ?? assert.fail('the installation has not written to the log'))
  }

  #logOf({ state, storage }: Node): string[] {
    return [...state, ...storage.getSuffix(state.length)]
  }

  #check(node: Node): void {
    const { state, storage } = node
    assert.deepEqual(
      state,
      this.#chosen.slice(0, storage.getDecidedIdx()),
      'the state is not the decided one',
    )
    const { log: expected = [], acknowledged } = this.#rounds[node.round - 1] ?? {}
    assert(storage.nextIndex >= (acknowledged?.get(node) ?? 0), 'an acknowledged entry is lost')
    assert.deepEqual(storage.getSuffix(state.length), expected.slice(state.length, storage.nextIndex))
  }
}

/** Returns whether the storage has accepted the call. */
async function unlessRefused(call: () => unknown): Promise<boolean> {
  try {
    await call()
    return true
  } catch (error) {
    if (!(error instanceof HoldfastError) || error.reason !== 'invalid') throw error
    for (const state of rareStates) if (error.message.includes(state)) reached.add(state)
    return false
  }
}

const toSteps = (...steps: [Step['kind'], node: number, count?: number, back?: number][]): Step[] =>
  steps.map(([kind, node, count = 2, back = 0]) => ({ kind, node, count, back }))

/** Shrunk histories that fail without one check or step of the storage. Each follows the first election. */
const storedHistories: Record<string, Step[]> = {
  'a late message shortens the log': toSteps(['propose', 0], ['acceptUnchecked', 1, 2, 3]),
  'an old round takes entries': toSteps(
    ['propose', 0],
    ['prepare', 0],
    ['acceptInOldRound', 1],
    ['acceptInOldRound', 0],
  ),
  'an empty message comes from beyond the end': toSteps(
    ['propose', 2],
    ['prepare', 0],
    ['acceptUnchecked', 1],
  ),
  'nothing covers a trim': toSteps(['propose', 0], ['trim', 0], ['prepare', 0]),
  'an election follows an installation': toSteps(['propose', 0], ['compact', 0], ['install', 2]),
  'a crash loses the decided index': toSteps(['propose', 0], ['flushState', 0]),
  'a batch is running when an installation writes': toSteps(
    ['propose', 0],
    ['compact', 0],
    ['install', 2, 1, 1],
  ),
  'a crash interrupts an installation': toSteps(['propose', 0], ['compact', 0], ['crashInInstallation', 2]),
  ...Object.fromEntries(
    [1, 2, 3].map((position) => [
      `a crash interrupts a new round with the decided index at position ${position}`,
      toSteps(
        ['propose', 0, 1],
        ['accept', 1],
        ['prepare', 1],
        ['propose', 1],
        ['crashInNewRound', 0, position],
      ),
    ]),
  ),
}

test('no chosen entry is lost when messages are repeated, late and reordered', async () => {
  const property = fc.property(
    fc.array(step, { maxLength: 40, size: 'max' }),
    fc.nat(),
    async (steps, seed) => {
      const cluster = new Cluster(seed)
      for (const node of cluster.nodes) await node.start()
      for (const each of [...toSteps(['prepare', 0]), ...steps]) await cluster.run(each)
      for (const node of cluster.nodes) await cluster.crash(node)
    },
  )
  const examples = Object.values(storedHistories).map((steps): [Step[], number] => [steps, 0])
  await assertReaching(property, propertyParameters(10, examples), () =>
    rareStates.filter((state) => !reached.has(state)),
  )
})
