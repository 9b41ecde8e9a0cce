/** Shows that a run is advancing: in one line that a terminal redraws, or in occasional lines for a log. */
import { escapeLine, escapeLines } from '../core/terminal.ts'
import { countChecks, formatCount } from './run-report.ts'
import type { Finding, TestResult } from './test-result.ts'

interface Output {
  readonly isTTY?: boolean
  readonly columns?: number
  write(text: string): unknown
}

const terminalIntervalMs = 200
const logIntervalMs = 15_000
const clearLine = '\r\x1b[K'

export const formatAnnouncement = ({ storage, id }: TestResult, { cause }: Finding): string =>
  escapeLine(`Found in ${storage} (${id}): ${cause}`)

export const formatWarning = ({ storage, id }: TestResult, warning: string): string =>
  `Warning for ${escapeLine(storage)} (${id}): ${warning}`

export class Progress {
  readonly #output: Output
  readonly #total: number
  readonly #timer: NodeJS.Timeout
  readonly #startedAt = performance.now()
  readonly #finished: TestResult[] = []
  readonly #announced = new Set<string>()
  /** The latest state of each running test. */
  readonly #running = new Map<object, { id: string; checks: number }>()

  /** @param total The number of tests. */
  constructor(output: Output, total: number) {
    this.#output = output
    this.#total = total
    this.#timer = setInterval(() => this.#show(), output.isTTY ? terminalIntervalMs : logIntervalMs).unref()
  }

  /** Records the state of a running test, which `test` identifies. */
  update(test: { readonly id: string }, counts: TestResult['counts'] = {}): void {
    this.#running.set(test, { id: test.id, checks: countChecks(counts) })
  }

  /** Prints a finding or a warning at once, so that even a run that is killed has shown it. */
  announce(line: string): void {
    if (!this.#announced.has(line))
      this.#output.write(`${this.#output.isTTY ? clearLine : ''}${escapeLines(line)}\n`)
    this.#announced.add(line)
  }

  finish(test: object, result: TestResult): void {
    this.#running.delete(test)
    if (result.outcome !== 'skipped') this.#finished.push(result)
  }

  /** Stops the updates, and leaves a terminal's line empty. */
  stop(): void {
    clearInterval(this.#timer)
    if (this.#output.isTTY) this.#output.write(clearLine)
  }

  #show(): void {
    const running = [...this.#running.values()]
    const checks =
      running.reduce((sum, test) => sum + test.checks, 0) +
      this.#finished.reduce((sum, { counts }) => sum + countChecks(counts), 0)
    const parts = [
      `${this.#finished.length} of ${formatCount(this.#total, 'test')} done`,
      formatCount(checks, 'check'),
    ]
    const seconds = Math.round((performance.now() - this.#startedAt) / 1000)
    const line = `[${seconds} s] ${parts.join(', ')}. Running ${running.map(({ id }) => id).join(', ')}`
    // A line that wraps could not be redrawn.
    if (this.#output.isTTY) this.#output.write(clearLine + line.slice(0, (this.#output.columns || 80) - 1))
    else this.#output.write(`${line}\n`)
  }
}
