/** Brings lagging followers up to date: sends snapshots, and keeps the log that follows them. */
import { encodeFields } from '../base/index.ts'
import type { MemberContext } from '../context/member-context.ts'
import type { Peers } from '../peers/peers.ts'
import type { OutgoingSnapshot } from '../replica/index.ts'

const firstRetryDelayMs = 500
const maxRetryDelayMs = 30_000

/** Whether a snapshot is meant for the peer's driver, or for its repair. */
type SnapshotKind = 'snapshot' | 'repair'

export class CatchUp {
  readonly #context: MemberContext
  readonly #peers: Peers
  /** Index of the last snapshot sent to each follower that has not caught up since. */
  readonly #sentIndexes = new Map<number, number>()
  /** The peers whose request is being answered. */
  readonly #recipients = new Set<number>()
  /** The wait after the next failed transfer, for each peer whose last transfer has failed. */
  readonly #retryDelaysMs = new Map<number, number>()
  /** The purges requested within the last `maxRetainedLogBytes` of log, oldest first. */
  readonly #purges: { readonly index: number; readonly logBytes: number }[] = []
  /**
   * The leader's applied index, sampled once per election timeout. A member must reach the older sample to
   * count as caught up.
   */
  #samples: readonly [older: number, newer: number] | undefined
  /** The tick before which no snapshot is offered, because one is being prepared or has just failed. */
  #retryAt = 0

  constructor(context: MemberContext, peers: Peers) {
    this.#context = context
    this.#peers = peers
  }

  get isPreparingSnapshot(): boolean {
    return this.#retryAt === Number.POSITIVE_INFINITY
  }

  tick(): void {
    const { ticks, electionTicks } = this.#context
    const applied = this.#leaderApplied()
    if (applied === undefined) this.#samples = undefined
    else if (this.#samples === undefined || ticks % electionTicks === 0)
      this.#samples = [this.#samples?.[1] ?? applied, applied]
  }

  /** Ends the backoff, because a peer that reconnects may have been restarted with more room. */
  connected(peer: number): void {
    this.#retryDelaysMs.delete(peer)
  }

  /** Returns whether a member has the current membership and trails by two election timeouts at most. */
  isCaughtUp(member: number): boolean {
    const { id, replica, membership } = this.#context
    const applied = member === id ? replica.applied.index : (this.#peers.lastReport(member)?.applied ?? 0)
    return applied >= Math.max(membership.index, this.#samples?.[0] ?? this.#leaderApplied() ?? 0)
  }

  /**
   * Lowers a purge index to keep the entries that followers need, up to the retention limit. Entries are kept
   * for each follower that is reachable, and also for one that is catching up from a snapshot. The latter may
   * appear unreachable, because loading a snapshot can block its event loop for longer than the failure
   * detector's timeout.
   */
  limitPurge(index: number, logBytes: number): number {
    const { driver, store, maxRetainedLogBytes } = this.#context
    const purges = this.#purges
    purges.push({ index, logBytes })
    const overdue = purges.findLast((purge) => logBytes - purge.logBytes >= maxRetainedLogBytes)
    const floor = Math.max(store.replicaLog.purgeBoundary.index, overdue?.index ?? 0)
    const progress = driver.progress()
    for (const [id, sentIndex] of this.#sentIndexes) {
      const matchIndex = progress.get(id)
      // Under Paxos, a follower's log reaches the snapshot before its machine has loaded it.
      const hasLoaded = (this.#peers.lastReport(id)?.applied ?? 0) >= sentIndex
      if (matchIndex === undefined || (hasLoaded && matchIndex >= Math.max(index, sentIndex)))
        this.#sentIndexes.delete(id)
    }
    const needed = [...progress]
      .filter(([id]) => this.#peers.isReachable(id) || this.#sentIndexes.has(id))
      .map(([id, matchIndex]) => Math.max(matchIndex, this.#sentIndexes.get(id) ?? 0))
    const limit = Math.min(index, ...needed.filter((neededAfter) => neededAfter >= floor))
    purges.splice(0, purges.findLastIndex((purge) => purge.index <= limit) + 1)
    return Math.min(limit, driver.releasedIndex)
  }

  /**
   * Returns the snapshot to send. If none is suitable, starts preparing one, and the caller asks again later.
   *
   * @param minIndex Default: the index of the current membership.
   */
  snapshotToSend(minIndex?: number): OutgoingSnapshot | undefined {
    const { replica, ticks } = this.#context
    if (ticks < this.#retryAt) return undefined
    const snapshot = replica.sendSnapshot(minIndex)
    if (snapshot === undefined) void this.#prepareSnapshot()
    return snapshot
  }

  /**
   * Starts to send a snapshot that `peer` has asked for, unless one is already on its way. Returns false if none
   * is ready, in which case the peer asks again.
   */
  answer(peer: number, kind: SnapshotKind, minIndex: number): boolean {
    if (this.#recipients.has(peer)) return true
    const snapshot = this.snapshotToSend(minIndex)
    if (snapshot === undefined) return false
    const origin = this.#context.store.originOf(snapshot.info.index)
    this.#recipients.add(peer)
    void this.sendSnapshot(peer, snapshot, origin, kind).then(() => this.#recipients.delete(peer))
    return true
  }

  /** Resolves with whether `peer` has received the snapshot. It is also given `data`. Never rejects. */
  async sendSnapshot(
    peer: number,
    snapshot: OutgoingSnapshot,
    data: Uint8Array,
    kind: SnapshotKind = 'snapshot',
  ): Promise<boolean> {
    const { transport, emit } = this.#context
    const { offer, info, read } = snapshot
    const { index } = info
    // A stalled follower may still be installing an earlier snapshot, and further ones would fill its disk.
    if (kind === 'snapshot' && !this.#peers.isAvailable(peer)) return false
    this.#sentIndexes.set(peer, index)
    try {
      const message = this.#peers.frame(kind, encodeFields([offer, data]))
      await transport.sendSnapshot(peer, message, info.bytes, read)
      this.#retryDelaysMs.delete(peer)
      emit({ kind: 'snapshot-sent', peer, index })
      return true
    } catch (error) {
      emit({ kind: 'snapshot-sent', peer, index, error })
      // Delay the failure report, because the driver may retry immediately.
      await this.#backOff(peer)
      return false
    }
  }

  /** Waits twice as long after each failure, because an attempt may read the whole snapshot and fill the peer's disk. */
  async #backOff(peer: number): Promise<void> {
    const context = this.#context
    const { term } = context.view
    const timeoutMs = this.#retryDelaysMs.get(peer) ?? firstRetryDelayMs
    this.#retryDelaysMs.set(peer, Math.min(2 * timeoutMs, maxRetryDelayMs))
    // Raft would mistake a late report for the failure of a transfer in the new term.
    const isObsolete = () => context.isClosing || context.view.term !== term || !this.#retryDelaysMs.has(peer)
    await context.waits.until(isObsolete, { timeoutMs })
  }

  async #prepareSnapshot(): Promise<void> {
    this.#retryAt = Number.POSITIVE_INFINITY
    // The replica reports a failure to the observer.
    const [{ status }] = await Promise.allSettled([this.#context.replica.prepareSnapshot()])
    this.#retryAt = status === 'fulfilled' ? 0 : this.#context.ticks + this.#context.electionTicks
  }

  #leaderApplied(): number | undefined {
    const { id, view, replica } = this.#context
    return view.leader === id ? replica.applied.index : this.#peers.lastReport(view.leader ?? 0)?.applied
  }
}
