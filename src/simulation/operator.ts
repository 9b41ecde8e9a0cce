/** The operator of a simulated cluster, who changes its membership and sometimes makes mistakes. */
import { HoldfastError } from '../base/index.ts'
import type { OperatorAction } from './fault-schedule.ts'
import { Host } from './host.ts'
import type { World } from './world.ts'

export class Operator {
  hasActed = false
  readonly #world: World
  readonly #founders: ReadonlyMap<number, string>

  constructor(world: World) {
    this.#world = world
    const ids = Array.from({ length: world.schedule.members }, (_, index) => index + 1)
    this.#founders = new Map(ids.map((id) => [id, addressOf(id)]))
    for (const id of ids) world.hosts.set(id, new Host(world, id, addressOf(id), this.#founders))
  }

  async perform(via: Host, action: OperatorAction): Promise<void> {
    const world = this.#world
    const { id } = action
    this.hasActed = true
    if (action.kind === 'add') {
      const members = action.mistake ? new Map([...this.#founders, [id, addressOf(id)]]) : this.#founders
      if (action.mistake !== 'wrong address') world.hosts.set(id, new Host(world, id, addressOf(id), members))
      await this.#change(via, id, addressOf(id))
    } else if (action.kind === 'add again') {
      if (via.status?.members.has(id)) await this.#change(via, id, 'typo:1')
    } else if (await this.#change(via, id, undefined)) world.hosts.get(id)?.retire()
  }

  async #change({ process }: Host, id: number, address: string | undefined): Promise<boolean> {
    if (!process?.serving) return false
    const outcome = await process.call('a membership change', 3, process.serving.change({ id, address }))
    if (outcome.kind === 'threw' && !(outcome.error instanceof HoldfastError)) throw outcome.error
    if (outcome.kind === 'returned') this.#world.report.membershipChanges += 1
    return outcome.kind === 'returned'
  }
}

function addressOf(id: number): string {
  return `host-${id}:7000`
}
