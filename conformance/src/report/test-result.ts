/** The data behind every report: one result per named case, and one per fault mode and storage kind. */
import type { Trial } from '../faults/fault-mode.ts'

export interface TestResult {
  /** A fault mode and kind (`kill log`), or a case ID. Used as the key in known-failure files. */
  readonly id: string
  /** The adapter's name. */
  readonly storage: string
  readonly outcome:
    | 'passed'
    | 'failed'
    /** Failed, and listed as a known failure. */
    | 'known'
    /** Passed, but still listed as a known failure. */
    | 'fixed'
    /** Unsupported by this host or store. */
    | 'skipped'
  /** The skip reason, or the note from the known-failure file. */
  readonly reason?: string | undefined
  readonly failure?: TestFailure | undefined
  /** Counters of the work done, such as `{ histories: 12, kills: 30 }`. */
  readonly counts: Readonly<Record<string, number>>
  readonly seconds: number
}

export interface TestFailure extends Pick<Trial, 'trace'> {
  readonly violation: NonNullable<Trial['violation']>
  /** The rule that was violated. Only set for named cases. */
  readonly rule?: string | undefined
  /** The command that reproduces the failure. */
  readonly replay: string
}

export const failsRun = ({ outcome }: TestResult): boolean => outcome === 'failed' || outcome === 'fixed'

/** Properties of the test environment, such as the seed, Node version and operating system. */
export type HostInfo = Readonly<Record<string, string>>
export type ReportWriter = (results: readonly TestResult[], host: HostInfo) => string
