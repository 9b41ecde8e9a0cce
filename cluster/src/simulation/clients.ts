/** The clients of a simulated cluster. They record every response in the history. */
import { ClosedError, OverloadedError } from 'holdfast'
import { messageOf } from 'holdfast/internal'
import type { ClientRequest } from 'holdfast/internal/simulation'
import { MemberFailedError } from '../context/errors.ts'
import { NoQuorumError, NotCommittedError, OutcomeUnknownError, ResultLostError } from '../replica/index.ts'
import { findLeader, type MemberHost, type MemberWorld } from './member-host.ts'

const retrySteps = 8
/** Later retries go to the leader, because most hosts may be waiting for the operator to add them. */
const maxRandomRetries = 8

export class Clients {
  /** Number of tasks in progress. */
  waiting = 0
  readonly #world: MemberWorld

  constructor(world: MemberWorld) {
    this.#world = world
  }

  /** Runs a task in the background. An error is a violation. */
  spawn(task: Promise<unknown>): void {
    this.waiting += 1
    task.then(
      () => {
        this.waiting -= 1
      },
      (error) => this.#world.history.fail(`a call failed with an unexpected error: ${messageOf(error)}`),
    )
  }

  /** Proposes a command. With an idempotency key, retries on other members until the outcome is known. */
  async propose(first: MemberHost, request: ClientRequest): Promise<void> {
    const { history, hosts, timeline } = this.#world
    const { observed } = history
    let outcome = await this.#attempt(first, request)
    if (outcome === 'rejected') return history.recordRejected(request.number)
    for (let retries = 0; outcome !== 'applied'; retries++) {
      if (!request.hasKey) return
      await timeline.sleep(retrySteps)
      const leader = retries < maxRandomRetries ? undefined : findLeader(this.#world)
      const host = leader ?? first.random.pick([...hosts.values()])
      outcome = await this.#attempt(host, { ...request, abortSteps: undefined })
    }
    history.recordAcknowledged(request.number, observed)
  }

  /** Returns whether the read was served. */
  async read({ id, process }: MemberHost): Promise<boolean> {
    const { history, report } = this.#world
    const { observed } = history
    if (!process?.serving) return false

    const outcome = await process.call(
      'a read',
      process.serving.read(() => process.machine?.position),
    )
    if (outcome.kind === 'threw' && !isUnavailable(outcome.error)) throw outcome.error
    if (outcome.kind !== 'returned') return false
    if (outcome.value === undefined) history.fail(`member ${id} served a read during a batch or a restore`)
    else history.recordRead(id, outcome.value.revision, observed)
    report.reads += 1
    return true
  }

  /** Retries a write and then a read on one member until both have succeeded, or the host is retired. */
  async probe(host: MemberHost, request: ClientRequest): Promise<void> {
    const { history, timeline, hosts } = this.#world
    const { observed } = history
    while (hosts.has(host.id) && (await this.#attempt(host, request)) !== 'applied') await timeline.sleep(2)
    if (hosts.has(host.id)) history.recordAcknowledged(request.number, observed)
    while (hosts.has(host.id) && !(await this.read(host))) await timeline.sleep(2)
  }

  async #attempt(
    { process }: MemberHost,
    { number, command, hasKey, abortSteps }: ClientRequest,
  ): Promise<'applied' | 'rejected' | 'unknown'> {
    const { history, timeline, report } = this.#world
    if (!process?.serving || !process.machine) return 'rejected'
    const controller = abortSteps === undefined ? undefined : new AbortController()
    if (abortSteps !== undefined) timeline.after(abortSteps, () => controller?.abort('impatient'))
    const options = { idempotencyKey: hasKey ? `${number}` : undefined, signal: controller?.signal }
    const proposal = process.serving.propose(process.machine.encode(number, command), options)
    const outcome = await process.call('a proposal', proposal)
    if (outcome.kind === 'lost') return 'unknown'
    if (outcome.kind === 'returned') {
      if (outcome.value !== number)
        history.fail(`command ${number} received the result of command ${outcome.value}`)
      return 'applied'
    }
    const { error } = outcome
    if (error instanceof ResultLostError) return 'applied'
    if (error instanceof OutcomeUnknownError) return 'unknown'
    if (error instanceof OverloadedError) report.overloads += 1
    if (isUnavailable(error)) return 'rejected'
    throw error
  }
}

/** Returns whether `error` says that a call had no effect because the member could not serve it. */
export function isUnavailable(error: unknown): boolean {
  // A member that lets a client reach its closed store has a bug.
  if (error instanceof ClosedError) return error.kind !== 'store'
  const types = [NoQuorumError, NotCommittedError, OverloadedError, MemberFailedError]
  return types.some((type) => error instanceof type)
}
