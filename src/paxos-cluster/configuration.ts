/** One OmniPaxos instance with its peer sessions. It is discarded at a stop sign or after a failed write. */
import { createHash } from 'node:crypto'
import { CorruptionError, FormatVersionError } from '../base/index.ts'
import type { OmniPaxos, StartOmniPaxos } from '../engines/index.ts'
import type { PaxosStorage } from '../paxos/index.ts'
import type { Replica } from '../replica/index.ts'
import { SessionLink } from './link.ts'
import { MalformedMessageError, type Packet, type PacketInit } from './packet.ts'
import { changeRoster, type Roster, rosterChangeCodec, sortedIds } from './roster.ts'
import { storedPromise, storedStart } from './store.ts'

/** The heartbeat round grows by its initial length for every period of this many ticks without a leader. */
const backoffTicks = 20
const maxBackoffs = 5
/** Half the range of the engine's indexes, which restart with each configuration. */
const maxEntries = 2 ** 31

export interface ConfigurationDeps {
  readonly id: number
  readonly roster: Roster
  readonly storage: PaxosStorage<Uint8Array>
  readonly replica: Replica<never, unknown>
  readonly startEngine: StartOmniPaxos
  readonly nextEpoch: () => number
  /** Holds a packet until the writes of the current step are durable. */
  readonly hold: (to: number, packet: PacketInit) => void
  readonly onMalformed: (error: MalformedMessageError) => void
}

interface PeerState {
  readonly link: SessionLink
  decidedIndex: number
  coveredIndex: number
  trimmedIndex: number
}

/** Construct it and call its methods inside `PaxosStorage.batch`. */
export class Configuration {
  /** The index up to which this member's durable snapshot or checkpoint covers the log. */
  coveredIndex = 0
  readonly #deps: ConfigurationDeps
  readonly #id: number
  readonly #baseIndex: number
  /** Hash of the member IDs. Founders that disagree on them would not have intersecting quorums. */
  readonly #fingerprint: number
  readonly #peers = new Map<number, PeerState>()
  readonly #engine: OmniPaxos
  readonly #forwarded: { readonly from: number; readonly entry: Uint8Array }[] = []
  #decidedIndex = 0
  #trimmedIndex = 0
  #leader: number | undefined
  #term = 0
  #leaderlessTicks = 0
  #skippedTicks = 0
  #isRenewing = false

