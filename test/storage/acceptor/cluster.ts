/**
 * A minimal engine around acceptors, and its network. Nothing moves unless the caller delivers it. The engine
 * is as careless as the API allows: it overlaps its calls, never clears its maps of replies, and answers
 * every message.
 */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import { isDeepStrictEqual } from 'node:util'
import { SimulatedDisk } from 'holdfast/disk'
import { nextTurn } from 'holdfast/internal'
import type { Ballot, MessageLimit, PaxosLeaderSnapshot, PaxosMessage } from 'holdfast/paxos'
import { Node, type NodeSettings, type RareState, type World } from './node.ts'
import { isSame, Oracle } from './oracle.ts'

export interface ClusterSettings {
  readonly seed: number
  readonly nodes: readonly Omit<NodeSettings, 'address'>[]
  /** The quorum of `decide`. That of `adopt` is the smallest that intersects it. */
  readonly acceptQuorum: number
  readonly hasOneNodeId: boolean
  readonly delayTicks: number
}

type Message =
  PaxosMessage | { readonly kind: 'snapshot'; readonly info: PaxosLeaderSnapshot; readonly data: Uint8Array }

export interface Envelope {
  readonly from: number
  readonly to: number
  readonly message: Message
}

export class Cluster implements World {
  readonly oracle: Oracle
  readonly reached: Set<RareState>
  readonly nodes: Node[] = []
  readonly inFlight: Envelope[] = []
  /** Every message so far, for repeating it. */
  readonly sent: Envelope[] = []
  /** Returns the limit of the next message. */
  limit: () => MessageLimit = () => ({})
  readonly #settings: ClusterSettings
  readonly #tasks = new Map<Promise<void>, Node>()
  #failure: { readonly error: unknown } | undefined
  #commands = 0

  constructor(settings: ClusterSettings, reached: Set<RareState>) {
    this.#settings = settings
    this.reached = reached
    const limits = settings.nodes.map(({ maxUndecidedBytes }) => maxUndecidedBytes)
    this.oracle = new Oracle(settings.acceptQuorum, Math.max(...limits))
  }

  /** Identifies every byte that was sent, and the number of flushes. */
  get digest(): string {
    const flushes = this.nodes.map(({ disk }) => disk.flushes)
    return createHash('sha256')
      .update(JSON.stringify([this.sent, flushes]))
      .digest('hex')
  }

  node(address: number): Node {
    return this.nodes[address % this.nodes.length] as Node
  }

  async open(): Promise<void> {
    const { seed, nodes, delayTicks } = this.#settings
    for (const [address, settings] of nodes.entries()) {
      const rules = seed % 2 === 1 ? 'windows' : 'posix'
      const disk = new SimulatedDisk({ seed: seed + address, delayTicks, rules })
      this.nodes.push(new Node(this, { ...settings, address }, { disk }))
      await this.node(address).open()
    }
  }

  /** Starts a new process on each node whose process has ended. */
  async restartEnded(): Promise<void> {
    for (const [address, previous] of this.nodes.entries()) {
      if (previous.remains === undefined) continue
      const node = new Node(this, previous.settings, previous.remains)
      node.hasFaults = Number.isFinite(node.disk.capacityBytes)
      this.nodes[address] = node
      await node.open(previous)
    }
  }

  fail(error: unknown): void {
    this.#failure ??= { error }
  }

