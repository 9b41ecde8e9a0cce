/**
 * Checks the commands that members apply against the responses that clients receive.
 *
 * All members apply the same sequence of commands, so each operation has a position in that sequence. The
 * history is linearizable if no operation is positioned before one that had completed when it started.
 */
import { inspect } from 'node:util'

interface Applied {
  readonly number: number
  readonly member: number
  readonly result: string
}

export class History {
  readonly #applied: Applied[] = []
  readonly #positions = new Map<number, number>()
  readonly #rejected = new Set<number>()
  /** Description of the first violation found. */
  failure: string | undefined
  /** Length of the prefix that clients have observed. New operations must be ordered after it. */
  observed = 0

  /** Number of distinct commands applied. */
  get length(): number {
    return this.#applied.length
  }

  fail(message: string): void {
    this.failure ??= message
  }

  /** Records that a member applied command `number` at the zero-based `position`. */
  recordApplied(
    position: number,
    { number, member, result }: { number: number; member: number; result: unknown },
  ): void {
    const text = inspect(result, inspectOptions)
    const existing = this.#applied[position]
    if (existing === undefined) this.#append(position, { number, member, result: text })
    else if (existing.number !== number)
      this.fail(
        `member ${member} applied command ${number} at position ${position + 1}, but member ${existing.member} applied command ${existing.number} there`,
      )
    else if (existing.result !== text)
      this.fail(
        `command ${number} returned ${text} on member ${member} but ${existing.result} on member ${existing.member}. ` +
          'Check that `apply` is deterministic and that `load` restores the entire state',
      )
  }

  #append(position: number, applied: Applied): void {
    const { number, member } = applied
    if (this.#positions.has(number)) this.fail(`member ${member} applied command ${number} twice`)
    if (this.#rejected.has(number))
      this.fail(`member ${member} applied command ${number} after it was rejected with NotCommittedError`)
    this.#positions.set(number, position)
    this.#applied[position] = applied
  }

  /** Records that a proposal was rejected with `NotCommittedError`. */
  recordRejected(number: number): void {
    this.#rejected.add(number)
    if (this.#positions.has(number))
      this.fail(`command ${number} was rejected with NotCommittedError after it was applied`)
  }

  /** Records an acknowledgement. `observedAtStart` is the value of {@link observed} at the first attempt. */
  recordAcknowledged(number: number, observedAtStart: number): void {
    const position = this.#positions.get(number)
    if (position === undefined) this.fail(`command ${number} was acknowledged, but no member applied it`)
    else if (position < observedAtStart)
      this.fail(
        `command ${number} was ordered before a command that had already completed when it was proposed`,
      )
    else this.#observe(position + 1)
  }

  /**
   * Records a read that saw `count` commands. `observedAtStart` is the value of {@link observed} when the
   * read started.
   */
  recordRead(count: number, { member, observedAtStart }: { member: number; observedAtStart: number }): void {
    if (count < observedAtStart)
      this.fail(
        `member ${member} served a stale read: expected at least ${observedAtStart} applied commands, got ${count}`,
      )
    this.#observe(count)
  }

  #observe(count: number): void {
    this.observed = Math.max(this.observed, count)
  }
}

const inspectOptions = {
  depth: Number.POSITIVE_INFINITY,
  maxArrayLength: Number.POSITIVE_INFINITY,
  maxStringLength: Number.POSITIVE_INFINITY,
  breakLength: Number.POSITIVE_INFINITY,
}
