/** A cluster of simulated members under a storm, with the user's own state machine: see `docs/cluster.md`. */
import { randomInt } from 'node:crypto'
import { HoldfastError } from '../base/index.ts'
import type { Machine } from '../cluster/index.ts'
import { EtcdRaftStarter } from '../engines/index.ts'
import { type PlayParts, play } from './play.ts'
import { shrink } from './shrink.ts'
import { describe, type Story, tellStory } from './story.ts'

export interface SimulateOptions<C, R> {
  /** Makes a state machine without any commands: one for each start of each member. */
  readonly machine: () => Machine<C, R>
  /** Makes a command. `random` returns numbers from 0 to below 1, and is the only chance that it may use. */
  readonly commands: (random: () => number) => C
  /** How many. Default 3. */
  readonly members?: number | undefined
  /** How many storms there are, each with a seed of its own. Default 100. */
  readonly seeds?: number | undefined
  /** Of the first storm; each one after it has the next. Default: a random one. */
  readonly seed?: number | undefined
}

export interface SimulationReport {
  /** Messages that arrived, ticks of clocks, commands, reads and faults. */
  readonly events: number
  readonly crashes: number
}

/** Something went wrong in the storm of {@link seed}. The message tells the shortest story in which it does. */
export class SimulationError extends HoldfastError {
  readonly code = 'HOLDFAST_SIMULATION'
  readonly reason = 'other'
  readonly seed: number

  constructor(seed: number, what: string, story: string) {
    super(
      `In the simulation of seed ${seed}, ${what}.\nThe shortest story in which it happens:\n${story}\nTo see it again, give simulate() \`seed: ${seed}\``,
    )
    this.seed = seed
  }
}

/**
 * Runs clusters in this process, with your state machine, on a network that loses, delays and doubles messages, with members that crash,
 * stand still and run out of disk. Afterwards all members must agree, and have applied every acknowledged command once.
 * @throws {SimulationError} they do not
 */
export async function simulate<C, R>(options: SimulateOptions<C, R>): Promise<SimulationReport> {
  const { machine, commands, members = 3, seeds = 100, seed: first = randomInt(2 ** 32) } = options
  const parts = { machine, engines: Array.from({ length: members }, () => new EtcdRaftStarter()) }
  let [events, crashes] = [0, 0]
  for (let seed = first; seed < first + seeds; seed++) {
    const story = tellStory(seed, { members, commands })
    const played = await play(story, parts)
    if (played.failure !== undefined) throw await explain(story, parts, played.failure.turn)
    events += played.events
    crashes += played.crashes
  }
  return { events, crashes }
}

async function explain<C, R>(
  story: Story<C>,
  parts: PlayParts<C, R>,
  turn: number,
): Promise<SimulationError> {
  const lasts = Math.min(story.lasts, turn)
  let what = ''
  const fails = async (happenings: Story<C>['happenings']): Promise<boolean> => {
    const { failure } = await play({ ...story, lasts, happenings }, parts)
    what = failure?.what ?? what
    return failure !== undefined
  }
  const happenings = await shrink(
    story.happenings.filter(({ at }) => at <= turn),
    fails,
  )
  return new SimulationError(story.seed, what, describe({ ...story, happenings }))
}
