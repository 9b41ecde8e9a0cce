/** A cluster on simulated hosts, which advances one step at a time and executes the events of a schedule. */
import { setImmediate } from 'node:timers/promises'
import { SeededRandom } from '../../failpoints/index.ts'
import { TimeSlice } from '../base/index.ts'
import { type FaultEvent, formatEvent } from './fault-schedule.ts'
import type { Environment, Host } from './host.ts'
import { formatStep } from './timeline.ts'

/** An event whose effect depends on the program that the hosts run. */
export type OwnEvent = Exclude<
  FaultEvent,
  { kind: 'crash' | 'restart' | 'host fault' | 'clock' | 'isolate' | 'link' }
>

/** Thrown to end a run once its history has a violation. */
class RunAborted extends Error {}

export const forever: number = Number.POSITIVE_INFINITY

/** One minute of simulated time, which allows for many split elections. */
export const patienceSteps = 2400

export abstract class SimulatedCluster<H extends Host, W extends Environment<H>> {
  readonly world: W
  readonly #noun: 'member' | 'node'
  readonly #trace: (readonly [step: number, event: FaultEvent | string])[] = []

  constructor(world: W, noun: 'member' | 'node') {
    this.world = world
    this.#noun = noun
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
        formatStep(step, typeof event === 'string' ? event : formatEvent(event, this.#noun)),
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

  /** Executes the events of the schedule, whose steps count from now. */
  async injectFaults(): Promise<void> {
    const { schedule, timeline } = this.world
    const start = timeline.step
    for (const event of schedule.events.filter(({ at }) => at < schedule.durationSteps)) {
      while (timeline.step < start + event.at) await this.step()
      this.perform(event)
    }
    while (timeline.step < start + schedule.durationSteps) await this.step()
  }

  perform(event: FaultEvent): void {
    const host = event.member === 'leader' ? this.leader : this.world.hosts.get(event.member)
    if (host === undefined) return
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
        process?.rush(event.ticks)
        break
      case 'isolate':
        timeline.after(event.durationSteps, network.isolate(id))
        break
      case 'link':
        timeline.after(event.durationSteps, network.inject(event.fault))
        break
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
   * member cures.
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
