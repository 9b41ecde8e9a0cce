/** Tests an application's state machine in simulated clusters. See `cluster/docs/guide.md`. */
import { randomInt } from 'node:crypto'
import type { Protocol } from 'holdfast/internal'
import {
  checkFunction,
  checkIndex,
  checkOptions,
  checkPositive,
  createRandom,
  resolveProtocol,
} from 'holdfast/internal'
import { addReport, checkSeedOptions, minimize, seedOptionNames } from 'holdfast/internal/simulation'
import { type SeedOptions, SimulationError } from 'holdfast/simulation'
import type { Machine } from '../replica/index.ts'
import { memberScenarios, type SimulatedFault } from './member-scenarios.ts'
import { generateSchedule, type MemberSchedule } from './member-schedule.ts'
import { isStateFrozen } from './reference.ts'
import { runSchedule } from './simulator.ts'
import type { Application, MachineContext } from './tested-machine.ts'
import { emptyReport, type SimulationReport } from './world.ts'

/** Options of {@link simulate}. By default it runs 100 seeds, and draws a subset of all faults for each. */
export interface SimulateOptions<C, M extends Machine<C, unknown>> extends SeedOptions<SimulatedFault> {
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
  const run = (schedule: MemberSchedule) => runSchedule(schedule, application)
  const total = emptyReport()
  for (let seed = first; seed < first + seeds; seed++) {
    const schedule = generateSchedule(seed, options)
    const { violation, report } = await run(schedule)
    if (violation)
      throw new SimulationError(seed, shrink ? await minimize(schedule, violation, run) : violation)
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
  checkOptions(options, ['machine', 'commands', 'observe', 'protocol', 'members', ...seedOptionNames])
  const { machine, commands, observe = machine, members = 1 } = options
  for (const [name, value] of Object.entries({ machine, commands, observe })) checkFunction(name, value)
  checkPositive('members', members)
  checkIndex('members', members)
  resolveProtocol(options.protocol)
  checkSeedOptions(options, Object.keys(memberScenarios))
}
