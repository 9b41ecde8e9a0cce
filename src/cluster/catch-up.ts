/** Brings lagging followers up to date: sends snapshots, and keeps the log that follows them. */
import { encodeFields } from '../codec/index.ts'
import type { EngineMessage } from '../engines/index.ts'
import type { OutgoingSnapshot } from '../replica/index.ts'
import type { MemberContext } from './member-context.ts'
import type { Peers } from './peers.ts'

const transferRetryMs = 500

export class CatchUp {
  readonly #context: MemberContext
  readonly #peers: Peers
  /** Index of the last snapshot sent to each follower that has not caught up since. */
  readonly #sentIndexes = new Map<number, number>()
  /** The purges requested within the last `maxRetainedLogBytes` of log, oldest first. */
  readonly #purges: { readonly index: number; readonly logBytes: number }[] = []
  /**
   * The leader's applied index, sampled once per election timeout. A member must reach the older sample to
   * count as caught up.
   */
  #samples: readonly [older: number, newer: number] | undefined
  #outgoing: OutgoingSnapshot | undefined
  /** The tick before which no snapshot is offered, because one is being written or has just failed. */
  #retryAt = 0

  constructor(context: MemberContext, peers: Peers) {
    this.#context = context
    this.#peers = peers
  }

  tick(): void {
    const { ticks, electionTicks } = this.#context
    const applied = this.#leaderApplied()
    if (applied === undefined) this.#samples = undefined
    else if (this.#samples === undefined || ticks % electionTicks === 0)
      this.#samples = [this.#samples?.[1] ?? applied, applied]
  }

  /** Returns whether a member has the current membership and trails by two election timeouts at most. */
  isCaughtUp(member: number): boolean {
    const { id, replica, membership } = this.#context
    const applied = member === id ? replica.applied.index : (this.#peers.lastReport(member)?.applied ?? 0)
    return applied >= Math.max(membership.index, this.#samples?.[0] ?? this.#leaderApplied() ?? 0)
  }

  /**
   * Lowers a purge index to keep the entries that followers need, up to the retention limit. A follower
   * counts if it is reachable or is catching up from a snapshot, because loading one can block its event loop
   * for longer than the failure detector waits.
   */
  limitPurge(index: number, logBytes: number): number {
    const { engine, storage, maxRetainedLogBytes } = this.#context
    const purges = this.#purges
    purges.push({ index, logBytes })
    const overdue = purges.findLast((purge) => logBytes - purge.logBytes >= maxRetainedLogBytes)
    const floor = Math.max(storage.log.purgeBoundary.index, overdue?.index ?? 0)
    const progress = engine.progress()
    for (const [id, sentIndex] of this.#sentIndexes)
      if ((progress.get(id) ?? Number.POSITIVE_INFINITY) >= Math.max(index, sentIndex))
        this.#sentIndexes.delete(id)
    const needed = [...progress]
      .filter(([id]) => this.#peers.isReachable(id) || this.#sentIndexes.has(id))
      .map(([id, matchIndex]) => Math.max(matchIndex, this.#sentIndexes.get(id) ?? 0))
    const limit = Math.min(index, ...needed.filter((neededAfter) => neededAfter >= floor))
    purges.splice(0, purges.findLastIndex((purge) => purge.index <= limit) + 1)
    return limit
  }

  /** Returns the snapshot to send. If none is suitable, starts writing one. The engine asks again. */
  snapshotToSend(): OutgoingSnapshot | undefined {
    const { replica, ticks } = this.#context
    if (ticks < this.#retryAt) return undefined
    this.#outgoing = replica.sendSnapshot()
    if (this.#outgoing === undefined) void this.#writeSnapshot()
    return this.#outgoing
  }

  async sendSnapshot({ to: peer, snapshot: index, data }: EngineMessage): Promise<void> {
    const { transport, engine, waits, emit, input } = this.#context
    let isReceived = false
    // A stalled follower may still be installing an earlier snapshot, and further ones would fill its disk.
    if (this.#outgoing?.info.index === index && this.#peers.isAvailable(peer)) {
      const { offer, info, read } = this.#outgoing
      this.#sentIndexes.set(peer, index)
      try {
        await transport.sendSnapshot(
          peer,
          this.#peers.frame('snapshot', encodeFields([offer, data])),
          info.bytes,
          read,
        )
        isReceived = true
        emit({ kind: 'snapshot-sent', peer, index })
      } catch (error) {
        emit({ kind: 'snapshot-sent', peer, index, error })
        // Delay the failure report, because the engine retries with the next heartbeat after it.
        await waits.until(() => this.#context.isClosing, { timeoutMs: transferRetryMs })
      }
    }
    input(() => engine.snapshotSent(peer, isReceived))
  }

  async #writeSnapshot(): Promise<void> {
    this.#retryAt = Number.POSITIVE_INFINITY
    // The replica reports a failure to the observer.
    const [{ status }] = await Promise.allSettled([this.#context.replica.takeSnapshot()])
    this.#retryAt = status === 'fulfilled' ? 0 : this.#context.ticks + this.#context.electionTicks
  }

  #leaderApplied(): number | undefined {
    const { id, raft, replica } = this.#context
    return raft.leader === id ? replica.applied.index : this.#peers.lastReport(raft.leader ?? 0)?.applied
  }
}
