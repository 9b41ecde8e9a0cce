/** The data behind every report: one result per fault mode and storage kind. */

import type { FileSystemModel } from 'holdfast/internal/disk'
import { escapeLine, escapeLines } from '../core/terminal.ts'
import type { Entry, Trial } from '../faults/fault-mode.ts'
import type { RecorderName } from '../recording/target.ts'
import type { Frame } from '../trace/frames.ts'

export interface TestResult {
  /** A fault mode and kind (`power-loss log`). */
  readonly id: string
  /** The adapter's name. */
  readonly storage: string
  /** The storage kind, or `program` for a workload. */
  readonly kind: string
  /** What recorded the store's calls, if the test needed that, and why it was chosen over `node`. */
  readonly recorder?: { readonly name: RecorderName; readonly reason?: string | undefined } | undefined
  readonly outcome:
    | 'passed'
    | 'failed'
    /** All of its findings are listed as known. */
    | 'known'
    /** It could not do all of its work. */
    | 'incomplete'
    /** It did not run, or not to its end, because another test failed. */
    | 'cancelled'
    /** Its fault mode applies to other stores of the run, but not to this one. */
    | 'skipped'
  /** Why the test was cancelled, skipped or incomplete. */
  readonly reason?: string | undefined
  readonly findings: readonly Finding[]
  readonly warnings: readonly string[]
  /** Counters of the work done, such as `{ histories: 12, faults: 30 }`. */
  readonly counts: Readonly<Record<string, number>>
  readonly seconds: number
}

/** The violations that show one bug, represented by the worst and shortest one. */
export interface Finding extends Pick<Trial, 'trace' | 'timeline' | 'remark'> {
  /** A hash of the storage kind and the bug, or a known pattern. A new and a known finding can share one. */
  readonly id: string
  readonly cause: string
  /** The usual fix, in one or two sentences. A failure whose cause is not known has none. */
  readonly remedy?: string | undefined
  /** The system call that the cause names, and where the store has made it, innermost frame first. */
  readonly call?: { readonly text: string; readonly frames: readonly Frame[] } | undefined
  readonly violation: Pick<NonNullable<Trial['violation']>, 'rule' | 'text' | 'excess' | 'stack'> & {
    /** What failed, unless the store merely had or returned the wrong data. */
    readonly failure?: 'hang' | 'open' | 'read' | 'exit' | 'call' | 'check' | undefined
  }
  readonly occurrences: number
  /**
   * From 0 to 19, where higher is worse. The harm gives 16 if acknowledged data is lost or wrong without an error,
   * 12 for any other failure of a store that has such data, 8 for a failure before there is any, 4 if removed data
   * only returns, and 0 if trimmed entries do. Add 2 if ext4 allows the failure, and 1 if it needs no I/O error or
   * corruption.
   */
  readonly severity: number
  /** The file system models that allow it. */
  readonly fileSystems: readonly FileSystemModel[]
  /** Other causes that this one explains. */
  readonly related: readonly string[]
  /** The entries in the file of `--known` that tolerate it, or that would. */
  readonly entries: readonly Entry[]
  /** The command that reproduces it. */
  readonly replay: string
  /** If it is tolerated, the user's note on it, which may be empty. */
  readonly known?: string | undefined
  /** Where its files were kept. */
  readonly directory?: string | undefined
}

/** A finding, and the test that has shown it. */
export interface Reported {
  readonly result: TestResult
  readonly finding: Finding
}

/** Orders findings from the worst to the least serious. */
export const compareFindings = (a: Finding, b: Finding): number =>
  b.severity - a.severity || b.occurrences - a.occurrences || a.id.localeCompare(b.id)

/** Lists each finding once, with the test that showed its worst effect. New findings come first, then the worst. */
export function distinctFindings(results: readonly TestResult[]): Reported[] {
  const isKnown = ({ known }: Finding): number => Number(known !== undefined)
  const all = results
    .flatMap((result) => result.findings.map((finding) => ({ result, finding })))
    .sort((a, b) => isKnown(a.finding) - isKnown(b.finding) || compareFindings(a.finding, b.finding))
  return all.filter(({ finding }, at) => all.findIndex((other) => other.finding.id === finding.id) === at)
}

/** The fields in which the tests break lines themselves. */
const multilineFields: readonly string[] = [
  '.reason',
  '.warnings',
  '.findings.replay',
  '.findings.violation.stack',
]

/** Escapes every string of a result, so that a line break in a name cannot pass for a line of the report. */
export const escapeResult = (result: TestResult): TestResult => escapeField('', result) as TestResult

function escapeField(path: string, value: unknown): unknown {
  if (typeof value === 'string')
    return multilineFields.includes(path) ? escapeLines(value) : escapeLine(value)
  if (Array.isArray(value)) return value.map((item) => escapeField(path, item))
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(
    Object.entries(value).map(([key, item]) => [key, escapeField(`${path}.${key}`, item)]),
  )
}
