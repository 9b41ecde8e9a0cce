/** Interface for fault modes. Each mode runs histories against a store while injecting one class of fault. */
import type { DiskState, FileSystemModel } from 'holdfast/internal/disk'
import type { Kind } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import { TooLargeError } from '../core/incomplete-error.ts'
import type { Event, Violation } from '../core/oracle.ts'
import type { Remedy } from '../diagnosis/remedies.ts'
import type { TimelineMark } from '../trace/recorder.ts'

/** `node` intercepts `node:fs` in the store's process. `strace` sees every system call, but needs Linux. */
export type RecorderName = 'node' | 'strace'

/** The store under test, identified by its adapter's module URL so that child processes can load it. */
export interface Target {
  readonly kind: Kind
  readonly adapterUrl: string
  /** Limits the crash states to those that this model allows. Default: `posix`. */
  readonly fileSystem?: FileSystemModel | undefined
  /** What records the store's calls. Default: `strace`. See `choose-recorder.ts`. */
  readonly recorder?: RecorderName | undefined
  /** Whether strace takes over as soon as the store does something that the `node` recorder cannot see. */
  readonly fallsBackToStrace?: boolean | undefined
}

/** What is known about the origin and the gravity of a violation. */
export interface Diagnosis {
  /** A phrase for the report. Default: derived from the violation. */
  readonly cause?: string | undefined
  /** The usual fix for the cause, if that is known. */
  readonly remedy?: Remedy | undefined
  /** Shared by all violations that are one finding, whose ID is a hash of it. Default: `cause`. */
  readonly bug?: string | undefined
  /** Other values of `bug`. If the test finds one of them, this violation is reported as its consequence. */
  readonly explainedBy?: readonly string[] | undefined
  /** Whether the violation depends on chance, so that its cause is unknown. */
  readonly isErratic?: boolean | undefined
  /** Whether no control has shown that the violation needs its fault. */
  readonly mayNeedNoFault?: boolean | undefined
  /** Whether the violation occurs only in a process that has run other histories. */
  readonly needsReuse?: boolean | undefined
  /** Whether a call was acknowledged before its change to a file's content was synced. */
  readonly isUnsynced?: boolean | undefined
  /** Whether the violation needs a change to be lost or torn. */
  readonly needsLoss?: boolean | undefined
  /** Whether the store had acknowledged nothing yet. */
  readonly isBeforeData?: boolean | undefined
  /** Whether the violation needs a crash state that ext4 cannot produce. */
  readonly isStrictPosix?: boolean | undefined
  /** Whether the violation needs a disk that fails or corrupts data. */
  readonly needsIoError?: boolean | undefined
}

/** The outcome of a check, and the evidence for a violation. */
export interface Verdict extends Diagnosis {
  /** The violation, or `undefined` if the check passed. */
  readonly violation: Violation | undefined
  /** One line per step, followed by a description of the fault. */
  readonly trace: readonly string[]
  /** What led to the violation, if that includes a fault. See `controls.ts`. */
  readonly events?: readonly Event[] | undefined
  /** Checks the same files again with the same calls, to see whether the violation repeats. */
  readonly recheck?: (() => Promise<Verdict>) | undefined
  /**
   * Like {@link recheck}, but first repeats what the same process did before. `undefined` means that it
   * cannot.
   */
  readonly recheckReused?: (() => Promise<Verdict | undefined>) | undefined
  /** Whether {@link recheck} is enough to confirm the cause, however the run before the fault may vary. */
  readonly needsNoRerun?: boolean | undefined
  /** Returns the evidence for a state with as few lost changes as possible. It runs further checks. */
  readonly shrinkLosses?: (() => Promise<Verdict>) | undefined
  readonly timeline?: readonly TimelineMark[] | undefined
  /** The files on which the store failed. */
  readonly disk?: DiskState | undefined
  /** Saves those files, and all else that the check needs, in the empty directory `root`. Default: only `disk`. */
  readonly keep?: ((root: string) => void) | undefined
}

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
  /** A gap in the coverage, or advice. It does not fail the test. */
  readonly warning?: string | undefined
  /** Why its history could not be checked. The test goes on, but cannot pass. */
  readonly incomplete?: string | undefined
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
