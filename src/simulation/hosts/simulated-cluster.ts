/** A cluster on simulated hosts, which advances one step at a time and executes the events of a schedule. */
import { setImmediate } from 'node:timers/promises'
import { SeededRandom } from '../../../failpoints/index.ts'
import { TimeSlice } from '../../base/index.ts'
import { type ElectionEvent, type FaultEvent, formatEvent } from '../schedule/fault-schedule.ts'
import type { Environment, Host } from './host.ts'
import { formatStep } from './timeline.ts'

export type InstantEvent = Exclude<FaultEvent, { kind: 'election' }>

/** An event whose effect depends on the program that the hosts run. */
export type OwnEvent<Own = unknown> = Exclude<
  FaultEvent<Own>,
  { kind: 'crash' | 'restart' | 'host fault' | 'clock' | 'isolate' | 'link' | 'election' }
>

/** Thrown to end a run once its history has a violation. */
class RunAborted extends Error {}

export const forever: number = Number.POSITIVE_INFINITY

/** One minute of simulated time, which allows for many split elections. */
export const patienceSteps = 2400

/** Time that a candidate gets before the next one campaigns. */
const campaignSteps = 8

export abstract class SimulatedCluster<H extends Host, W extends Environment<H>> {
  readonly world: W
  readonly #noun: string
  readonly #formatOwn: ((action: unknown, who: string) => string) | undefined
  readonly #trace: (readonly [step: number, event: FaultEvent | string])[] = []

  /** @param noun What the program calls one of its hosts, such as "node". */
  constructor(world: W, noun: string, formatOwn?: (action: unknown, who: string) => string) {
    this.world = world
    this.#noun = noun
    this.#formatOwn = formatOwn
  }

  /** The running leader with the highest term. */
  abstract get leader(): H | undefined

  protected abstract performOwn(host: H, event: OwnEvent): void

  /** Executes `phases` until the first violation. Retires all hosts afterward. */
  async run(phases: () => Promise<void>): Promise<void> {
    // Start from a known phase of the event loop.
    await setImmediate()
    const resumeSlicing = TimeSlice.suspend()
    try {
      this.note(`a cluster of ${this.world.schedule.members} starts`)
      await phases()
    } catch (error) {
      if (!(error instanceof RunAborted)) throw error
    } finally {
      for (const host of this.world.hosts.values()) host.retire()
      resumeSlicing()
    }
  }

  /** Adds a line to the trace. */
  note(event: FaultEvent | string): void {
    this.#trace.push([this.world.timeline.step, event])
  }

