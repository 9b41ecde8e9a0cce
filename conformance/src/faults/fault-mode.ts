/** Interface for fault modes. Each mode runs histories against a store while injecting one class of fault. */
import type { Kind } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import type { Violation } from '../core/oracle.ts'

/** The store under test, identified by its adapter's module URL so that child processes can load it. */
export interface Target {
  readonly kind: Kind
  readonly adapterUrl: string
}

/** The result of running one history. */
export interface Trial {
  /** The violation, or `undefined` if the trial passed. */
  readonly violation: Violation | undefined
  readonly steps: readonly StepChoices[]
  /** Mode-specific parameters that identify the injected fault, for {@link FaultMode.replay}. */
  readonly faultParams: readonly number[]
  /** One line per step, followed by a description of the fault. */
  readonly trace: readonly string[]
  /** Counters for the report, such as `{ kills: 3 }`. */
  readonly counts: Readonly<Record<string, number>>
}

/**
 * Thrown when a fault mode discovers mid-run that it cannot test the store. The message is the skip reason.
 */
export class SkipError extends Error {
  override readonly name = 'CannotTryError'
}

export interface FaultMode {
  /** The unique name used in `--fault`, reports and replay tokens. */
  readonly name: string
  /** Its share of a run's time, relative to the others. Default: 1. */
  readonly weight?: number
  /** Returns why the mode cannot run, such as "strace is not installed", or `undefined` if it can. */
  skipReason(target: Target): Promise<string | undefined>
  /**
   * Yields trials until `signal` aborts, most promising first. The same seed generates the same histories.
   *
   * @throws {SkipError} If the store turns out to be unsupported.
   */
  trials(target: Target, seed: number, signal: AbortSignal): AsyncIterable<Trial>
  /**
   * Reruns one history. `steps` may have been shrunk, so `faultParams` is only a starting point: the mode may
   * return a trial that fails under a different fault.
   */
  replay(target: Target, steps: readonly StepChoices[], faultParams: readonly number[]): Promise<Trial>
}
