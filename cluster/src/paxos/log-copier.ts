/**
 * Copies decided entries between members, outside their engines. This is how a learner follows the log, and
 * how a voter catches up. OmniPaxos would send all missing entries in one message.
 *
 * The member that is behind asks for one piece at a time, so it sets the pace and keeps its progress, and a
 * source holds nothing for it. If the source has trimmed the entries, it sends a snapshot instead.
 */

import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import type { LogId } from 'holdfast/raft'
import type { MemberContext } from '../context/member-context.ts'
import type { MemberParts } from '../replication/driver-setup.ts'
import { type Control, decodeControl, encodeControl, type LogPosition } from './control.ts'
import type { DecidedLog, Piece, SnapshotOrigin } from './decided-log.ts'

/** Limit on the wait for a piece, in election timeouts. */
const maxPatienceTimeouts = 8
/** The cost of each kind of source. Every request that a peer leaves unanswered adds 1. */
const sourceCosts = { follower: 0, leader: 1, snapshot: 3 }

export interface LogCopierDeps extends MemberParts {
  readonly log: DecidedLog
  /** The size of a piece, unless the member fails to gain on its source. */
  readonly pieceBytes: number
  /** Limit on the decided entries in one message, whether it is a piece or from the engine. */
  readonly maxMessageBytes: number
}

interface Request {
  readonly source: number
  /** The tick at which the entries were first asked for. */
  readonly since: number
  /** The tick at which they are asked for again. */
  retryAt: number
  /** Whether the source has said that it is writing a snapshot. */
  isAnswered: boolean
}

export class LogCopier {
  /** The position that each peer has announced last. */
  readonly positions: Map<number, LogPosition> = new Map()
  readonly #context: MemberContext
  readonly #deps: LogCopierDeps
  /** The number of requests that each peer has left unanswered since it last sent anything. */
  readonly #timeouts = new Map<number, number>()
  #request: Request | undefined
  #patienceTicks: number
  #pieceBytes: number
  /** The number of entries by which the source was ahead after the last piece. */
  #lag = Number.POSITIVE_INFINITY
  /** What has arrived for the next step. */
  #piece: { readonly piece: Piece; readonly sourceIndex: number } | undefined
  #snapshot: { readonly index: number; readonly origin: SnapshotOrigin } | undefined

  constructor(context: MemberContext, deps: LogCopierDeps) {
    this.#context = context
    this.#deps = deps
    this.#patienceTicks = context.electionTicks
    this.#pieceBytes = deps.pieceBytes
  }

