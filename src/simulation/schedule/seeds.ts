/** The choice of seeds, and the report of a failure. */
import {
  checkBoolean,
  checkIndex,
  checkPositive,
  HoldfastError,
  InvalidArgumentError,
} from '../../base/index.ts'
import type { FaultSchedule } from './fault-schedule.ts'

/** Options that select the runs of a simulation. */
export interface SeedOptions<Fault> {
  /** The faults that a run may include. Default: all. `simulateEngine` draws a subset of them for each phase of a run. */
  readonly faults?: readonly Fault[] | undefined
  /** Number of runs, each with its own seed. Default: 10 for `simulateEngine`. */
  readonly seeds?: number | undefined
  /** Seed of the first run, a non-negative integer. Later runs use consecutive seeds. Default: random. */
  readonly seed?: number | undefined
  /**
   * Whether to minimize the faults behind a failure. That repeats the run up to 100 times, and reports its progress
   * on standard error. Default: true.
   */
  readonly shrink?: boolean | undefined
}

export const seedOptionNames: readonly string[] = ['faults', 'seeds', 'seed', 'shrink']

/** A failed check, and the events that led to it. */
export interface ScheduleViolation {
  readonly message: string
  readonly trace?: string
  /** Shrinking preserves this, so that it does not drift to a later symptom. */
  readonly rule?: string | undefined
  /** The error that the code under test threw, if any. */
  readonly cause?: unknown
}

/** A simulation found a violation. The message shows what led to it, and {@link seed} reproduces it. */
export class SimulationError extends HoldfastError {
  readonly code = 'HOLDFAST_SIMULATION'
  readonly reason = 'other'
  readonly seed: number

  constructor(seed: number, { message, trace, cause }: { message: string; trace?: string; cause?: unknown }) {
    super(
      `Simulation failed with seed ${seed}: ${message}\n${trace ? `Trace:\n${trace}\n` : ''}` +
        `To reproduce, pass \`seed: ${seed}\``,
      cause === undefined ? undefined : { cause },
    )
    this.seed = seed
  }
}

export function checkSeedOptions(options: SeedOptions<string>, knownFaults: readonly string[]): void {
  const { seeds = 1, seed = 0, faults = [], shrink = true } = options
  checkPositive('seeds', seeds)
  checkIndex('seeds', seeds)
  checkIndex('seed', seed)
  checkBoolean('shrink', shrink)
  if (!Array.isArray(faults) || !faults.every((fault) => knownFaults.includes(fault)))
    throw new InvalidArgumentError(
      'faults',
      `Invalid faults: expected an array with any of ${knownFaults.join(', ')}`,
    )
}

export function addReport<K extends string>(total: Record<K, number>, report: Record<K, number>): void {
  for (const name of Object.keys(total) as K[]) total[name] += report[name]
}

const maxShrinkRuns = 100
const progressIntervalMs = 15_000

const printProgress = (line: string): void => void process.stderr.write(`simulation: ${line}\n`)

/**
 * Returns the violation of the shortest failing schedule that it finds. It removes progressively smaller chunks
 * of events, keeping each removal after which the run still fails (delta debugging, Zeller 1999). That can take
 * minutes, so it reports its progress on standard error.
 */
export async function minimize<Schedule extends FaultSchedule, Violation extends ScheduleViolation>(
  schedule: Schedule,
  original: Violation,
  run: (schedule: Schedule) => Promise<{ readonly violation: Violation | undefined }>,
): Promise<Violation> {
  // Show the violation first, because a test runner's timeout may end the test before it can throw.
  printProgress(`seed ${schedule.seed} failed: ${original.message.split(/\n|\. /)[0]}`)
  printProgress(
    `shrinking the failure takes up to ${maxShrinkRuns} more runs. To skip that, pass \`shrink: false\``,
  )
  const startedAt = performance.now()
  let printedAt = startedAt
  let [events, smallest, runs] = [schedule.events, original, 0]
  for (let size = events.length; size > 0; size >>= 1) {
    // Start at the end, where the events follow the violation.
    for (let end = events.length; end > 0 && runs++ < maxShrinkRuns; end -= size) {
      const fewer = events.filter((_, position) => position < end - size || position >= end)
      const { violation } = await run({ ...schedule, events: fewer })
      if (violation && violation.rule === original.rule) [events, smallest] = [fewer, violation]
      if (performance.now() - printedAt < progressIntervalMs) continue
      printedAt = performance.now()
      const seconds = Math.round((printedAt - startedAt) / 1000)
      printProgress(
        `[${seconds} s] ${runs} of up to ${maxShrinkRuns} runs done, ${events.length} of ${schedule.events.length} events left`,
      )
    }
  }
  return smallest
}
