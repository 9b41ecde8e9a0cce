/** Plays a story on a cluster in this process, then gives it calm, and looks whether everything is as it should be. */
import { setImmediate } from 'node:timers/promises'
import { createRandom } from '../../failpoints/random.ts'
import { messageOf } from '../base/index.ts'
import {
  MemberClosedError,
  NoMajorityError,
  NotCommittedError,
  OutcomeUnknownError,
  ResultLostError,
} from '../cluster/errors.ts'
import type { Machine } from '../cluster/index.ts'
import type { RunningMember } from '../cluster/running-member.ts'
import type { EtcdRaftStarter } from '../engines/index.ts'
import { History } from './history.ts'
import { Network } from './network.ts'
import { SimulatedNode } from './node.ts'
import type { Happening, Story } from './story.ts'
import { type NumberedCommand, Witness } from './witness.ts'

export interface Play {
  /** What went wrong, and in which turn; `undefined` when all is well. */
  readonly failure: { readonly what: string; readonly turn: number } | undefined
  /** Messages that arrived, ticks of clocks, and what the story says. */
  readonly events: number
  readonly crashes: number
}

const turnsPerTick = 3
/** Longer than any proposal is tried. */
const calmTurnsMax = 3000

export interface PlayParts<C, R> {
  readonly machine: () => Machine<C, R>
  /** One for each member. */
  readonly engines: readonly EtcdRaftStarter[]
}

export async function play<C, R>(story: Story<C>, parts: PlayParts<C, R>): Promise<Play> {
  const stage = new Stage(story, parts)
  try {
    await stage.play()
  } finally {
    stage.close()
  }
  return stage
}

/** One that is down comes back in `startsAt`. */
interface Actor<C, R> {
  readonly node: SimulatedNode<NumberedCommand<C>, R, Witness<C, R>>
  startsAt: number
  /** It was made to fail, and so it may. */
  isDoomed: boolean
  stoppedUntil: number
}

class Stage<C, R> implements Play {
  failure: Play['failure']
  events = 0
  crashes = 0
  readonly #story: Story<C>
  readonly #history = new History()
  readonly #network = new Network()
  readonly #actors: readonly Actor<C, R>[]
  readonly #leaders = new Map<number, number>()
  #turn = 0
  #isClosed = false
  /** Clients that wait for an answer. */
  #waiting = 0

