/** What `simulate` and `simulateEngine` share: the choice of seeds, and the report of a failure. */
import {
  checkBoolean,
  checkIndex,
  checkPositive,
  HoldfastError,
  InvalidArgumentError,
} from '../base/index.ts'
import type { FaultSchedule } from './fault-schedule.ts'

/** Options that select the runs of a simulation. */
export interface SeedOptions<Fault> {
  /** The faults that every run may include. Default: a different subset of all faults for each seed. */
  readonly faults?: readonly Fault[] | undefined
  /** Number of runs, each with its own seed. Default: 100 for `simulate`, and 10 for `simulateEngine`. */
  readonly seeds?: number | undefined
  /** Seed of the first run, a non-negative integer. Later runs use consecutive seeds. Default: random. */
  readonly seed?: number | undefined
  /** Whether to minimize the trace of a failure, which repeats the run many times. Default: true. */
  readonly shrink?: boolean | undefined
}

export const seedOptionNames: readonly string[] = ['faults', 'seeds', 'seed', 'shrink']

/** A failed check, and the events that led to it. */
export interface ScheduleViolation {
  readonly message: string
  readonly trace: string
  /** The error that the code under test threw, if any. */
  readonly cause?: unknown
}

/** A simulation found a violation. The message includes a trace, and {@link seed} reproduces it. */
export class SimulationError extends HoldfastError {
  readonly code = 'HOLDFAST_SIMULATION'
  readonly reason = 'other'
  readonly seed: number

  constructor(seed: number, { message, trace, cause }: ScheduleViolation) {
    super(
      `Simulation failed with seed ${seed}: ${message}\n${trace && `Trace:\n${trace}\n`}` +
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

/** Returns the violation of the shortest failing schedule that it finds. */
export async function minimize(
  schedule: FaultSchedule,
  original: ScheduleViolation,
  run: (schedule: FaultSchedule) => Promise<{ readonly violation: ScheduleViolation | undefined }>,
): Promise<ScheduleViolation> {
  let smallest = original
  await shrinkEvents(schedule.events, async (events) => {
    const { violation } = await run({ ...schedule, events })
    smallest = violation ?? smallest
    return violation !== undefined
  })
  return smallest
}

/**
 * Shrinks a failing input by removing progressively smaller chunks, keeping each removal after which the
 * input still fails (delta debugging, Zeller 1999).
 */
async function shrinkEvents<T>(
  items: readonly T[],
  stillFails: (items: readonly T[]) => Promise<boolean>,
): Promise<readonly T[]> {
  let smallest = items
  for (let size = Math.ceil(smallest.length / 2); size > 0; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let from = 0; from < smallest.length; ) {
      const candidate = [...smallest.slice(0, from), ...smallest.slice(from + size)]
      if (await stillFails(candidate)) smallest = candidate
      else from += size
    }
  }
  return smallest
}
