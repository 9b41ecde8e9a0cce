/** Public API of `holdfast/simulation`. See `docs/simulation.md`. */
import { randomInt } from 'node:crypto'
import { createRandom } from '../../failpoints/index.ts'
import {
  checkIndex,
  checkOptions,
  checkPositive,
  formatValue,
  HoldfastError,
  InvalidArgumentError,
} from '../base/index.ts'
import type { Protocol } from '../cluster/index.ts'
import { resolveProtocol } from '../cluster/internal.ts'
import type { Machine } from '../replica/index.ts'
import type { FaultSchedule } from './fault-schedule.ts'
import { generateSchedule } from './generate-schedule.ts'
import { isStateFrozen } from './reference.ts'
import { faultScenarios, type SimulatedFault } from './scenarios.ts'
import { shrinkEvents } from './shrink.ts'
import { runSchedule, type ScheduleViolation } from './simulator.ts'
import type { Application, MachineContext } from './tested-machine.ts'
import { addReport, emptyReport, type SimulationReport } from './world.ts'

/** Options of {@link simulate}. */
export interface SimulateOptions<C, M extends Machine<C, unknown>> {
  /**
   * Creates a state machine. Called every time a member starts, and for the reference machine of each run.
   */
  readonly machine: (context: MachineContext) => M
  /** Generates a command. `random` returns a number in [0, 1) and must be the only source of randomness. */
  readonly commands: (random: () => number) => C
  /**
   * Returns the machine's state or a promise of it, without changing it. It is compared deeply with that of a
   * reference machine that never saved or loaded. Default: the bytes of a snapshot, compared at shutdown.
   */
  readonly observe?: ((machine: M) => unknown) | undefined
  /** The protocol that the members run. Default: `'raft'`. */
  readonly protocol?: Protocol | undefined
  /** Number of founding members. Default: from 1 to 5, depending on the seed. */
  readonly members?: number | undefined
  /** The faults that every run may include. Default: a different subset of all faults for each seed. */
  readonly faults?: readonly SimulatedFault[] | undefined
  /** Number of runs, each with its own seed. Default: 100. */
  readonly seeds?: number | undefined
  /** Seed of the first run, a non-negative integer. Later runs use consecutive seeds. Default: random. */
  readonly seed?: number | undefined
  /** Whether to minimize the trace of a failure, which repeats the run many times. Default: true. */
  readonly shrink?: boolean | undefined
}

/** A simulation found a violation. The message includes a trace, and {@link seed} reproduces it. */
export class SimulationError extends HoldfastError {
  readonly code = 'HOLDFAST_SIMULATION'
  readonly reason = 'other'
  readonly seed: number

  constructor(seed: number, { message, trace }: ScheduleViolation) {
    super(
      `Simulation failed with seed ${seed}: ${message}\n${trace && `Trace:\n${trace}\n`}` +
        `To reproduce, pass \`seed: ${seed}\` to simulate()`,
    )
    this.seed = seed
  }
}

/**
 * Runs a state machine in clusters of real members on simulated disks, networks and clocks, while it injects
 * faults, changes the membership and makes operator mistakes.
 *
 * @throws {SimulationError} If members diverge or stop unexpectedly, a read is stale, an acknowledged command
 *   is not applied exactly once, or a healthy quorum makes no progress.
 * @throws {InvalidArgumentError} If an option is unknown or invalid.
 * @throws {FeatureDisabledError} If the WebAssembly build of the protocol's engine is missing.
 */
export async function simulate<C, M extends Machine<C, unknown>>(
  options: SimulateOptions<C, M>,
): Promise<SimulationReport> {
  checkSimulateOptions(options)
  const { seeds = 100, seed: first = randomInt(2 ** 32), shrink = true } = options
  const application = options as Application
  const total = emptyReport()
  for (let seed = first; seed < first + seeds; seed++) {
    const schedule = generateSchedule(seed, options)
    const { violation, report } = await runSchedule(schedule, application)
    if (violation)
      throw new SimulationError(seed, shrink ? await minimize(schedule, application, violation) : violation)
    addReport(total, report)
  }
  const random = createRandom(first, 'frozen')
  const commands = Array.from({ length: 1000 }, () => options.commands(random))
  if (!(await isStateFrozen(application, commands))) return total
  const view = options.observe ? 'the result of `observe`' : 'the snapshot'
  const message = `${view} never changed during ${commands.length} commands. Check that it includes the entire state`
  throw new SimulationError(first, { message, trace: '' })
}

function checkSimulateOptions<C, M extends Machine<C, unknown>>(options: SimulateOptions<C, M>): void {
  checkOptions(options, [
    'machine',
    'commands',
    'observe',
    'protocol',
    'members',
    'faults',
    'seeds',
    'seed',
    'shrink',
  ])
  const { machine, commands, observe = machine, members = 1, seeds = 1, seed = 0, faults = [] } = options
  for (const [name, value] of Object.entries({ machine, commands, observe }))
    if (typeof value !== 'function')
      throw new InvalidArgumentError(name, `Invalid ${name}: expected a function, got ${formatValue(value)}`)
  for (const [name, value] of Object.entries({ members, seeds })) checkPositive(name, value)
  for (const [name, value] of Object.entries({ members, seeds, seed })) checkIndex(name, value)
  resolveProtocol(options.protocol)
  const known = Object.keys(faultScenarios)
  if (!Array.isArray(faults) || !faults.every((fault) => known.includes(fault)))
    throw new InvalidArgumentError(
      'faults',
      `Invalid faults: expected an array with any of ${known.join(', ')}`,
    )
}

async function minimize(
  schedule: FaultSchedule,
  application: Application,
  original: ScheduleViolation,
): Promise<ScheduleViolation> {
  let smallest = original
  await shrinkEvents(schedule.events, async (events) => {
    const { violation } = await runSchedule({ ...schedule, events }, application)
    smallest = violation ?? smallest
    return violation !== undefined
  })
  return smallest
}
