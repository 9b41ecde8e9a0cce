/** OmniPaxos members under partitions, unreliable links, power failures, failed writes and flushes, and stop signs. */
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { HoldfastError } from '../../src/base/index.ts'
import { type Ballot, compareBallots } from '../../src/paxos/ballot.ts'
import { decodePacket } from '../../src/paxos-cluster/packet.ts'
import { storedPromise } from '../../src/paxos-cluster/store.ts'
import { paxosTest as test } from '../engines/engine-test.ts'
import { type PaxosProcess, SimulatedPaxosCluster } from '../paxos-cluster/simulated-cluster.ts'
import { propertyParameters } from '../property-parameters.ts'

const faultTicks = 80
const totals = {
  seeds: 0,
  commands: 0,
  reads: 0,
  powerFailures: 0,
  reopens: 0,
  stopSigns: 0,
  trimmedEntries: 0,
}

class Scenario {
  readonly #cluster: SimulatedPaxosCluster
  /** Each member's promise when it last sent a Paxos message. */
  readonly #promises = new Map<number, Ballot>()
  readonly #leaders = new Map<number, number>()
  #acknowledged = 0
  #proposed = 0

  constructor(seed: number) {
    this.#cluster = new SimulatedPaxosCluster(seed, seed % 5 === 0 ? [1, 2, 3, 4, 5] : [2, 3, 7])
    this.#cluster.isOnDisk = seed % 3 === 0
  }

  async run(): Promise<void> {
    const cluster = this.#cluster
    try {
      for (const id of cluster.founders) await this.#start(id)
      cluster.onSend = (sender, message) => this.#onSend(sender, message)
      for (let tick = 0; tick < faultTicks; tick++) {
        for (const id of this.#down) if (cluster.random.chance(0.2)) await this.#start(id)
        const [client, victim] = cluster.random.shuffled([...cluster.running.values()])
        if (client && cluster.random.chance(0.6)) this.#request(client)
        if (victim) await this.#inject(cluster.random.chance(0.3) ? (cluster.leader ?? victim) : victim)
        await cluster.tick()
      }
      await this.#converge()
      if (cluster.random.chance(0.3)) await this.#failOver()
    } finally {
      await cluster.close()
    }
  }

  get #down(): number[] {
    return [...this.#cluster.disks.keys()].filter((id) => !this.#cluster.running.has(id))
  }

  async #start(id: number): Promise<void> {
    const { storage, supervisor } = await this.#cluster.start(id)
    const promised = this.#promises.get(id)
    assert(
      !promised || compareBallots(storedPromise(storage), promised) >= 0,
      `member ${id} forgot a promise`,
    )
    supervisor.whileLeading(({ term }) => {
      if ((this.#leaders.get(term) ?? id) !== id)
        this.#cluster.failures.push(new Error(`Term ${term} has two leaders`))
      this.#leaders.set(term, id)
    })
  }

  #crash(id: number): void {
    totals.powerFailures += 1
    this.#cluster.crash(id)
  }

  /** A power failure is most harmful right after a message has left. */
  #onSend({ id, storage }: PaxosProcess, message: Uint8Array): void {
    if (decodePacket(message)?.kind !== 'paxos') return
    this.#promises.set(id, storedPromise(storage))
    if (this.#cluster.random.chance(storage.getStopsign() ? 0.1 : 0.006)) this.#crash(id)
  }

  #request({ runner, commands }: PaxosProcess): void {
    const floor = this.#acknowledged
    const command = this.#cluster.random.chance(0.7) ? `${this.#proposed++}` : undefined
    const request = command ? runner.propose(command) : runner.read(() => commands.length)
    this.#watch(
      request.then((revision) => {
        assert(revision >= floor, 'a request missed an acknowledged command')
        if (command) assert.equal(this.#cluster.history[revision - 1], command)
        else totals.reads += 1
        this.#acknowledged = Math.max(this.#acknowledged, revision)
      }),
    )
  }

  #watch(request: Promise<unknown>): void {
    request.catch((error) => error instanceof HoldfastError || this.#cluster.failures.push(error))
  }

