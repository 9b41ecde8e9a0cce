/** Decodes what the messages of a member's engine claim, and checks that against its disk as they are sent. */
import assert from 'node:assert/strict'
import type { Protocol } from 'holdfast/internal'
import { DurableStore, formatBreach, stateOf, storeDirectory } from 'holdfast/internal/simulation'
import type { Ballot } from 'holdfast/paxos'
import type { PaxosClaim, RaftClaim } from 'holdfast/simulation'
import type { ProtocolStore } from '../context/driver.ts'
import { decodeMessage } from '../context/message.ts'
import { decodeRaftMessage, raftMessageTypes } from '../engines/index.ts'
import { decodePacket } from '../paxos/packet.ts'
import { PaxosStore } from '../paxos/store.ts'
import type { MonitoredHost } from './world.ts'

/** The length that precedes the engine's own encoding of a message. */
const paxosLengthBytes = 4
/** Variants of `PaxosMsg` in OmniPaxos. */
const paxosTypes = { prepare: 1, promise: 2, accepted: 5 } as const

export class MemberClaims {
  readonly #host: MonitoredHost
  readonly #durable: DurableStore
  /** The Paxos packets that continue a fragment, and so do not start with the header of a message. */
  readonly #continuations = new Set<string>()

  constructor(host: MonitoredHost) {
    this.#host = host
    this.#durable = new DurableStore(host.volume.disk, storeDirectory, host.world.schedule.tuning.protocol)
  }

  check(to: number, bytes: Uint8Array, store: ProtocolStore): void {
    const { id, world } = this.#host
    const message = decodeMessage(bytes)
    if (message?.kind !== 'engine') return
    const claim =
      store instanceof PaxosStore ? this.#paxosClaim(to, message.body, store) : raftClaim(to, message.body)
    if (claim === undefined) return
    world.report.claims += 1
    const breach = this.#durable.findBreach(
      claim,
      store instanceof PaxosStore ? stateOf(store.storage) : undefined,
    )
    if (breach) world.history.fail(`member ${id} ${formatBreach(claim, breach, `to member ${to}`)}`)
  }

  /** OmniPaxos messages are encoded with postcard, which writes the fields in order as varints. */
  #paxosClaim(to: number, body: Uint8Array, store: PaxosStore): PaxosClaim | undefined {
    const packet = decodePacket(body)
    if (packet?.kind !== 'paxos' && packet?.kind !== 'fragment') return undefined
    const { configurationId, senderEpoch, receiverEpoch, sequence } = packet
    const session = `${to} ${senderEpoch} ${receiverEpoch}`
    if (packet.kind === 'fragment') this.#continuations.add(`${session} ${sequence + 1}`)
    if (this.#continuations.has(`${session} ${sequence}`)) return undefined
    const reader = new VarintReader(packet.payload.subarray(paxosLengthBytes))
    const [_variant, _from, _to, type] = [reader.next(), reader.next(), reader.next(), reader.next()]
    const readBallot = (): Ballot => {
      const [_configId, n, priority, pid] = [reader.next(), reader.next(), reader.next(), reader.next()]
      return { configId: configurationId, n, priority, pid }
    }
    // The engine counts from the start of its configuration.
    const readIndex = (): number => store.startIndex + reader.next()
    if (type === paxosTypes.prepare) return { promise: readBallot() }
    if (type === paxosTypes.accepted) {
      const round = readBallot()
      return { promise: round, acceptedRound: round, entries: readIndex() }
    }
    if (type !== paxosTypes.promise) return undefined
    const [promise, acceptedRound, _decided, entries] = [readBallot(), readBallot(), readIndex(), readIndex()]
    return { promise, acceptedRound, entries }
  }
}

export function kindOf(bytes: Uint8Array, protocol: Protocol): string {
  const message = decodeMessage(bytes)
  if (message?.kind !== 'engine') return `${message?.kind}`
  return `${protocol === 'raft' ? decodeRaftMessage(message.body)?.type : decodePacket(message.body)?.kind}`
}

/** A request for votes claims nothing, because a candidate counts its own vote only once that is durable. */
function raftClaim(to: number, body: Uint8Array): RaftClaim | undefined {
  const { type, term, index, isRejected } = decodeRaftMessage(body) ?? assert.fail('a message is well-formed')
  if (type === raftMessageTypes.voteResponse) return { term, vote: isRejected ? undefined : to }
  if (type === raftMessageTypes.appendResponse) return { term, entries: isRejected ? undefined : index }
  return type === raftMessageTypes.append || type === raftMessageTypes.heartbeat ? { term } : undefined
}

class VarintReader {
  #offset = 0
  readonly #bytes: Uint8Array

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  next(): number {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.#bytes[this.#offset++] ?? 0
      value += (byte % 128) * scale
      if (byte < 128) return value
    }
  }
}