  /** Lets the disks run for some turns of the event loop, and throws the first failure of any call. */
  async wait(turns: number): Promise<void> {
    for (let turn = 0; turn < turns; turn++) await nextTurn()
    if (this.#failure) throw this.#failure.error
  }

  /** Waits for all calls, except those that a stalled disk holds up. */
  async settle(): Promise<void> {
    const isBusy = () => [...this.#tasks.values()].some((node) => node.isUp && !node.isStalled)
    for (let turns = 0; turns === 0 || isBusy(); turns++) {
      assert(turns < 10_000, 'a call never settles')
      await this.wait(1)
    }
  }

  /** Runs `task` in the background, unless the node is down. */
  start(node: Node, task: () => unknown): void {
    if (!node.isUp) return
    const running = (async () => void (await task()))()
      .catch((error: unknown) => this.fail(error))
      .finally(() => this.#tasks.delete(running))
    this.#tasks.set(running, node)
  }

  /** With `isHasty`, the engine asks for promises before its ballot is durable. */
  campaign(node: Node, isHasty = false): void {
    this.start(node, async () => {
      const prepare = node.campaign(this.#settings.hasOneNodeId ? 1 : node.settings.address)
      if (isHasty) this.heartbeat(node)
      this.#broadcast(node, await prepare)
    })
  }

  /** Appends a command of each size under the node's last ballot, or an empty entry for the size 0. */
  propose(node: Node, sizes: readonly number[], ballot = node.ballot): void {
    if (ballot === undefined) return
    const commands = sizes.map((size) => (size === 0 ? '' : `${this.#commands++}`.padEnd(size, '.')))
    this.start(node, async () => {
      const from = node.state.length
      const reply = node.append(ballot, commands)
      for (const to of this.nodes.keys())
        if (to !== node.settings.address) this.sendLog(node, to, ballot, from)
      this.#count(node, node.settings.address, await reply)
    })
  }

  /** A leader sends the end of its log, and a candidate repeats its `prepare`. */
  heartbeat(node: Node): void {
    const { acceptor, ballot } = node
    if (ballot === undefined) return
    this.start(node, () =>
      node.call(() => {
        if (!acceptor.isLeader) return this.#broadcast(node, { kind: 'prepare', ballot })
        for (const to of this.nodes.keys()) this.sendLog(node, to, ballot, acceptor.length)
      }),
    )
  }

  sendLog(node: Node, to: number, ballot: Ballot, from: number): void {
    this.start(node, () =>
      node.call(() => {
        const message = node.acceptor.read(ballot, from, this.limit())
        if (message.kind === 'trimmed') this.sendSnapshot(node, to)
        else this.#send(node, to, message)
      }),
    )
  }

  sendSnapshot(node: Node, to: number): void {
    this.start(node, () =>
      node.call(async () => {
        const info = node.acceptor.newestSnapshot()
        if (info === undefined) return
        const data = await buffer(node.acceptor.snapshots.open(info.id))
        this.#send(node, to, { kind: 'snapshot', info, data })
      }),
    )
  }

  compact(node: Node, keepPrevious: boolean): void {
    this.start(node, () => node.call(() => node.applier.compact({ keepPrevious })))
  }

  deliver({ from, to, message }: Envelope): void {
    const node = this.node(to)
    this.start(node, async () => {
      if (message.kind === 'prepare') this.#send(node, from, await node.prepare(message.ballot))
      else if (message.kind === 'behind') this.sendLog(node, from, message.ballot, message.from)
      else if (message.kind === 'entries') {
        const reply = await node.accept(message)
        this.#send(node, from, reply)
        if (reply?.kind === 'accepted' && !isSame(message.round, message.ballot)) this.heartbeat(node)
      } else if (message.kind === 'snapshot') {
        const { ballot, upTo } = message.info
        if (await node.install(message.info, message.data))
          this.#send(node, from, { kind: 'behind', ballot, from: upTo })
      } else if (message.kind === 'promised') {
        node.promises.set(from, message)
        const quorum = this.nodes.length + 1 - this.#settings.acceptQuorum
        await node.call(() => {
          const adopted = node.adopt(message.ballot, quorum)
          if (adopted) this.#send(node, adopted.source, adopted.request)
        })
      } else this.#count(node, from, message)
    })
  }

  /** Delivers the messages in flight that pass `filter`, loses the others, and waits for the answers. */
  async exchange(filter: (envelope: Envelope) => boolean = () => true): Promise<void> {
    for (const envelope of this.inFlight.splice(0)) if (filter(envelope)) this.deliver(envelope)
    await this.settle()
  }

  /** Exchanges messages until none is left. */
  async drain(filter?: (envelope: Envelope) => boolean): Promise<void> {
    await this.settle()
    for (let rounds = 0; this.inFlight.length > 0; rounds++) {
      assert(rounds < 50 + 4 * this.#commands + 4 * this.oracle.chosen.length, 'the messages never end')
      await this.exchange(filter)
    }
  }

  #count(node: Node, from: number, reply: PaxosMessage | undefined): void {
    if (reply === undefined) return
    node.replies.set(from, reply)
    this.start(node, () =>
      node.call(() => {
        const { acceptor } = node
        node.decide(reply.ballot, this.#settings.acceptQuorum)
        if (reply.kind === 'accepted' && acceptor.isLeader && reply.length < acceptor.length)
          this.sendLog(node, from, reply.ballot, reply.length)
      }),
    )
  }

  #broadcast(node: Node, message: Message | undefined): void {
    for (const to of this.nodes.keys()) this.#send(node, to, message)
  }

  #send(node: Node, to: number, message: Message | undefined): void {
    if (message === undefined || !node.isUp) return
    const envelope = { from: node.settings.address, to, message }
    this.sent.push(envelope)
    // Otherwise each answer to a duplicate would start a stream of its own.
    if (!this.inFlight.some((other) => other.to === to && isDeepStrictEqual(other, envelope)))
      this.inFlight.push(envelope)
  }
}