  /** The positions of the peers that this member can reach. */
  get reachable(): [number, LogPosition][] {
    return [...this.positions].filter(([id]) => this.#deps.peers.isReachable(id))
  }

  /** Whether a snapshot is waiting for {@link advance}. */
  get hasSnapshot(): boolean {
    return this.#snapshot !== undefined && this.#snapshot.index > this.#deps.log.decidedIndex
  }

  /** Answers a request. `position` is this member's own, which covers only durable decisions. */
  serve(peer: number, from: number, maxBytes: number, position: LogPosition): void {
    const { log, maxMessageBytes } = this.#deps
    if (from < log.storage.logStore.firstIndex) this.#sendSnapshot(peer)
    else if (from < position.decidedIndex) {
      const piece = log.readPiece(from, position.decidedIndex, Math.min(maxBytes, maxMessageBytes))
      this.#send(peer, { kind: 'piece', piece, position })
    }
  }

  receivePiece(piece: Piece, source: LogPosition): void {
    if (piece.from === this.#deps.log.decidedIndex) this.#piece = { piece, sourceIndex: source.decidedIndex }
  }

  /**
   * Handles a source's reply that it is still preparing a snapshot, by repeating the request on the next
   * tick. If this member waited longer, the source might trim its log past the new snapshot. If the request
   * timed out and went to other sources, each of them would prepare a snapshot too.
   */
  receiveWait(from: number): void {
    if (this.#request?.source !== from) return
    this.#request.isAnswered = true
    this.#request.retryAt = this.#context.ticks + 1
  }

  receiveSnapshot(from: number, incoming: IncomingSnapshot & LogId, data: Uint8Array): IncomingSnapshot {
    const message = decodeControl(data)
    if (message?.kind !== 'snapshot') throw new Error(`member ${from} sent a snapshot without its origin`)
    // A request to another source would replace this transfer, so make none while it is making progress.
    const withoutRetries = async (work: Promise<void>): Promise<void> => {
      const request = this.#request
      if (request) request.retryAt = Number.POSITIVE_INFINITY
      try {
        await work
      } finally {
        if (request) request.retryAt = this.#context.ticks + this.#patienceTicks
      }
    }
    return {
      offset: incoming.offset,
      write: (chunk) => withoutRetries(incoming.write(chunk)),
      finish: async () => {
        await withoutRetries(incoming.finish())
        this.#context.input(() => {
          if (incoming.index <= (this.#snapshot?.index ?? 0)) return
          this.#snapshot = { index: incoming.index, origin: message.origin }
        })
      },
    }
  }

  /**
   * Writes what has arrived, and asks for more. Call it in a step, while the engine is stopped.
   *
   * @returns Whether the log has reached its source, or no reachable peer is ahead.
   */
  advance(): boolean {
    const { log } = this.#deps
    const before = log.decidedIndex
    this.#installSnapshot()
    const received = this.#piece
    this.#piece = undefined
    if (received?.piece.from === log.decidedIndex) {
      log.writePiece(received.piece)
      this.#resizePieces(received.piece.entries.length, received.sourceIndex - log.decidedIndex)
    }
    if (log.decidedIndex > before) this.#endRequest()
    const hasSource = this.#fetch()
    return !hasSource || received?.sourceIndex === log.decidedIndex
  }

  /** Forgets the copy in progress, because the engine takes over. */
  stop(): void {
    this.#request = undefined
    this.#piece = undefined
    this.#timeouts.clear()
    this.#pieceBytes = this.#deps.pieceBytes
    this.#lag = Number.POSITIVE_INFINITY
  }

  #installSnapshot(): void {
    const { replica, emit } = this.#context
    const snapshot = this.hasSnapshot ? this.#snapshot : undefined
    if (snapshot === undefined) return
    const { index, origin } = snapshot
    this.#deps.log.skipTo(index, origin)
    // The replica reports its own failure.
    replica.install({ index, term: 0 }).then(
      () => emit({ kind: 'snapshot-installed', index }),
      () => undefined,
    )
  }

  /**
   * Adapts the size of the pieces to the link. Each piece takes a round trip, so on a link with high latency,
   * small pieces may not keep up with new writes. The size therefore doubles while the lag shrinks too
   * slowly. On a link with low bandwidth, larger pieces would only delay other messages, so the size is
   * halved when a piece takes an election timeout or longer.
   */
  #resizePieces(copied: number, lag: number): void {
    const { ticks, electionTicks } = this.#context
    const { pieceBytes, maxMessageBytes } = this.#deps
    const isSlow = ticks - (this.#request?.since ?? ticks) >= electionTicks
    const isGaining = lag === 0 || this.#lag - lag >= copied / 2
    this.#lag = lag
    if (isSlow) this.#pieceBytes = Math.max(this.#pieceBytes / 2, pieceBytes)
    else if (!isGaining) this.#pieceBytes = Math.min(2 * this.#pieceBytes, maxMessageBytes)
  }

  /**
   * Ends the current request, and lowers the request timeout toward twice the time that it took. The timeout
   * follows the speed of the link, because needless retries would slow down a slow link even further.
   */
  #endRequest(): void {
    const { ticks, electionTicks } = this.#context
    if (this.#request === undefined) return
    const tookTicks = ticks - this.#request.since
    this.#timeouts.delete(this.#request.source)
    this.#patienceTicks = Math.min(this.#patienceTicks, Math.max(2 * tookTicks, electionTicks))
    this.#request = undefined
  }

  /** Returns whether any reachable peer is ahead. */
  #fetch(): boolean {
    const { ticks, electionTicks } = this.#context
    const from = this.#deps.log.decidedIndex
    const sources = new Map(this.reachable.filter(([, { decidedIndex }]) => decidedIndex > from))
    const request = this.#request
    if (request !== undefined && sources.has(request.source)) {
      if (ticks < request.retryAt) return true
      if (!request.isAnswered) {
        this.#timeouts.set(request.source, (this.#timeouts.get(request.source) ?? 0) + 1)
        this.#patienceTicks = Math.min(2 * this.#patienceTicks, maxPatienceTimeouts * electionTicks)
      }
    }
    const costOf = ([id, { firstIndex, isLeader }]: [number, LogPosition]): number =>
      sourceCosts[firstIndex > from ? 'snapshot' : isLeader ? 'leader' : 'follower'] +
      (this.#timeouts.get(id) ?? 0)
    const [source] = [...sources].sort((a, b) => costOf(a) - costOf(b)).map(([id]) => id)
    if (source === undefined) return false
    const since = request?.since ?? ticks
    this.#request = { source, since, retryAt: ticks + this.#patienceTicks, isAnswered: false }
    this.#send(source, { kind: 'fetch', from, maxBytes: this.#pieceBytes })
    return true
  }

  #sendSnapshot(peer: number): void {
    const { catchUp } = this.#deps
    // The snapshot need not have the current membership, because the peer learns of later changes from the
    // entries that follow it. It must not predate this cluster's founding, however: a restore from backup
    // skips configuration ids, and the peer could not follow that jump by copying entries.
    if (catchUp.answer(peer, 'snapshot', this.#context.identity.current.bootstrapMembership?.index ?? 0))
      return
    if (catchUp.isPreparingSnapshot && !this.#context.isStalled) this.#send(peer, { kind: 'wait' })
  }

  #send(to: number, message: Control): void {
    this.#deps.peers.send(to, 'control', encodeControl(message))
  }
}
