/** Public API of `holdfast/simulation`. See `docs/cluster.md`. */
import { randomInt } from 'node:crypto'
import { HoldfastError } from '../base/index.ts'
import type { SimpleMachine } from '../cluster/index.ts'
import { EtcdRaftFactory } from '../engines/index.ts'
import { type FaultSchedule, formatSchedule, generateSchedule } from './fault-schedule.ts'
import { shrinkEvents } from './shrink.ts'
import { runSchedule, type SimulationDeps } from './simulator.ts'

export interface SimulateOptions<C, R> {
  /** Creates a state machine in its initial state. Called every time a member starts. */
  readonly machine: () => SimpleMachine<C, R>
  /** Generates a command. `random` returns a number in [0, 1) and must be the only source of randomness. */
  readonly commands: (random: () => number) => C
  /** Cluster size. Default: 3. */
  readonly members?: number | undefined
  /** Number of runs, each with its own seed. Default: 100. */
  readonly seeds?: number | undefined
  /** Seed of the first run. Later runs use consecutive seeds. Default: random. */
  readonly seed?: number | undefined
}

export interface SimulationReport {
  /** Total number of delivered messages, clock ticks, proposals, reads and faults. */
  readonly events: number
  readonly crashes: number
}

/** A simulation found a violation. The message includes a minimized trace, and {@link seed} reproduces it. */
export class SimulationError extends HoldfastError {
  readonly code = 'HOLDFAST_SIMULATION'
  readonly reason = 'other'
  readonly seed: number

  constructor(seed: number, violation: string, trace: string) {
    super(
      `Simulation failed with seed ${seed}: ${violation}.\nMinimized trace:\n${trace}\nTo reproduce, pass \`seed: ${seed}\` to simulate()`,
    )
    this.seed = seed
  }
}

/**
 * Runs a state machine in simulated in-process clusters. The network drops, delays and duplicates messages,
 * and members crash, pause and run out of disk space.
 *
 * @throws {SimulationError} If members diverge or stop unexpectedly, a read is stale, or an acknowledged
 *   command is not applied exactly once.
 */
export async function simulate<C, R>(options: SimulateOptions<C, R>): Promise<SimulationReport> {
  const { machine, commands, members = 3, seeds = 100, seed: first = randomInt(2 ** 32) } = options
  const deps = { machine, engines: Array.from({ length: members }, () => new EtcdRaftFactory()) }
  let [events, crashes] = [0, 0]
  for (let seed = first; seed < first + seeds; seed++) {
    const schedule = generateSchedule(seed, { members, commands })
    const result = await runSchedule(schedule, deps)
    if (result.failure !== undefined) throw await minimizeFailure(schedule, deps, result.failure.step)
    events += result.events
    crashes += result.crashes
  }
  return { events, crashes }
}

async function minimizeFailure<C, R>(
  schedule: FaultSchedule<C>,
  deps: SimulationDeps<C, R>,
  step: number,
): Promise<SimulationError> {
  const durationSteps = Math.min(schedule.durationSteps, step)
  let violation = ''
  const fails = async (events: FaultSchedule<C>['events']): Promise<boolean> => {
    const { failure } = await runSchedule({ ...schedule, durationSteps, events }, deps)
    violation = failure?.message ?? violation
    return failure !== undefined
  }
  const events = await shrinkEvents(
    schedule.events.filter(({ at }) => at <= step),
    fails,
  )
  return new SimulationError(schedule.seed, violation, formatSchedule({ ...schedule, events }))
}
