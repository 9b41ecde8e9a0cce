/**
 * The leader's clock: what it stamps entries with. It goes on from the last clock in the log, by this machine's monotonic time
 * since it became leader. So no wall clock is in it; it stands still while there is no leader, and a time to live is a lower bound.
 */
import { checkIndex, InvalidArgumentError } from '../../base/index.ts'
import type { TimedCommand } from './command.ts'
import { clockMax } from './limits.ts'

/** What a leader's clock must know of its state machine. */
export interface LeasedState {
  applied(): { readonly clock: number }
  readonly leases: { nextExpiry(): number | undefined }
}

/**
 * The next leader goes on from the last entry with a time, and what passed since is lost. So a new leader ticks after 1, 2, 4, 8 ... seconds,
 * and at least half of its time counts, however short that is. Later it ticks each tenth of what the lease has left, or each 5 minutes.
 */
const ticks = { perLease: 10, everyMsMin: 1000, everyMsMax: 300_000 } as const

export class ClusterClock {
  readonly #monotonicMs: () => number
  #leading: { readonly clock: number; readonly since: number } | undefined
  /** The time of the last {@link tick}. */
  #tickedAt = 0

  /** @param monotonicMs  milliseconds that only grow. Default: `performance.now` */
  constructor(monotonicMs: () => number = () => performance.now()) {
    this.#monotonicMs = monotonicMs
  }

  get isLeading(): boolean {
    return this.#leading !== undefined
  }

  /** Begins to go. @param lastClock  the greatest time in the log: at least the applied clock */
  becomeLeader(lastClock: number): void {
    checkIndex('lastClock', lastClock)
    this.#leading = { clock: lastClock, since: this.#monotonicMs() }
    this.#tickedAt = lastClock
  }

  /**
   * The time for the next entry.
   * @throws {InvalidArgumentError} this node does not lead: nobody else may stamp entries
   */
  now(): number {
    if (this.#leading === undefined) {
      throw new InvalidArgumentError(
        'now',
        'Cannot tell the time of the cluster: this node does not lead; call becomeLeader first',
      )
    }
    const elapsedMs = Math.max(this.#monotonicMs() - this.#leading.since, 0)
    return Math.min(this.#leading.clock + Math.floor(elapsedMs), clockMax)
  }

  /**
   * A command to propose, so that leases end though nobody writes and leaders change. Ask once a second, on every node: it is `undefined`
   * unless this one leads, there are leases, and the last entry with a time is long enough ago.
   */
  tick(state: LeasedState): TimedCommand | undefined {
    if (this.#leading === undefined) return undefined
    const expireAt = state.leases.nextExpiry()
    if (expireAt === undefined) return undefined
    const last = Math.max(state.applied().clock, this.#tickedAt)
    if (this.now() - last < waitMs(expireAt - last, last - this.#leading.clock)) return undefined
    this.#tickedAt = this.now()
    return { time: this.#tickedAt, command: { kind: 'noop' } }
  }

  stepDown(): void {
    this.#leading = undefined
  }
}

/** How long to wait for an entry with a time: the lease has `leftMs` left, and `countedMs` of this leader's time are in the log. */
function waitMs(leftMs: number, countedMs: number): number {
  const { perLease, everyMsMin, everyMsMax } = ticks
  return Math.max(everyMsMin, Math.min(countedMs, leftMs / perLease, everyMsMax))
}