  constructor(story: Story<C>, { machine, engines }: PlayParts<C, R>) {
    this.#story = story
    const ids = Array.from({ length: story.members }, (_, at) => at + 1)
    const members = new Map(ids.map((id) => [id, `${id}`]))
    const random = createRandom(story.seed, 'cluster')
    const snapshotAfterBytes = 500 + Math.floor(random() * 10_000)
    this.#actors = ids.map((id) => {
      const node = new SimulatedNode<NumberedCommand<C>, R, Witness<C, R>>({
        id,
        members,
        snapshotAfterBytes,
        engines: engines[id - 1],
        network: this.#network,
        machine: () => new Witness(id, machine(), this.#history),
        random: createRandom(story.seed, `member ${id}`),
        onFailed: (error) => this.#failed(id, error),
      })
      return { node, startsAt: 0, isDoomed: false, stoppedUntil: 0 }
    })
  }

  async play(): Promise<void> {
    // Before anything else happens: the first start in a process takes longer.
    for (const actor of this.#actors) await this.#start(actor)
    const rest = [...this.#story.happenings]
    while (this.#turn < this.#story.lasts && !this.#isFailed()) {
      while (rest[0] !== undefined && rest[0].at <= this.#turn) this.#perform(rest.shift() as Happening<C>)
      await this.#next()
    }
    this.#network.faults = []
    for (const actor of this.#actors) {
      actor.node.failpoints.disarmAll()
      actor.startsAt = 0
      actor.stoppedUntil = 0
    }
    const calmUntil = this.#turn + calmTurnsMax
    while (!this.#isFailed() && !this.#isCalm()) {
      if (this.#turn === calmUntil) this.#history.fail(this.#unrest())
      else await this.#next()
    }
    if (!this.#isFailed()) await this.#compare()
    this.#isFailed()
  }

  close(): void {
    this.#isClosed = true
    for (const { node } of this.#actors) node.crash()
  }

  #isFailed(): boolean {
    const { failure } = this.#history
    if (failure !== undefined) this.failure ??= { what: failure, turn: this.#turn }
    return failure !== undefined
  }

  async #next(): Promise<void> {
    this.#turn += 1
    for (const actor of this.#actors) {
      if (actor.node.member === undefined && actor.startsAt <= this.#turn) await this.#start(actor)
      if (this.#turn % turnsPerTick === 0 && actor.stoppedUntil <= this.#turn) this.#tick(actor, 1)
    }
    this.events += this.#network.deliver()
    await setImmediate()
    this.#checkLeaders()
  }

  async #start(actor: Actor<C, R>): Promise<void> {
    try {
      await actor.node.start()
    } catch (error) {
      this.#failed(actor.node.id, error)
    }
  }

  #tick({ node }: Actor<C, R>, ticks: number): void {
    for (let tick = 0; tick < ticks; tick++) node.member?.tick()
    this.events += ticks
  }

  #checkLeaders(): void {
    for (const { node } of this.#actors) {
      if (node.member === undefined) continue
      const { role, term } = node.member.status
      if (role !== 'leader') continue
      const leader = this.#leaders.get(term) ?? node.id
      this.#leaders.set(term, leader)
      if (leader !== node.id)
        this.#history.fail(`members ${leader} and ${node.id} were both elected in term ${term}`)
    }
  }

  #perform(happening: Happening<C>): void {
    this.events += 1
    if (happening.kind === 'link') {
      const until = this.#turn + happening.lasts
      this.#network.faults.push({ ...happening.fault, until })
      return
    }
    const actor = this.#actors[happening.member - 1] as Actor<C, R>
    switch (happening.kind) {
      case 'propose':
        void this.#client(this.#propose(happening))
        break
      case 'read':
        void this.#client(this.#read(actor))
        break
      case 'crash': {
        const { site, lasts } = happening
        actor.startsAt = this.#turn + lasts
        if (site === undefined) this.#crash(actor)
        else this.#doom(actor, site)
        break
      }
      case 'full disk':
        this.#refuse(actor)
        break
      case 'stop': {
        actor.stoppedUntil = this.#turn + happening.lasts
        const late = { kind: 'late', every: 1, turns: happening.lasts } as const
        this.#network.faults.push({ ...late, from: undefined, to: actor.node.id, until: actor.stoppedUntil })
        break
      }
      case 'clock':
        this.#tick(actor, happening.ticks)
        break
    }
  }

  #crash(actor: Actor<C, R>): void {
    this.crashes += 1
    actor.node.crash()
    actor.isDoomed = false
  }

  #refuse(actor: Actor<C, R>): void {
    const armed = actor.node.failpoints.arm('log.commit.before', () => {
      actor.isDoomed = true
      armed.disarm()
      return { value: 'ENOSPC' }
    })
  }

  /** From the next hit of `site` on, its disk takes nothing any more. */
  #doom(actor: Actor<C, R>, site: string): void {
    const { failpoints } = actor.node
    const die = (): never => {
      actor.isDoomed = true
      for (const each of ['log.commit.before', 'log.flush']) failpoints.arm(each, die)
      throw new Error('this member crashes')
    }
    failpoints.arm(site, die)
  }

  #failed(id: number, error: unknown): void {
    const actor = this.#actors[id - 1] as Actor<C, R>
    if (!actor.isDoomed) this.#history.fail(`member ${id} has stopped: ${messageOf(error)}`)
    this.#crash(actor)
  }

  async #client(work: Promise<void>): Promise<void> {
    this.#waiting += 1
    try {
      await work
    } catch (error) {
      this.#history.fail(`a client was told: ${messageOf(error)}`)
    }
    this.#waiting -= 1
  }

  /** As a client does that wants to know: it asks until it is told. */
  async #propose({ member, number, command }: Extract<Happening<C>, { kind: 'propose' }>): Promise<void> {
    const { settled } = this.#history
    let id: string | undefined
    for (let at = member; !this.#isClosed; at++) {
      const running = this.#running(at)
      if (running === undefined) {
        await setImmediate()
        continue
      }
      try {
        await running.propose({ number, command }, id)
        return this.#history.answered(number, settled)
      } catch (error) {
        if (error instanceof ResultLostError) return this.#history.answered(number, settled)
        if (error instanceof OutcomeUnknownError) id = error.id
        else if (error instanceof NotCommittedError && id === undefined) return this.#history.refused(number)
        else if (!(error instanceof NotCommittedError || error instanceof MemberClosedError)) throw error
      }
    }
  }

  async #read({ node }: Actor<C, R>): Promise<void> {
    const { settled } = this.#history
    try {
      const count = await node.member?.read(() => node.machine.count)
      if (count !== undefined) this.#history.saw(count, { by: node.id, settled })
    } catch (error) {
      if (!(error instanceof NoMajorityError || error instanceof MemberClosedError)) throw error
    }
  }

  #running(at: number): RunningMember<NumberedCommand<C>, R> | undefined {
    return this.#actors[(at - 1) % this.#actors.length]?.node.member
  }

  #isCalm(): boolean {
    const { length } = this.#history
    return (
      this.#waiting === 0 &&
      this.#actors.every(({ node }) => node.member !== undefined && node.machine.count === length)
    )
  }

  #unrest(): string {
    const { length } = this.#history
    const counts = this.#actors.map(({ node }) => `member ${node.id} has ${node.machine.count}`)
    return (
      `all members run and reach each other, and still they do not come to rest: of ${length} commands ${counts.join(', ')}, and ` +
      `${this.#waiting} clients wait for an answer`
    )
  }

  async #compare(): Promise<void> {
    const states = await Promise.all(this.#actors.map(({ node }) => node.machine.state()))
    const other = states.findIndex((state) => !state.equals(states[0] as Buffer))
    if (other > 0)
      this.#history.fail(
        `members 1 and ${other + 1} have applied the same commands, and \`save\` gives different bytes: does \`load\` restore everything, in the ` +
          'same order?',
      )
  }
}