  constructor(deps: ConfigurationDeps) {
    const { id, storage } = deps
    const nodes = sortedIds(deps.roster)
    this.#deps = deps
    this.#id = storedPromise(storage).configId
    // Include the previous stop sign, because the engine cannot trim to its index 0.
    this.#baseIndex = Math.max(storedStart(storage).index - 1, 0)
    this.#fingerprint = createHash('sha256').update(nodes.join()).digest().readUIntLE(0, 6)
    for (const peer of nodes)
      if (peer !== id)
        this.#peers.set(peer, {
          link: this.#createLink(peer),
          decidedIndex: 0,
          coveredIndex: 0,
          trimmedIndex: 0,
        })
    const send = (to: number, payload: Uint8Array, isHeartbeat: boolean): void => {
      const link = this.#peers.get(to)?.link
      // Heartbeats bypass the queue, so that a long synchronization does not cause an election.
      if (isHeartbeat) link?.transmit({ kind: 'heartbeat', payload })
      else link?.send('paxos', payload)
    }
    this.#engine = deps.startEngine({
      id,
      configurationId: this.#id,
      nodes,
      storage,
      baseIndex: this.#baseIndex,
      send,
    })
  }

  get leader(): number | undefined {
    return this.#leader
  }

  get term(): number {
    return this.#term
  }

  get unreachablePeers(): number {
    return [...this.#peers.values()].filter(({ link }) => !link.isConnected).length
  }

  /** On the leader, the number of decided entries that each peer lacks. */
  get followerLags(): Map<number, number> {
    return new Map(
      this.#followers.map(([id, peer]) => [id, Math.max(0, this.#decidedIndex - peer.decidedIndex)]),
    )
  }

  /** On the leader, the unreachable peers for which it retains entries. */
  get trimBlockedBy(): number[] {
    if (this.coveredIndex <= this.#trimmedIndex) return []
    return this.#followers
      .filter(([, peer]) => !peer.link.isConnected && peer.coveredIndex < this.coveredIndex)
      .map(([id]) => id)
  }

  receive(from: number, packet: Packet): void {
    const peer = this.#peers.get(from)
    if (peer === undefined || packet.configurationId !== this.#id || packet.senderEpoch === 0) return
    if (packet.fingerprint !== this.#fingerprint) {
      this.#deps.onMalformed(
        new MalformedMessageError(from, `it has other members in configuration ${this.#id}`),
      )
      return
    }
    peer.decidedIndex = packet.decidedIndex
    peer.coveredIndex = packet.coveredIndex
    peer.trimmedIndex = packet.trimmedIndex
    peer.link.receive(packet)
  }

  tick(): void {
    for (const { link } of this.#peers.values()) link.tick()
    this.#tickEngine()
    // A lagging peer can catch up only from entries, so keep every entry that any member may still need.
    const index = Math.min(this.coveredIndex, ...this.#followers.map(([, peer]) => peer.coveredIndex))
    // Repeat the trim for a peer that missed it, or whose log starts before that of a newly joined leader.
    const trimmed = Math.min(this.#trimmedIndex, ...this.#followers.map(([, peer]) => peer.trimmedIndex))
    if (this.#leader === this.#deps.id && index > trimmed) this.#engine.trim(index)
    this.#trimmedIndex = this.#deps.storage.getCompactedIdx()
    if (this.#leader === this.#deps.id && this.#decidedIndex - this.#baseIndex >= maxEntries)
      void this.#renew()
  }

  /** Ends a step: reports the leader and the decided index to the replica, and submits its proposals. */
  finishStep(): void {
    const { id, replica, storage } = this.#deps
    this.#updateLeader()
    for (const { from, entry } of this.#forwarded.splice(0)) this.#admitForwarded(from, entry)
    const link = this.#peers.get(this.#leader ?? 0)?.link
    if (this.#leader === id) replica.sendProposals((entry) => this.#admit(entry))
    else if (link) replica.sendProposals((entry) => link.send('proposal', entry))
    this.#decidedIndex = Math.min(storage.getDecidedIdx(), storage.log.nextIndex)
    replica.committed(this.#decidedIndex)
  }

  get #followers(): [number, PeerState][] {
    return this.#leader === this.#deps.id ? [...this.#peers] : []
  }

  get reachesQuorum(): boolean {
    return 2 * this.unreachablePeers < this.#deps.roster.members.size
  }

  /** OmniPaxos ignores late heartbeat replies, so without a backoff, slow members never elect a leader. */
  #tickEngine(): void {
    const change = this.#leader === undefined && this.reachesQuorum ? 1 : -0.1
    this.#leaderlessTicks = Math.min(Math.max(this.#leaderlessTicks + change, 0), maxBackoffs * backoffTicks)
    if (++this.#skippedTicks <= this.#leaderlessTicks / backoffTicks) return
    this.#skippedTicks = 0
    this.#engine.tick()
  }

  /** Proposes a stop sign that keeps the members. If that fails, a later tick retries it. */
  async #renew(): Promise<void> {
    if (this.#isRenewing) return
    this.#isRenewing = true
    await Promise.allSettled([this.#deps.replica.proposeMembership(rosterChangeCodec.encode({}))])
    this.#isRenewing = false
  }

  #createLink(peer: number): SessionLink {
    const { nextEpoch, hold, onMalformed } = this.#deps
    const link = new SessionLink({
      nextEpoch,
      onSessionChanged: () => this.#engine.sessionChanged(peer),
      transmit: (packet) =>
        hold(peer, {
          fingerprint: this.#fingerprint,
          decidedIndex: this.#decidedIndex,
          coveredIndex: this.coveredIndex,
          trimmedIndex: this.#trimmedIndex,
          ...packet,
        }),
      deliver: (kind, message) => {
        if (kind === 'proposal') this.#forwarded.push({ from: peer, entry: message })
        else if (!this.#engine.receive(peer, message)) {
          onMalformed(new MalformedMessageError(peer, 'it is not a valid OmniPaxos message'))
          link.reset()
        }
      },
    })
    return link
  }

  #updateLeader(): void {
    const { id, replica, storage } = this.#deps
    const { n, pid } = storedPromise(storage)
    const term = (this.#id - 1) * 1e10 + n * 100 + pid
    const elected = this.#engine.leader()
    // An OmniPaxos leader never steps down by itself when it loses its quorum.
    const leader = elected === id && !this.reachesQuorum ? undefined : elected
    if (leader === this.#leader && term === this.#term) return
    this.#leader = leader
    this.#term = term
    replica.leaderChanged(leader === id)
  }

  #admit(entry: Uint8Array): boolean {
    return this.#deps.replica.admit(entry, (data, change) => {
      if (change === undefined) return this.#engine.append(data)
      const next = this.#rosterAfter(change)
      // Every replica will reject an invalid change, so it needs no stop sign.
      if (typeof next === 'string') return this.#engine.append(data)
      const nextConfig = { configurationId: this.#id + 1, nodes: sortedIds(next) }
      return this.#engine.reconfigure({ nextConfig, metadata: data })
    })
  }

  #rosterAfter(change: Uint8Array): Roster | string {
    const { roster, storage } = this.#deps
    try {
      return changeRoster(roster, rosterChangeCodec.decode(change))
    } catch (cause) {
      throw new CorruptionError({ log: storage.log.name }, 'a proposed membership change is invalid', {
        cause,
      })
    }
  }

  #admitForwarded(from: number, entry: Uint8Array): void {
    try {
      this.#admit(entry)
    } catch (cause) {
      if (!(cause instanceof CorruptionError || cause instanceof FormatVersionError)) throw cause
      this.#deps.onMalformed(
        new MalformedMessageError(from, 'it is not a valid proposal or membership change', { cause }),
      )
    }
  }
}
