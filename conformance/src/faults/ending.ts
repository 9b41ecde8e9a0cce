/** What every ending is to those who run it: a way in which a life of storage can end, tried again and again. */
import type { Kind } from '../core/adapter.ts'
import type { Step } from '../core/draw.ts'
import type { Finding } from '../core/judge.ts'

/** The storage that is tested. Child processes open it too, so it is named by the URL of its adapter's module. */
export interface Target {
  readonly kind: Kind
  readonly adapterUrl: string
}

/** One history, and how it ended. */
export interface Trial {
  /** What was wrong; `undefined`: nothing. */
  readonly finding: Finding | undefined
  readonly steps: readonly Step[]
  /** Where one history can end in many ways: which of them this was, for {@link Ending.again}. */
  readonly end: readonly number[]
  /** The history in words, one line a step, and the end behind it. */
  readonly told: readonly string[]
  /** What was done, for reports: `{ images: 120 }`. */
  readonly counts: Readonly<Record<string, number>>
}

/** Only trying has shown that an ending cannot be tried on this storage. The message says why, as {@link Ending.whyNot} does. */
export class CannotTryError extends Error {
  override readonly name = 'CannotTryError'
}

export interface Ending {
  /** Unique, as reports and replay tokens name it. */
  readonly name: string
  /** Its share of a run's time, relative to the others. Default: 1. */
  readonly weight?: number
  /** Why it cannot be tried here, as words that fit after the name: "strace is not installed". `undefined`: it can. */
  whyNot(target: Target): Promise<string | undefined>
  /**
   * One trial after the other, the most telling first, until the caller has seen enough. The same for the same seed.
   * @throws {CannotTryError}
   */
  trials(target: Target, seed: number, signal: AbortSignal): AsyncIterable<Trial>
  /**
   * One history again. The steps may be fewer or simpler than those that failed, so `end` is where to begin: another end that fails will do.
   */
  again(target: Target, steps: readonly Step[], end: readonly number[]): Promise<Trial>
}
