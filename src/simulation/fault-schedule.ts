/**
 * Fault schedules: the faults and client operations of one simulation. A schedule is generated from a seed
 * before the run starts, so that it can be printed and shrunk.
 */
import { inspect } from 'node:util'
import { createRandom, type Random } from '../../failpoints/index.ts'
import type { LinkFault } from './memory-network.ts'

/** Failpoints at which a member can crash. */
export const diskSites = [
  'log.commit.inside',
  'log.commit.after',
  'snapshot.finish.before_publish',
  'snapshot.finish.after_publish',
] as const

/** A fault or client operation at step `at`. The network delivers messages once per step. */
export type FaultEvent<C> = { readonly at: number } & (
  | { readonly kind: 'propose'; readonly member: number; readonly number: number; readonly command: C }
  | { readonly kind: 'read'; readonly member: number }
  /** Crashes the member at the next hit of `site`, or immediately if there is no site. */
  | {
      readonly kind: 'crash'
      readonly member: number
      readonly site: (typeof diskSites)[number] | undefined
      readonly durationSteps: number
    }
  /** Fails one write with ENOSPC. */
  | { readonly kind: 'full disk'; readonly member: number }
  /** Pauses the member, like SIGSTOP. */
  | { readonly kind: 'pause'; readonly member: number; readonly durationSteps: number }
  | { readonly kind: 'clock'; readonly member: number; readonly ticks: number }
  | { readonly kind: 'link'; readonly fault: Omit<LinkFault, 'until'>; readonly durationSteps: number }
)

export interface FaultSchedule<C> {
  readonly seed: number
  readonly members: number
  /** Length of the fault phase. */
  readonly durationSteps: number
  readonly events: readonly FaultEvent<C>[]
}

export interface ScheduleOptions<C> {
  readonly members: number
  readonly commands: (random: Random) => C
}

type Untimed<C> = FaultEvent<C> extends infer H ? (H extends unknown ? Omit<H, 'at'> : never) : never

/** Relative frequency of each scenario, in the schedules that enable it. */
const weights = {
  propose: 40,
  read: 15,
  crash: 8,
  'power failure': 1,
  'full disk': 2,
  pause: 2,
  clock: 3,
  'bad link': 8,
  partition: 3,
  'disputed election': 4,
}
const scenarios = Object.entries(weights) as [keyof typeof weights, number][]

export function generateSchedule<C>(
  seed: number,
  { members, commands }: ScheduleOptions<C>,
): FaultSchedule<C> {
  const random = createRandom(seed, 'schedule')
  const integer = (from: number, through: number): number =>
    from + Math.floor(random() * (through - from + 1))
  const durationSteps = integer(100, 800)
  // Disable about half of the scenarios (swarm testing). If all were enabled, frequent faults would keep
  // interrupting the rare sequences.
  const kinds = scenarios.filter(([kind]) => kind === 'propose' || random() < 0.5)
  const events: FaultEvent<C>[] = []
  let number = 0
  for (let at = 0; at < durationSteps; at += integer(0, 12)) {
    const add = (event: Untimed<C>, after = 0): void =>
      void events.push({ at: at + after, ...event } as FaultEvent<C>)
    const member = integer(1, members)
    const other = (member % members) + 1
    switch (pick(kinds, random)) {
      case 'propose':
        number += 1
        add({ kind: 'propose', member, number, command: commands(random) })
        break
      case 'read':
        add({ kind: 'read', member })
        break
      case 'crash': {
        const site = diskSites[integer(0, 2 * diskSites.length)]
        add({ kind: 'crash', member, site, durationSteps: integer(0, 100) })
        break
      }
      case 'power failure':
        for (let id = 1; id <= members; id++)
          add({ kind: 'crash', member: id, site: undefined, durationSteps: integer(0, 30) })
        break
      case 'full disk':
        add({ kind: 'full disk', member })
        break
      case 'pause':
        add({ kind: 'pause', member, durationSteps: integer(20, 200) })
        break
      case 'clock':
        add({ kind: 'clock', member, ticks: integer(1, 50) })
        break
      case 'bad link': {
        const kind = (['drop', 'duplicate', 'delay'] as const)[integer(0, 2)] ?? 'drop'
        const endpoints = {
          from: random() < 0.5 ? member : undefined,
          to: random() < 0.5 ? other : undefined,
        }
        const fault = { ...endpoints, kind, every: integer(1, 4), delaySteps: integer(1, 30) }
        add({ kind: 'link', fault, durationSteps: integer(10, 200) })
        break
      }
      case 'partition':
        for (const endpoints of [
          { from: member, to: undefined },
          { from: undefined, to: member },
        ])
          add({
            kind: 'link',
            fault: { ...endpoints, kind: 'drop', every: 1, delaySteps: 0 },
            durationSteps: integer(10, 200),
          })
        break
      case 'disputed election': {
        // Two candidates request votes in the same term, and the voters crash after replying to the first. A
        // voter that did not persist its vote would vote twice.
        const crashesAfter = integer(6, 10)
        const drop = (to: number | undefined, after: number): void =>
          add(
            {
              kind: 'link',
              fault: { from: member, to, kind: 'drop', every: 1, delaySteps: 0 },
              durationSteps: 60,
            },
            after,
          )
        for (let id = 1; id <= members; id++) {
          add({ kind: 'crash', member: id, site: undefined, durationSteps: 0 })
          if (id !== member && id !== other)
            add({ kind: 'crash', member: id, site: undefined, durationSteps: 0 }, crashesAfter)
        }
        drop(other, 0)
        add({ kind: 'clock', member, ticks: 20 }, 1)
        drop(undefined, crashesAfter)
        add({ kind: 'clock', member: other, ticks: 20 }, crashesAfter + 1)
        break
      }
    }
  }
  return { seed, members, durationSteps, events: events.sort((a, b) => a.at - b.at) }
}

function pick(kinds: typeof scenarios, random: Random): keyof typeof weights {
  let left = random() * kinds.reduce((sum, [, weight]) => sum + weight, 0)
  const chosen = kinds.find(([, weight]) => {
    left -= weight
    return left < 0
  })
  return chosen?.[0] ?? 'propose'
}

/** Formats a schedule with one line per event. */
export function formatSchedule<C>({ events }: FaultSchedule<C>): string {
  return events.map((event) => `  ${`${event.at}`.padStart(4)}  ${formatEvent(event)}`).join('\n')
}

function formatEvent<C>(event: FaultEvent<C>): string {
  switch (event.kind) {
    case 'propose':
      return `member ${event.member} proposes command ${event.number}: ${inspect(event.command, { breakLength: 1000 })}`
    case 'read':
      return `member ${event.member} starts a read`
    case 'crash': {
      const { member, site, durationSteps } = event
      return `member ${member} crashes${site === undefined ? '' : ` at ${site}`} and restarts ${durationSteps} steps later`
    }
    case 'full disk':
      return `one write on member ${event.member} fails with ENOSPC`
    case 'pause':
      return `member ${event.member} pauses for ${event.durationSteps} steps`
    case 'clock':
      return `the clock of member ${event.member} jumps ${event.ticks} ticks ahead`
    case 'link': {
      const { from = 'any member', to = 'any member', kind, every, delaySteps } = event.fault
      const affected = every === 1 ? 'every message' : `one message in ${every}`
      const effect =
        kind === 'drop'
          ? 'dropped'
          : `${kind === 'duplicate' ? 'duplicated after' : 'delayed by'} ${delaySteps} steps`
      return `for ${event.durationSteps} steps, ${affected} from ${from} to ${to} is ${effect}`
    }
  }
}
