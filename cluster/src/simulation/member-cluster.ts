/** A simulated cluster of members, with their clients and their operator. */

import { resolve } from 'node:path'
import { type OwnEvent, SimulatedCluster, storeDirectory } from 'holdfast/internal/simulation'
import { Clients } from './clients.ts'
import { formatAction, type MemberAction, wrongClockMs } from './member-actions.ts'
import { findLeader, type MemberHost, type MemberWorld } from './member-host.ts'
import { Operator } from './operator.ts'
import { hasStableMajority } from './world.ts'

export class MemberCluster extends SimulatedCluster<MemberHost, MemberWorld> {
  readonly clients: Clients
  readonly operator: Operator

  constructor(world: MemberWorld) {
    super(world, 'member', (action, who) => formatAction(action as MemberAction, who))
    this.clients = new Clients(world)
    this.operator = new Operator(world)
  }

  override get leader(): MemberHost | undefined {
    return findLeader(this.world)
  }

  /** Advances until `work` is done. */
  async finish(violation: string, work: Promise<unknown>): Promise<void> {
    let isDone = false
    this.clients.spawn(
      work.then(() => {
        isDone = true
      }),
    )
    await this.advanceUntil(violation, () => isDone)
  }

  protected override stepHosts(): void {
    super.stepHosts()
    this.operator.step()
    if (this.operator.hasLateChange) this.clients.spawn(this.operator.tidyUp())
  }

  protected override performOwn(host: MemberHost, event: OwnEvent<MemberAction>): void {
    this.clients.spawn(this.#performOn(host, event.kind === 'own' ? event.action : event))
  }

  async #performOn(
    host: MemberHost,
    event: Exclude<OwnEvent, { kind: 'own' }> | MemberAction,
  ): Promise<unknown> {
    const { report } = this.world
    const { process } = host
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
        if (path && host.volume.corrupt(path, host.random)) report.corruptedSnapshots += 1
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
      default:
        return this.operator.perform(host, event)
    }
  }
}
