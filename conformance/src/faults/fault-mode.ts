/** Interface for fault modes. Each mode runs histories against a store while injecting one class of fault. */
import type { StepChoices } from '../core/draw.ts'
import { TooLargeError } from '../core/incomplete-error.ts'
import type { Verdict } from '../diagnosis/verdict.ts'
import type { Target } from '../recording/target.ts'
import type { Frame } from '../trace/frames.ts'

/** A cause as the file of `--known` lists it, under the ID of its bug or under a pattern. */
export interface Entry {
  readonly id: string
  readonly cause: string
}

/** One unit of work, such as a history or a crash state. */
export interface Trial extends Verdict {
  readonly steps: readonly StepChoices[]
  /** Mode-specific parameters that identify the injected fault, for {@link FaultMode.replay}. */
  readonly faultParams: readonly number[]
  /** The mode that replays it, if that is not the mode of its test. */
  readonly mode?: FaultMode | undefined
  /**
   * Runs the trial again, to see whether its violation repeats. Resolves with `undefined` if that run cannot tell.
   * Default: {@link FaultMode.replay}.
   */
  readonly rerun?: () => Promise<Verdict | undefined>
  /** The ID or the pattern among the known findings that tolerates the violation. */
  readonly knownAs?: string | undefined
  /** Every entry of the known findings that tolerates it, including that one. */
  readonly knownEntries?: readonly Entry[] | undefined
  /** Where the store has made the call of the {@link culprit}, once that has been looked up. */
  readonly frames?: readonly Frame[] | undefined
  /** A gap in the coverage, or advice. It does not fail the test. */
  readonly warning?: string | undefined
  /** Why its history could not be checked. The test goes on, but cannot pass. */
  readonly incomplete?: string | undefined
  /** Corrects the {@link FaultMode.plan}: the number of checks that the test now expects to make after this one. */
  readonly checksLeft?: number | undefined
  /** What the test is waiting for, until its next trial. */
  readonly activity?: string | undefined
  /** Counters for the report, such as `{ faults: 3 }`. */
  readonly counts: Readonly<Record<string, number>>
}

/** A trial without a check, to which a mode adds counters or a warning. */
export const emptyTrial: Trial = { violation: undefined, trace: [], steps: [], faultParams: [], counts: {} }

/** Returns the trial for a history that `error` has ended. Throws any error that must end the whole test. */
export function toUncheckedTrial(error: unknown): Trial {
  if (!(error instanceof TooLargeError)) throw error
  return { ...emptyTrial, incomplete: error.message }
}

/**
 * Counts the crashes after which the store opened and was read, although it had acknowledged a write since it was
 * last opened, and had not been closed. Only these test durability, and a stale lock can prevent them all.
 */
export const restartsCounter = 'restarts after a write'

export interface FaultMode {
  /** The unique name used in `--fault`, reports and replay tokens. */
  readonly name: string
  /** The counters that must be positive for a test to pass. */
  readonly requiredCounts: readonly string[]
  /** The counter of its checks, and roughly how many it makes at an effort of 1. Only the progress line uses it. */
  readonly plan: { readonly counter: string; readonly checks: number }
  /** The number of replays that a test may spend on shrinking. */
  readonly shrinkAttempts: number
  /** The number of hangs after which a test stops, because each of them waits for the timeout. Default: 4. */
  readonly maxHangs?: number
  /** Whether it records the store's calls. */
  readonly needsRecorder?: boolean
  /** Whether it discards unsynced data, without which a store that never syncs would pass. */
  readonly cutsPower?: boolean
  /** Returns why the mode does not apply, such as "the store is in-memory", or `undefined` if it does. */
  skipReason(target: Target): Promise<string | undefined>
  /**
   * Yields an amount of work that is proportional to `effort` and independent of the machine's speed.
   *
   * @throws {IncompleteError} If the store turns out to be unsupported.
   */
  trials(target: Target, seed: number, effort: number): AsyncIterable<Trial>
  /**
   * Reruns one history. `steps` may have been shrunk, so `faultParams` is only a starting point: the mode may
   * return a trial that fails under a different fault.
   */
  replay(target: Target, steps: readonly StepChoices[], faultParams: readonly number[]): Promise<Trial>
}