  async #inject({ id, runner, failpoints, disk }: PaxosProcess): Promise<void> {
    const { random, network, disks, running } = this.#cluster
    const fault = random.weighted({
      none: 200,
      heal: 10,
      crash: 3,
      blackout: 1,
      partition: 3,
      cut: 2,
      link: 6,
      write: 1,
      flush: 3,
      replace: 3,
      add: 1,
      remove: 1,
    })
    const others = random.shuffled([...disks.keys()].filter((other) => other !== id))
    if (fault === 'heal') network.heal()
    if (fault === 'crash') this.#crash(id)
    if (fault === 'blackout') for (const other of running.keys()) this.#crash(other)
    if (fault === 'partition') network.partition([id, ...others.splice(0, random.integer(0, 1))], others)
    if (fault === 'cut') network.inject({ kind: 'drop', from: id, to: others[0] })
    if (fault === 'link') {
      const kind = random.pick(['drop', 'duplicate', 'delay'] as const)
      network.inject({ kind, from: id, every: random.integer(2, 7), delaySteps: random.integer(1, 60) })
    }
    if (fault === 'write')
      failpoints.arm(
        `paxos.${random.pick(['append_entries', 'set_promise', 'set_decided_idx', 'write_atomically'])}`,
        '1*return(ENOSPC)',
      )
    if (fault === 'flush')
      disk.onCall = ({ syscall }) => {
        if (syscall !== 'fsync') return undefined
        if (random.chance(0.7)) disk.onCall = undefined
        return { kind: 'error', code: 'EIO' }
      }
    if (fault !== 'replace' && fault !== 'add' && fault !== 'remove') return
    const added = Math.max(...disks.keys()) + 1
    const add = { id: added, address: `${added}` }
    const remove = random.pick([id, ...runner.status.members.keys()])
    this.#watch(runner.change({ replace: { add, remove }, add: { add }, remove: { remove } }[fault]))
    if (fault !== 'remove') await this.#start(added)
  }

  /** The remaining members must elect a leader, even with a slow network or slow disks. */
  async #failOver(): Promise<void> {
    const cluster = this.#cluster
    if (cluster.random.chance(0.5)) cluster.slowDownFlushes(cluster.random.integer(1, 25))
    else cluster.network.inject({ kind: 'delay', delaySteps: cluster.random.integer(0, 10) })
    if (cluster.leader && cluster.leader.runner.status.members.size > 2) this.#crash(cluster.leader.id)
    await cluster.until(() => cluster.leader?.runner.status.state === 'ready')
  }

  /** Without faults, every member must serve a read of all commands, and all logs must be trimmed. */
  async #converge(): Promise<void> {
    const cluster = this.#cluster
    cluster.onSend = () => undefined
    cluster.network.heal()
    for (const id of this.#down) await this.#start(id)
    for (const { failpoints, disk } of cluster.running.values()) {
      failpoints.disarmAll()
      disk.onCall = undefined
    }
    // A flush that has already failed takes a tick to stop its member.
    await cluster.tick()
    const running = [...cluster.running.values()]
    await cluster.until(() => running.every(({ supervisor }) => supervisor.status.state !== 'failed'))
    for (const { events } of running)
      totals.reopens += events.filter(({ kind }) => kind === 'reopened').length
    const applied = cluster.history.length
    const asked = new Set<number>()
    const covered = new Map<number, number>()
    const cover = async ({ id, runner, commands }: PaxosProcess): Promise<void> => {
      asked.add(id)
      const index = await runner.read(() => runner.status.applied)
      assert(commands.length >= applied, `member ${id} lost decided commands`)
      await runner.snapshot()
      covered.set(id, index)
    }
    await cluster.until(() => {
      // A pending stop sign may still change the members.
      const members = [...(cluster.leader?.runner.status.members.keys() ?? [])].map((id) => cluster.get(id))
      for (const member of members) if (!asked.has(member.id)) this.#watch(cover(member))
      const index = Math.min(...covered.values())
      return (
        members.length > 0 &&
        members.every(({ id, storage }) => covered.has(id) && storage.log.firstIndex >= index)
      )
    })
    totals.seeds += 1
    totals.commands += cluster.history.length
    totals.stopSigns += (cluster.leader?.runner.status.configurationId ?? 1) - 1
    totals.trimmedEntries += cluster.leader?.storage.log.firstIndex ?? 0
  }
}

test('OmniPaxos members agree and keep every decided command', async ({ annotate }) => {
  const seeds = fc.noShrink(fc.noBias(fc.nat()))
  await fc.assert(
    fc.asyncProperty(seeds, (seed) => new Scenario(seed).run()),
    propertyParameters(10),
  )
  await annotate(JSON.stringify(totals))
})
