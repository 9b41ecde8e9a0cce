/** The result of checking a store after a fault. */
import type { DiskState } from 'holdfast/internal/disk'
import type { Event, Violation } from '../core/oracle.ts'
import type { TraceStep } from '../core/trace-steps.ts'
import type { Frame } from '../trace/frames.ts'
import type { TimelineMark } from '../trace/recorder.ts'
import type { Remedy } from './remedies.ts'

/** The system call that a cause names. */
export interface Culprit {
  readonly mark: TimelineMark
  /** Replays the history to find out where the store makes the call. Returns no frames if it cannot tell. */
  findFrames(): Promise<Frame[]>
}

/** What is known about the origin and the gravity of a violation. */
export interface Diagnosis {
  /** A phrase for the report. Default: derived from the violation. */
  readonly cause?: string | undefined
  /** The usual fix for the cause, if that is known. */
  readonly remedy?: Remedy | undefined
  /** What else the store did wrong, as a sentence. It is no part of the cause or of the ID. */
  readonly remark?: string | undefined
  readonly culprit?: Culprit | undefined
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

export type Explanation = Pick<Diagnosis, 'remedy' | 'remark'>

/** The outcome of a check, and the evidence for a violation. */
export interface Verdict extends Diagnosis {
  /** The violation, or `undefined` if the check passed. */
  readonly violation: Violation | undefined
  /** The steps, followed by the fate of each change that was unsynced at the last power failure. */
  readonly trace: readonly TraceStep[]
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
  /** Tries to give the result of {@link shrinkLosses} a more specific remedy. It runs further checks. */
  readonly explain?: ((shrunk: Verdict) => Promise<Explanation>) | undefined
  readonly timeline?: readonly TimelineMark[] | undefined
  /** The files on which the store failed. */
  readonly disk?: DiskState | undefined
  /** Saves those files, and all else that the check needs, in the empty directory `root`. Default: only `disk`. */
  readonly keep?: ((root: string) => void) | undefined
}
