/**
 * Runs one simulation on an in-process cluster. The fault phase executes the schedule. The healing phase then
 * removes all faults and checks that the members converge.
 */
import { setImmediate } from 'node:timers/promises'
import { createRandom } from '../../failpoints/index.ts'
import { messageOf } from '../base/index.ts'
import type { SimpleMachine } from '../cluster/index.ts'
import {
  MemberClosedError,
  NoQuorumError,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from '../cluster/index.ts'
import type { RunningMember } from '../cluster/internal.ts'
import type { EtcdRaftFactory } from '../engines/index.ts'
import type { FaultEvent, FaultSchedule } from './fault-schedule.ts'
import { History } from './history.ts'
import { MemoryNetwork } from './memory-network.ts'
import { SimulatedNode } from './node.ts'
import { type NumberedCommand, RecordingMachine } from './recording-machine.ts'

export interface ScheduleResult {
  /** The first violation and the step at which it was detected, or `undefined` if the run passed. */
  readonly failure: { readonly message: string; readonly step: number } | undefined
  /** Total number of delivered messages, clock ticks and scheduled events. */
  readonly events: number
  readonly crashes: number
}

const stepsPerTick = 3
/** Time limit for the healing phase. Must exceed the proposal timeout. */
const maxHealingSteps = 3000

export interface SimulationDeps<C, R> {
  readonly machine: () => SimpleMachine<C, R>
  /** One engine factory per member. */
  readonly engines: readonly EtcdRaftFactory[]
}

export async function runSchedule<C, R>(
  schedule: FaultSchedule<C>,
  deps: SimulationDeps<C, R>,
): Promise<ScheduleResult> {
  const simulator = new Simulator(schedule, deps)
  try {
    await simulator.run()
  } finally {
    simulator.close()
  }
  return simulator
}

/** A node and its fault state. A crashed node restarts at step `startsAt`. */
interface Host<C, R> {
  readonly node: SimulatedNode<NumberedCommand<C>, R, RecordingMachine<C, R>>
  startsAt: number
  /** Whether an injected disk fault has fired, so that a fatal error is not a violation. */
  isFailureExpected: boolean
  pausedUntil: number
}

class Simulator<C, R> implements ScheduleResult {
  failure: ScheduleResult['failure']
  events = 0
  crashes = 0
  readonly #schedule: FaultSchedule<C>
  readonly #history = new History()
  readonly #network = new MemoryNetwork({ manual: true })
  readonly #hosts: readonly Host<C, R>[]
  readonly #leaders = new Map<number, number>()
  readonly #repairs: [step: number, repair: () => void][] = []
  #step = 0
  #isClosed = false
  /** Number of clients waiting for a response. */
  #waiting = 0

  constructor(schedule: FaultSchedule<C>, { machine, engines }: SimulationDeps<C, R>) {
    this.#schedule = schedule
    const ids = Array.from({ length: schedule.members }, (_, index) => index + 1)
    const members = new Map(ids.map((id) => [id, `${id}`]))
    const random = createRandom(schedule.seed, 'cluster')
    const snapshotAfterBytes = 500 + Math.floor(random() * 10_000)
    this.#hosts = ids.map((id) => {
      const node = new SimulatedNode<NumberedCommand<C>, R, RecordingMachine<C, R>>({
        id,
        members,
        snapshotAfterBytes,
        engines: engines[id - 1],
        network: this.#network,
        machine: () => new RecordingMachine(id, machine(), this.#history),
        random: createRandom(schedule.seed, `member ${id}`),
        onFailed: (error) => this.#onFailed(id, error),
      })
      return { node, startsAt: 0, isFailureExpected: false, pausedUntil: 0 }
    })
  }

  async run(): Promise<void> {
    // Start all nodes before the first step, because the first start in a process takes variable time to
    // compile the engine.
    for (const host of this.#hosts) await this.#start(host)
    const remaining = [...this.#schedule.events]
    while (this.#step < this.#schedule.durationSteps && !this.#checkFailure()) {
      while (remaining[0] !== undefined && remaining[0].at <= this.#step)
        this.#perform(remaining.shift() as FaultEvent<C>)
      await this.#advance()
    }
    this.#network.heal()
    for (const host of this.#hosts) {
      host.node.failpoints.disarmAll()
      host.startsAt = 0
      host.pausedUntil = 0
    }
    const deadline = this.#step + maxHealingSteps
    while (!this.#checkFailure() && !this.#hasConverged()) {
      if (this.#step === deadline) this.#history.fail(this.#formatStall())
      else await this.#advance()
    }
    if (!this.#checkFailure()) await this.#compareStates()
    this.#checkFailure()
  }

  close(): void {
    this.#isClosed = true
    for (const { node } of this.#hosts) node.crash()
  }

  #checkFailure(): boolean {
    const { failure } = this.#history
    if (failure !== undefined) this.failure ??= { message: failure, step: this.#step }
    return failure !== undefined
  }

  async #advance(): Promise<void> {
    this.#step += 1
    for (const [step, repair] of this.#repairs) if (step === this.#step) repair()
    for (const host of this.#hosts) {
      if (host.node.member === undefined && host.startsAt <= this.#step) await this.#start(host)
      if (this.#step % stepsPerTick === 0 && host.pausedUntil <= this.#step) this.#tick(host, 1)
    }
    this.events += this.#network.step()
    await setImmediate()
    this.#checkLeaders()
  }

  async #start(host: Host<C, R>): Promise<void> {
    try {
      await host.node.start()
    } catch (error) {
      this.#onFailed(host.node.id, error)
    }
  }

  #tick({ node }: Host<C, R>, ticks: number): void {
    for (let tick = 0; tick < ticks; tick++) node.tick()
    this.events += ticks
  }

  #checkLeaders(): void {
    for (const { node } of this.#hosts) {
      if (node.member === undefined) continue
      const { role, term } = node.member.status
      if (role !== 'leader') continue
      const leader = this.#leaders.get(term) ?? node.id
      this.#leaders.set(term, leader)
      if (leader !== node.id)
        this.#history.fail(`members ${leader} and ${node.id} were both elected in term ${term}`)
    }
  }

  #perform(event: FaultEvent<C>): void {
    this.events += 1
    if (event.kind === 'link') {
      this.#repairs.push([this.#step + event.durationSteps, this.#network.inject(event.fault)])
      return
    }
    const host = this.#hosts[event.member - 1] as Host<C, R>
    switch (event.kind) {
      case 'propose':
        void this.#runClient(this.#propose(event))
        break
      case 'read':
        void this.#runClient(this.#read(host))
        break
      case 'crash': {
        const { site, durationSteps } = event
        host.startsAt = this.#step + durationSteps
        if (site === undefined) this.#crash(host)
        else this.#crashAtSite(host, site)
        break
      }
      case 'full disk':
        this.#failNextWrite(host)
        break
      case 'pause': {
        host.pausedUntil = this.#step + event.durationSteps
        const delay = { kind: 'delay', every: 1, delaySteps: event.durationSteps } as const
        this.#repairs.push([host.pausedUntil, this.#network.inject({ ...delay, to: host.node.id })])
        break
      }
      case 'clock':
        this.#tick(host, event.ticks)
        break
    }
  }

  #crash(host: Host<C, R>): void {
    this.crashes += 1
    host.node.crash()
    host.isFailureExpected = false
  }

  #failNextWrite(host: Host<C, R>): void {
    const armed = host.node.failpoints.arm('log.commit.before', () => {
      host.isFailureExpected = true
      armed.disarm()
      return { value: 'ENOSPC' }
    })
  }

  /** Fails the next hit of `site`, and every log write after it. */
  #crashAtSite(host: Host<C, R>, site: string): void {
    const { failpoints } = host.node
    const die = (): never => {
      host.isFailureExpected = true
      for (const logSite of ['log.commit.before', 'log.flush']) failpoints.arm(logSite, die)
      throw new Error('simulated crash')
    }
    failpoints.arm(site, die)
  }

  #onFailed(id: number, error: unknown): void {
    const host = this.#hosts[id - 1] as Host<C, R>
    if (!host.isFailureExpected) this.#history.fail(`member ${id} stopped: ${messageOf(error)}`)
    this.#crash(host)
  }

  async #runClient(work: Promise<void>): Promise<void> {
    this.#waiting += 1
    try {
      await work
    } catch (error) {
      this.#history.fail(`a client received an unexpected error: ${messageOf(error)}`)
    }
    this.#waiting -= 1
  }

  /** Proposes a command, retrying on successive members until the outcome is known. */
  async #propose({ member, number, command }: Extract<FaultEvent<C>, { kind: 'propose' }>): Promise<void> {
    const observedAtStart = this.#history.observed
    let isInDoubt = false
    for (let index = member; !this.#isClosed; index++) {
      const running = this.#running(index)
      if (running === undefined) {
        await setImmediate()
        continue
      }
      try {
        await running.propose({ number, command }, { idempotencyKey: `${number}` })
        return this.#history.recordAcknowledged(number, observedAtStart)
      } catch (error) {
        if (error instanceof ResultLostError) return this.#history.recordAcknowledged(number, observedAtStart)
        if (error instanceof OutcomeUnknownError) isInDoubt = true
        else if (error instanceof NotCommittedError && !isInDoubt) return this.#history.recordRejected(number)
        else if (!(error instanceof NotCommittedError || error instanceof MemberClosedError)) throw error
      }
    }
  }

  async #read({ node }: Host<C, R>): Promise<void> {
    const observedAtStart = this.#history.observed
    try {
      const count = await node.member?.read(() => node.machine.count)
      if (count !== undefined) this.#history.recordRead(count, { member: node.id, observedAtStart })
    } catch (error) {
      if (!(error instanceof NoQuorumError || error instanceof MemberClosedError)) throw error
    }
  }

  #running(index: number): RunningMember<NumberedCommand<C>, R> | undefined {
    return this.#hosts[(index - 1) % this.#hosts.length]?.node.member
  }

  #hasConverged(): boolean {
    const { length } = this.#history
    return (
      this.#waiting === 0 &&
      this.#hosts.every(({ node }) => node.member !== undefined && node.machine.count === length)
    )
  }

  #formatStall(): string {
    const { length } = this.#history
    const counts = this.#hosts.map(({ node }) => `member ${node.id} applied ${node.machine.count}`)
    return (
      `the cluster did not converge after all faults were removed: of ${length} commands, ${counts.join(', ')}; ` +
      `${this.#waiting} clients are still waiting`
    )
  }

  async #compareStates(): Promise<void> {
    const states = await Promise.all(this.#hosts.map(({ node }) => node.machine.state()))
    const other = states.findIndex((state) => !state.equals(states[0] as Buffer))
    if (other > 0)
      this.#history.fail(
        `members 1 and ${other + 1} applied the same commands, but \`save\` returned different bytes. ` +
          'Check that `load` restores the entire state and preserves its order',
      )
  }
}
