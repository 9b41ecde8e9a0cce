/**
 * One OmniPaxos instance with its peer sessions. It is discarded at a stop sign, and when the member must copy
 * the log.
 */
import assert from 'node:assert/strict'
import type { MemberContext } from '../context/member-context.ts'
import { changeMembership, type MemberChange, votersOf } from '../context/membership.ts'
import type { OmniPaxos, StartOmniPaxos } from '../engines/index.ts'
import type { DecidedLog } from './decided-log.ts'
import { SessionLink } from './link.ts'
import type { Packet, PacketInit } from './packet.ts'
import type { RoundBackoff } from './round-backoff.ts'
import { startSoleVoter } from './sole-voter.ts'

/** The length of a heartbeat round, in election timeouts. An election takes two or three rounds. */
const roundTimeouts = 0.4

export interface ConfigurationDeps {
  readonly log: DecidedLog
  readonly startEngine: StartOmniPaxos
  readonly backoff: RoundBackoff
  /** Limit on the decided entries that the engine may send to a peer in one message. */
  readonly maxSyncBytes: number
  readonly nextEpoch: () => number
  /** Holds a packet until the writes of the current step are durable. */
  readonly hold: (to: number, packet: PacketInit) => void
  /** Called when a peer refuses to work with this member until it has caught up. */
  readonly onBehind: (peer: number) => void
}

/** Construct it and call its methods inside `PaxosStorage.batch`. */
export class Configuration {
  readonly #context: MemberContext
  readonly #deps: ConfigurationDeps
  readonly #id: number
  readonly #voters: readonly number[]
  readonly #links = new Map<number, SessionLink>()
  readonly #engine: OmniPaxos
  #admittedIndex = Number.POSITIVE_INFINITY

  constructor(context: MemberContext, deps: ConfigurationDeps) {
    const { id, membership, replica, electionTicks } = context
    const { log } = deps
    // Only a stop sign changes the voters, so every member finds the same ones.
    assert(replica.applied.index >= log.startIndex, 'the stop sign of the previous configuration is applied')
    this.#context = context
    this.#deps = deps
    this.#id = log.promise.configId
    this.#voters = votersOf(membership).sort((a, b) => a - b)
    for (const peer of this.#voters) if (peer !== id) this.#links.set(peer, this.#createLink(peer))
    const start = this.#voters.length === 1 ? startSoleVoter : deps.startEngine
    this.#engine = start({
      id,
      configurationId: this.#id,
      nodes: this.#voters,
      storage: log.storage,
      baseIndex: log.startIndex,
      roundTicks: Math.max(Math.round(roundTimeouts * electionTicks), 2),
      send: (to, chunks, isHeartbeat) => {
        const link = this.#links.get(to)
        // Heartbeats bypass the queue, so that a synchronization does not cause an election.
        if (isHeartbeat) link?.transmit({ kind: 'heartbeat', chunks })
        else link?.send('paxos', chunks)
      },
      admit: (peer, decidedIndex) => this.#admit(peer, decidedIndex),
    })
    for (const link of this.#links.values()) link.transmit({ kind: 'status' })
  }

  /** The leader with which this member is synchronized. It may be this member, even if it has no quorum. */
  get leader(): number | undefined {
    return this.#engine.leader()
  }

  /** The lowest decided index with which a peer has been admitted. */
  get admittedIndex(): number {
    return this.#admittedIndex
  }

  /** Returns whether this member has sessions with a quorum of which every peer satisfies `counts`. */
  reachesQuorum(counts: (peer: number) => boolean): boolean {
    const peers = [...this.#links].filter(([peer, link]) => link.isConnected && counts(peer))
    return peers.length + 1 > this.#voters.length / 2
  }

  receive(from: number, packet: Packet): void {
    if (packet.configurationId === this.#id) this.#links.get(from)?.receive(packet)
  }

  tick(): void {
    for (const link of this.#links.values()) link.tick()
    const isElectionDue = this.leader === undefined && this.reachesQuorum(() => true)
    if (this.#deps.backoff.tick(this.#deps.log.term, isElectionDue)) this.#engine.tick()
  }

  campaign(): void {
    this.#engine.campaign()
  }

  /** Appends an entry on the leader, as a stop sign if it may change the voters. */
  append(entry: Uint8Array, change: MemberChange | undefined): boolean {
    assert(this.leader === this.#context.id, 'only the leader appends')
    const removesVoter = change?.kind === 'remove' && this.#voters.includes(change.id)
    if (change?.kind !== 'promote' && !removesVoter) return this.#engine.append(entry)
    // These nodes only inform the tools. If the replicas reject the change, the voters stay the same.
    const nodes = votersOf(changeMembership(this.#context.membership, change, 0))
    return this.#engine.reconfigure({ nextConfig: { configurationId: this.#id + 1, nodes }, metadata: entry })
  }

  /**
   * Decides whether the engine may handle a peer's prepare or promise. The engine would answer with all the
   * entries that the peer lacks, in one message. A peer that is too far behind is therefore refused and told
   * to copy the log. It receives neither the entries nor this member's promise in an election.
   */
  #admit(peer: number, decidedIndex: number): boolean {
    const isAdmitted = this.#deps.log.isWithinReach(decidedIndex, this.#deps.maxSyncBytes)
    if (isAdmitted) this.#admittedIndex = Math.min(this.#admittedIndex, decidedIndex)
    else this.#links.get(peer)?.send('behind', [])
    return isAdmitted
  }

  #createLink(peer: number): SessionLink {
    const { nextEpoch, hold, onBehind } = this.#deps
    const link = new SessionLink({
      nextEpoch,
      maxSilentTicks: 2 * this.#context.electionTicks,
      onSessionChanged: () => this.#engine.sessionChanged(peer),
      transmit: (packet) => hold(peer, { configurationId: this.#id, ...packet }),
      deliver: (kind, message) => {
        if (kind === 'behind') onBehind(peer)
        // A message that is malformed is also lost, and the engine must learn of that.
        else if (!this.#engine.receive(peer, message)) link.reset()
      },
    })
    return link
  }
}
