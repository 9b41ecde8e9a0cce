/** What every report format shows of a whole run: its verdict, its table of tests and its notes. */
import { distinctFindings, type TestResult } from './test-result.ts'

export interface RunReport {
  /** The results, in the order in which the tests were planned. */
  readonly results: readonly TestResult[]
  /** Warnings that belong to no single test. */
  readonly warnings: readonly string[]
  /**
   * What the user should know although nothing is wrong, such as the operations that no history has reached.
   */
  readonly notes: readonly string[]
  /** Properties of the test environment, such as the seed, Node version and operating system. */
  readonly host: Readonly<Record<string, string>>
}

type Outcome = TestResult['outcome']

/** The label of each outcome, from the most serious to the least. */
export const labels: Readonly<Record<Outcome, string>> = {
  failed: 'FAILED',
  incomplete: 'INCOMPLETE',
  cancelled: 'cancelled',
  known: 'known',
  passed: 'passed',
  skipped: 'skipped',
}

const outcomes = Object.keys(labels) as Outcome[]

const worstOutcome = (results: readonly TestResult[]): Outcome =>
  outcomes.find((wanted) => results.some(({ outcome }) => outcome === wanted)) ?? 'incomplete'

/** A run passes only if at least one test applied, and every such test did all of its work. */
export function verdictOf(results: readonly TestResult[]): 'passed' | 'failed' | 'incomplete' {
  const worst = worstOutcome(results)
  if (worst === 'passed' || worst === 'known') return 'passed'
  return worst === 'failed' ? 'failed' : 'incomplete'
}

export const formatCount = (count: number, noun: string): string =>
  `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`

/** Formats the verdict as one line. */
export function formatVerdict({ results, host }: RunReport): string {
  const findings = distinctFindings(results)
  const known = findings.filter(({ finding }) => finding.known !== undefined).length
  const added = findings.length - known
  const summary =
    known === 0 ? formatCount(added, 'finding') : `${formatCount(added, 'new finding')} and ${known} known`
  const totals = outcomes.flatMap((wanted) => {
    const count = results.filter(({ outcome }) => outcome === wanted).length
    return count === 0 ? [] : `${count} ${wanted}`
  })
  const tests = totals.join(', ') || 'none'
  return `${labels[verdictOf(results)]}: ${summary}. Tests: ${tests}. Seed ${host['seed']}.`
}

/** The counters that can measure a test's work. The table shows the first that a fault mode has. */
const measures = ['faults', 'crash states', 'recoveries', 'corruptions', 'histories']

interface Cell {
  readonly outcome: Outcome
  /** The amount of work, such as "(1,203)". Empty if there was none. */
  readonly work: string
}

export interface Table {
  /** Each fault mode, and what its cells count. */
  readonly columns: readonly { readonly mode: string; readonly measure: string }[]
  readonly rows: readonly {
    /** The name of the store, with its kind if the name does not identify it. */
    readonly store: string
    readonly cells: readonly (Cell | undefined)[]
  }[]
}

export const modeOf = ({ id, kind }: TestResult): string => id.slice(0, -kind.length - 1)

const nameStore = ({ storage, kind }: TestResult, results: readonly TestResult[]): string =>
  storage !== kind && results.some((other) => other.storage === storage && other.kind !== kind)
    ? `${kind} on ${storage}`
    : storage

/** Arranges the results in one row per store and kind, and one column per fault mode. */
export function toTable(results: readonly TestResult[]): Table {
  const columns = Array.from(Map.groupBy(results, modeOf), ([mode, tests]) => ({
    mode,
    measure: measures.find((name) => tests.some(({ counts }) => name in counts)) ?? '',
  }))
  const rows = Array.from(
    Map.groupBy(results, (result) => nameStore(result, results)),
    ([store, tests]) => ({
      store,
      cells: columns.map(({ mode, measure }) => {
        const result = tests.find((test) => modeOf(test) === mode)
        const work = result?.counts[measure]?.toLocaleString('en')
        return result && { outcome: result.outcome, work: work ? `(${work})` : '' }
      }),
    }),
  )
  return { columns, rows }
}

interface Note {
  readonly kind: Outcome | 'warning' | 'note' | 'recorder'
  readonly text: string
}

/** Names some tests of a run, such as `power-loss, io-errors (log, raft on lmdb-log)`. */
function nameTests(tests: readonly TestResult[], results: readonly TestResult[]): string {
  const hasSeveralStores = toTable(results).rows.length > 1
  const modes = Array.from(Map.groupBy(tests, modeOf), ([mode, members]) => ({
    mode,
    stores: hasSeveralStores ? ` (${members.map((test) => nameStore(test, results)).join(', ')})` : '',
  }))
  return Array.from(
    Map.groupBy(modes, ({ stores }) => stores),
    ([stores, members]) => members.map(({ mode }) => mode).join(', ') + stores,
  ).join(', ')
}

/** Lists what the table cannot show: recorders, reasons, warnings and remedies. Tests that share a text share a note. */
export function listNotes(report: RunReport): Note[] {
  const { results } = report
  const entries = results.flatMap((result) => {
    const { recorder, outcome, reason } = result
    const notes: Note[] = result.warnings.map((text) => ({ kind: 'warning', text }))
    if (reason !== undefined) notes.unshift({ kind: outcome, text: reason })
    if (recorder !== undefined)
      notes.unshift({
        kind: 'recorder',
        text: recorder.name + (recorder.reason ? `, because ${recorder.reason}` : ''),
      })
    return notes.map((note) => ({ ...note, result }))
  })
  const notes = Array.from(
    Map.groupBy(entries, ({ kind, text }) => `${kind} ${text}`).values(),
    (group): Note => {
      const { kind, text } = group[0] as Note
      const tests = nameTests(
        group.map(({ result }) => result),
        results,
      )
      return { kind, text: kind === 'cancelled' ? text : `${tests}: ${text}` }
    },
  ).sort((a, b) => Number(b.kind === 'recorder') - Number(a.kind === 'recorder'))
  for (const text of report.warnings) notes.push({ kind: 'warning', text })
  for (const text of report.notes) notes.push({ kind: 'note', text })
  const gaps = new Set(results.filter(({ outcome }) => outcome === 'incomplete').map(modeOf))
  // Leaving tests out helps only if the rest have tested durability.
  const rest = results.filter((result) => !gaps.has(modeOf(result)))
  if (
    gaps.size > 0 &&
    verdictOf(rest) === 'passed' &&
    rest.some((result) => modeOf(result) === 'power-loss')
  ) {
    const flags = Array.from(gaps, (mode) => `--skip ${mode}`).join(' ')
    notes.push({ kind: 'note', text: `To accept a run without the incomplete tests, add ${flags}` })
  }
  return notes
}

export const labelOf = ({ kind }: Note): string =>
  kind === 'warning' || kind === 'note' || kind === 'recorder' ? kind : labels[kind]
