/**
 * The time with which an applier stamps its commands: the later of the system's clock and a count.
 *
 * The replicated time never goes back, so one entry from a clock that was a year ahead would stop it for a year.
 * The count therefore starts at the newest time in the log, and runs on by the monotonic clock.
 *
 * The counts of two nodes drift apart, because a node cannot count while it is down. So a node counts anew whenever
 * it saves the entry of another, or it would shorten the TTL in that entry when it becomes the leader:
 *
 *     A    0 ...... down ...... 0, grants a lock until 60    fails
 *     B    0 ................. 59, counts anew from 0        leads at 1, and not at 60
 *
 * It never counts anew for an entry of its own. That would lose the time between encoding and saving, and the
 * time of a busy leader would stand still.
 */
import { partitionPoint } from '../base/index.ts'

/**
 * The monotonic clock may run faster than a correct system clock. The system's clock counts as correct if it has lost
 * no more than this share of the counted time, and no more than `maxDriftMs`.
 */
const maxDriftRate = 0.001
const maxDriftMs = 1000

export class ApplierClock {
  #appliedTime = 0
  /**
   * The entries that are later than the applied time and than all entries before them, in log order. A leader may
   * still replace them, and their time must then be forgotten.
   */
  readonly #unapplied: { readonly index: number; readonly time: number }[] = []
  /** The count was `#startTime` when the monotonic clock showed `#startedAt`. */
  #startTime = 0
  #startedAt = performance.now()

  /** Returns an integer number of milliseconds. */
  now(): number {
    const systemTime = Date.now()
    const elapsedMs = performance.now() - this.#startedAt
    const count = Math.min(Math.floor(this.#startTime + elapsedMs), Number.MAX_SAFE_INTEGER)
    // A system clock that is ahead leaves the count alone, until an entry with its time is saved.
    if (systemTime >= count) return systemTime
    if (count - systemTime > Math.min(elapsedMs * maxDriftRate, maxDriftMs)) return count
    this.#countFrom(systemTime)
    return systemTime
  }

  /** Notes an entry at the end of the log. Call {@link countAnew} or {@link catchUp} after the last of a write. */
  noteSaved(index: number, time: number): void {
    if (time > this.#newestTime) this.#unapplied.push({ index, time })
  }

  /** Notes that the entries from `index` on, if there were any, have left the log without being applied. */
  noteRemoved(index: number): void {
    const kept = this.#unapplied.findLastIndex((entry) => entry.index < index) + 1
    if (kept === this.#unapplied.length) return
    this.#unapplied.length = kept
    this.countAnew()
  }

  /**
   * Notes that the entries up to `index` have made way for a peer's snapshot, which may cover different entries.
   *
   * A later entry that was not ahead of them counts only once it or the snapshot is applied. Until then, the count can
   * be too low, which shortens no TTL.
   */
  noteInstalled(index: number): void {
    this.#unapplied.splice(
      0,
      partitionPoint(this.#unapplied, (entry) => entry.index <= index),
    )
    this.countAnew()
  }

  /** Notes the time of the applied entries or of a snapshot, which is final. */
  noteApplied(time: number): void {
    this.#appliedTime = time
    this.#unapplied.splice(
      0,
      partitionPoint(this.#unapplied, (entry) => entry.time <= time),
    )
    this.catchUp()
  }

  /** Call it at a start, and when the log has received entries or a snapshot from another applier. */
  countAnew(): void {
    this.#countFrom(this.#newestTime)
  }

  /**
   * Call it when the log has received only this applier's entries. They are ahead of the count if their time came
   * from the system's clock, which may be set back later.
   */
  catchUp(): void {
    const leadMs = this.#newestTime - this.#startTime
    if (leadMs > 0 && leadMs > performance.now() - this.#startedAt) this.countAnew()
  }

  get #newestTime(): number {
    return this.#unapplied.at(-1)?.time ?? this.#appliedTime
  }

  #countFrom(time: number): void {
    this.#startTime = time
    this.#startedAt = performance.now()
  }
}
