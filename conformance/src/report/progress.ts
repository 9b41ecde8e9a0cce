/** Shows that a run is advancing: in one line that a terminal redraws, or in occasional lines for a log. */
import { escapeLine, escapeLines } from '../core/terminal.ts'
import { formatCount } from './run-report.ts'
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

interface TestProgress {
  /** Set once the test has started. */
  id?: string
  checks: number
  /** An estimate, which the test corrects as it learns about the store. */
  plannedChecks: number
  activity?: string | undefined
  isDone?: boolean
}

export class Progress {
  readonly #output: Output
  readonly #timer: NodeJS.Timeout
  readonly #startedAt = performance.now()
  readonly #announced = new Set<string>()
  readonly #tests: ReadonlyMap<object, TestProgress>

  /** @param plan The number of checks that each test expects to make. Other tests are not shown. */
  constructor(output: Output, plan: ReadonlyMap<object, number>) {
    this.#output = output
    this.#tests = new Map(Array.from(plan, ([test, plannedChecks]) => [test, { checks: 0, plannedChecks }]))
    this.#timer = setInterval(() => this.#show(), output.isTTY ? terminalIntervalMs : logIntervalMs).unref()
  }

  update(test: object, changes: Partial<TestProgress>): void {
    Object.assign(this.#tests.get(test) ?? {}, changes)
  }

  /** Prints a finding or a warning at once, so that even a run that is killed has shown it. */
  announce(line: string): void {
    if (!this.#announced.has(line))
      this.#output.write(`${this.#output.isTTY ? clearLine : ''}${escapeLines(line)}\n`)
    this.#announced.add(line)
  }

  finish(test: object): void {
    this.update(test, { isDone: true, plannedChecks: 0 })
  }

  /** Stops the updates, and leaves a terminal's line empty. */
  stop(): void {
    clearInterval(this.#timer)
    if (this.#output.isTTY) this.#output.write(clearLine)
  }

  #show(): void {
    const tests = [...this.#tests.values()]
    const checks = tests.reduce((sum, test) => sum + test.checks, 0)
    const planned = tests.reduce((sum, test) => sum + Math.max(test.checks, test.plannedChecks), 0)
    const running = tests.filter(({ id, isDone }) => id !== undefined && !isDone)
    // The activity comes first, because a terminal cuts the line off.
    const activities = new Set(running.flatMap(({ activity }) => activity ?? []))
    const parts = [
      `${checks.toLocaleString('en')} of about ${formatCount(planned, 'check')}`,
      ...activities,
      `${tests.filter(({ isDone }) => isDone).length} of ${formatCount(tests.length, 'test')} done`,
    ]
    const seconds = Math.round((performance.now() - this.#startedAt) / 1000)
    const line = `[${seconds} s] ${parts.join('; ')}. Running ${running.map(({ id }) => id).join(', ')}`
    // A line that wraps could not be redrawn.
    if (this.#output.isTTY) this.#output.write(clearLine + line.slice(0, (this.#output.columns || 80) - 1))
    else this.#output.write(`${line}\n`)
  }
}