  formatTrace(): string {
    return this.#trace
      .map(([step, event]) =>
        formatStep(step, typeof event === 'string' ? event : formatEvent(event, this.#noun, this.#formatOwn)),
      )
      .join('\n')
  }

  async step(): Promise<void> {
    const { timeline, network, report, schedule, history } = this.world
    await timeline.advance()
    this.stepHosts()
    report.messages += network.step()
    for (let turn = 0; turn < schedule.turnsPerStep; turn++) await setImmediate()

    if (history.failure !== undefined) throw new RunAborted()
  }

  /** Advances until `isDone`. Reports `violation` if that takes longer than `maxSteps`. */
  async advanceUntil(
    violation: string | (() => string),
    isDone: () => boolean,
    maxSteps: number = patienceSteps,
  ): Promise<void> {
    const { history, hosts } = this.world
    const formatHost = (host: H): string => `  ${this.#noun} ${host.id} is ${host.describe()}`
    for (let steps = 0; !isDone(); steps++) {
      if (steps === maxSteps) {
        const text = typeof violation === 'string' ? violation : violation()
        history.fail(`${text}:\n${[...hosts.values()].map(formatHost).join('\n')}`)
      }
      await this.step()
    }
  }

  /** Executes `events`, with the present as step 0, and returns after step `to`. */
  async injectFaults(
    events: readonly FaultEvent[] = this.world.schedule.events,
    to: number = this.world.schedule.durationSteps,
  ): Promise<void> {
    let now = 0
    for (const event of events.filter(({ at }) => at < to)) {
      for (; now < event.at; now++) await this.step()
      if (event.kind === 'election') await this.#elect(event)
      else this.perform(event)
    }
    for (; now < to; now++) await this.step()
  }

  perform(event: InstantEvent): void {
    const host = event.member === 'leader' ? this.leader : this.world.hosts.get(event.member)
    if (host === undefined || (event.sparesLeader && host === this.leader)) return
    const { timeline, network } = this.world
    const { id, process } = host
    this.note({ ...event, member: id })
    switch (event.kind) {
      case 'crash':
        if (event.site === undefined && event.diskCalls === 0) host.crash(event)
        else host.pendingCrash = event
        break
      case 'restart':
        void process?.shutDown(event.durationSteps)
        break
      case 'host fault': {
        const { fault, durationSteps } = event
        if (fault === 'pause')
          timeline.after(durationSteps, network.inject({ kind: 'delay', to: id, delaySteps: durationSteps }))
        host.inject(fault, durationSteps)
        break
      }
      case 'clock':
        host.skewMs += event.wallMs
        process?.advanceClock(event.ticks)
        break
      case 'isolate':
        timeline.after(event.durationSteps, network.isolate(id))
        break
      case 'link': {
        const fault = event.end ? { ...event.fault, [event.end]: id } : event.fault
        timeline.after(event.durationSteps, network.inject(fault))
        break
      }
      default:
        this.performOwn(host, event)
    }
  }

  heal(): void {
    this.world.network.heal()
    for (const host of this.world.hosts.values()) host.heal()
  }

  /**
   * Heals only a quorum, and returns it. Healing everything would hide the bugs that a restart or a returning
   * node cures.
   */
  breakMinority(): H[] {
    const { schedule, hosts, network } = this.world
    const { seed, lastingFault, lastingDelaySteps } = schedule
    const random = new SeededRandom(seed, 'minority')
    const quorum = new Set(hosts.values())
    this.note('the faults end')
    this.heal()
    while (quorum.size - 1 > hosts.size / 2) {
      const host = random.pick([this.leader, undefined]) ?? random.pick([...quorum])
      if (!quorum.delete(host)) continue
      this.note(`${this.#noun} ${host.id} stays ${lastingFault}`)
      this.#breakForGood(host)
    }
    if (lastingDelaySteps > 0) {
      this.note(`every link keeps a delay of ${lastingDelaySteps} steps`)
      network.inject({ kind: 'delay', delaySteps: lastingDelaySteps })
    }
    return [...quorum]
  }

  protected stepHosts(): void {
    for (const host of this.world.hosts.values()) host.step()
  }

  /** Returns as soon as one of the voters leads. */
  async #elect(event: FaultEvent & ElectionEvent): Promise<void> {
    const { hosts, network, timeline } = this.world
    const { leader } = this
    const others = event.order.toSorted((a, b) => Number(a === leader?.id) - Number(b === leader?.id))
    const voters = others.splice(0, (others.length >> 1) + 1)
    this.note({ ...event, order: voters })
    const heal = network.partition(voters, event.isSplit ? others : [])
    const isElected = (): boolean => this.leader !== leader && voters.includes(this.leader?.id ?? 0)
    // Let the links of the last round come up again.
    await this.step()
    const waitForLeader = async (maxSteps: number): Promise<void> => {
      for (let step = 0; step < maxSteps && !isElected(); step++) await this.step()
    }
    if (event.waitSteps !== undefined) await waitForLeader(event.waitSteps)
    else {
      if (event.rival !== voters[0]) hosts.get(event.rival ?? 0)?.campaign()
      // The voters campaign in turn, because one with a stale log or term loses.
      for (const id of [...voters, ...voters]) {
        if (!isElected()) hosts.get(id)?.campaign()
        await waitForLeader(campaignSteps)
      }
    }
    timeline.after(event.durationSteps, heal)
  }

  #breakForGood(host: H): void {
    const { network, schedule } = this.world
    const faults = {
      down: () => host.crash({ isPowerLost: true, durationSteps: forever }),
      isolated: () => network.isolate(host.id),
      'unable to send': () => network.inject({ kind: 'drop', from: host.id }),
      'unable to receive': () => network.inject({ kind: 'drop', to: host.id }),
      'stuck on a hung disk': () => host.inject('hung disk', forever),
    }
    faults[schedule.lastingFault]()
  }
}
