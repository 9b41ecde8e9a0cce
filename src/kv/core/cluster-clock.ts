/**
 * The clock that a leader uses to timestamp entries. It reads as the last timestamp in the log plus the
 * monotonic time since this node became leader. It never uses the wall clock and pauses while there is no
 * leader, so a TTL is a lower bound on the lifetime of a key.
 */
import { checkIndex, InvalidArgumentError } from '../../base/index.ts'
import type { TimedCommand } from './command.ts'
import { maxClockMs } from './limits.ts'

/** The part of a `KeyValueStore` that `ClusterClock.tick` reads. */
interface ExpiryState {
  applied(): { readonly clock: number }
  readonly expiries: { nextExpiry(): number | undefined }
}

/**
 * Tick schedule. A leader change loses the time since the last timestamped entry. A new leader therefore
 * ticks after 1, 2, 4, 8, ... seconds, so that the log records at least half of even a short term. The
 * interval is capped at a tenth of the shortest remaining TTL and at 5 minutes.
 */
const tickSchedule = { ticksPerTtl: 10, minIntervalMs: 1000, maxIntervalMs: 300_000 } as const

export class ClusterClock {
  readonly #monotonicMs: () => number
  #leadership: { readonly clock: number; readonly since: number } | undefined
  /** Timestamp of the last {@link tick}. */
  #tickedAt = 0

  /** @param monotonicMs Monotonic time source in milliseconds. Default: `performance.now`. */
  constructor(monotonicMs: () => number = () => performance.now()) {
    this.#monotonicMs = monotonicMs
  }

  get isLeading(): boolean {
    return this.#leadership !== undefined
  }

  /**
   * Starts the clock.
   *
   * @param lastClock The highest timestamp in the log. Must be at least the applied clock.
   */
  becomeLeader(lastClock: number): void {
    checkIndex('lastClock', lastClock)
    this.#leadership = { clock: lastClock, since: this.#monotonicMs() }
    this.#tickedAt = lastClock
  }

  /**
   * Returns the timestamp for the next entry, in milliseconds.
   *
   * @throws {InvalidArgumentError} If this node is not the leader.
   */
  now(): number {
    if (this.#leadership === undefined) {
      throw new InvalidArgumentError(
        'now',
        'Cannot read the cluster clock: this node is not the leader. Call becomeLeader() first',
      )
    }
    const elapsedMs = Math.max(this.#monotonicMs() - this.#leadership.since, 0)
    return Math.min(this.#leadership.clock + Math.floor(elapsedMs), maxClockMs)
  }

  /**
   * Returns a timestamped no-op to propose, so that keys expire in an idle cluster and across leader changes.
   * Call it once per second on every node.
   *
   * @returns `undefined` if this node is not the leader, no key has a TTL, or the next tick is not yet due.
   */
  tick(state: ExpiryState): TimedCommand | undefined {
    if (this.#leadership === undefined) return undefined
    const expireAt = state.expiries.nextExpiry()
    if (expireAt === undefined) return undefined
    const last = Math.max(state.applied().clock, this.#tickedAt)
    if (this.now() - last < tickIntervalMs(expireAt - last, last - this.#leadership.clock)) return undefined
    this.#tickedAt = this.now()
    return { time: this.#tickedAt, command: { kind: 'noop' } }
  }

  stepDown(): void {
    this.#leadership = undefined
  }
}

/**
 * Computes the interval between ticks.
 *
 * @param remainingTtlMs Time until the next key expires.
 * @param loggedMs Time that this leader has already recorded in the log.
 */
function tickIntervalMs(remainingTtlMs: number, loggedMs: number): number {
  const { ticksPerTtl, minIntervalMs, maxIntervalMs } = tickSchedule
  return Math.max(minIntervalMs, Math.min(loggedMs, remainingTtlMs / ticksPerTtl, maxIntervalMs))
}
