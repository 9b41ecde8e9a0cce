/** A cluster on simulated hosts, which advances one step at a time and executes the events of a schedule. */
import { resolve } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { Clients } from './clients.ts'
import { type FaultEvent, formatEvent } from './fault-schedule.ts'
import type { Host } from './host.ts'
import { Operator } from './operator.ts'
import { wrongClockMs } from './timeline.ts'
import { storeDirectory } from './volume.ts'
import { findLeader, hasStableMajority, type World } from './world.ts'

/** Thrown to end a run once its history has a violation. */
export class RunAborted extends Error {}

/** One minute of simulated time, which allows for many split elections. */
const patienceSteps = 2400

export class SimulatedCluster {
  readonly world: World
  readonly clients: Clients
  readonly operator: Operator

  readonly #trace: (readonly [step: number, event: FaultEvent | string])[] = []

  constructor(world: World) {
    this.world = world
    this.clients = new Clients(world)
    this.operator = new Operator(world)
  }

  /** Adds a line to the trace. */
  note(event: FaultEvent | string): void {
    this.#trace.push([this.world.timeline.step, event])
  }

  formatTrace(): string {
    return this.#trace
      .map(
        ([step, event]) =>
          `${`${step}`.padStart(6)}  ${typeof event === 'string' ? event : formatEvent(event)}`,
      )
      .join('\n')
  }

  async step(): Promise<void> {
    const { timeline, hosts, network, report, schedule, history } = this.world
    await timeline.advance()
    for (const host of hosts.values()) host.step()
    this.operator.step()
    if (this.operator.hasLateChange) this.clients.spawn(this.operator.tidyUp())
    report.messages += network.step()
    for (let turn = 0; turn < schedule.turnsPerStep; turn++) await setImmediate()

    if (history.failure !== undefined) throw new RunAborted()
  }

  /** Advances until `isDone`. Reports `violation` if that takes longer than `maxSteps`. */
  async until(violation: string, isDone: () => boolean, maxSteps: number = patienceSteps): Promise<void> {
    const { history, hosts } = this.world
    for (let steps = 0; !isDone(); steps++) {
      if (steps === maxSteps) history.fail(`${violation}:\n${[...hosts.values()].map(formatHost).join('\n')}`)
      await this.step()
    }
  }

  /** Advances until `work` is done. */
  async finish(violation: string, work: Promise<unknown>): Promise<void> {
    let isDone = false
    this.clients.spawn(
      work.then(() => {
        isDone = true
      }),
    )
    await this.until(violation, () => isDone)
  }

  perform(event: FaultEvent): void {
    const host = event.member === 'leader' ? findLeader(this.world) : this.world.hosts.get(event.member)
    if (host === undefined) return
    this.note({ ...event, member: host.id })
    this.clients.spawn(this.#performOn(host, event))
  }

  async #performOn(host: Host, event: FaultEvent): Promise<unknown> {
    const { timeline, network, report } = this.world
    const { id, process } = host
    switch (event.kind) {
      case 'propose':
        return this.clients.propose(host, event)
      case 'read':
        return this.clients.read(host)
      case 'snapshot':
        // Ignore the outcome, because a fatal error also stops the member and is checked on exit.
        return process?.serving && process.call('a snapshot', process.serving.takeSnapshot())
      case 'corrupt snapshot': {
        const newest = process?.serving && process.store?.snapshots.list()[0]
        const path = newest && resolve(storeDirectory, 'snapshots', newest.id, 'data')
        if (path && host.volume.corrupt(path, host.dice)) report.corruptedSnapshots += 1
        return
      }
      case 'bit rot':
        return host.rot()
      case 'divergence':
        if (hasStableMajority(this.world) && process?.serving) process.machine?.diverge()
        return
      case 'wrong clock':
        if (hasStableMajority(this.world) && host.skewMs < wrongClockMs / 2) host.skewMs += wrongClockMs
        return
      case 'crash':
        if (event.site === undefined && event.diskCalls === 0) host.crash(event)
        else host.pendingCrash = event
        return
      case 'restart':
        return void process?.shutDown(event.durationSteps)
      case 'ailment': {
        const { ailment, durationSteps } = event
        if (ailment === 'pause')
          timeline.after(durationSteps, network.inject({ kind: 'delay', to: id, delaySteps: durationSteps }))
        return host.afflict(ailment, durationSteps)
      }
      case 'clock':
        host.skewMs += event.wallMs
        return process?.rush(event.ticks)
      case 'isolate':
        return timeline.after(event.durationSteps, network.isolate(id))
      case 'link':
        return timeline.after(event.durationSteps, network.inject(event.fault))
      default:
        return this.operator.perform(host, event)
    }
  }
}

function formatHost({ id, status, process }: Host): string {
  if (status === undefined) return `  member ${id} is ${process ? 'starting, failed or closing' : 'down'}`
  const { role, term, applied, members, learners } = status
  return `  member ${id} is a ${role} in term ${term} at index ${applied}, with members ${[...members.keys()].map((member) => (learners.includes(member) ? `(${member})` : member))}`
}
