/**
 * Runs three member processes under load while randomly killing, pausing and replacing them and filling one
 * member's disk. HOLDFAST_EFFORT multiplies the duration for each protocol. HOLDFAST_SEED seeds the
 * random choices, but timing still varies between runs.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { Protocol } from 'holdfast/internal'
import { expect, onTestFinished } from 'vitest'
import { SeededRandom } from '../../failpoints/index.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { initStore } from '../../test/support/init-store.ts'
import { effort, testSeed } from '../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { findViolation, type Operation } from './linearizability.ts'
import { MemberProcess, type MemberReply } from './member-process.ts'

const durationMs = 30_000 * effort
const clients = 8

interface State {
  readonly applied: readonly number[]
  readonly values: string
}

class ChaosCluster {
  readonly random = new SeededRandom(testSeed, 'killed members')
  readonly history: Operation[] = []
  /** Numbers of the commands that were acknowledged. */
  readonly acked: number[] = []
  readonly counters: Record<string, number> = {}
  members: MemberProcess[] = []
  isOver = false
  readonly #protocol: Protocol
  readonly #directory = temporaryDirectory()
  /**
   * Small tmpfs used by one member at a time. Without permission to mount it, disk-full faults are skipped.
   */
  readonly #smallDisk: string | undefined
  #initialMembers: Record<number, string> = {}
  #lastId = 3
  #commands = 0

  constructor(protocol: Protocol) {
    this.#protocol = protocol
    const disk = join(this.#directory, 'small')
    mkdirSync(disk)
    const { status } = spawnSync('mount', ['-t', 'tmpfs', '-o', 'size=200m', 'tmpfs', disk])
    if (status === 0) {
      this.#smallDisk = disk
      onTestFinished(() => void execFileSync('umount', ['--lazy', disk]))
    }
  }

  async start(): Promise<void> {
    for (const id of [1, 2, 3]) this.#initialMembers[id] = await freeAddress()
    for (const id of [1, 2, 3])
      this.#open(id, this.#initialMembers[id] ?? '', id === 1 ? this.#smallDisk : undefined)
  }

  /** Writes a value and records the operation. Retries on random members with the same idempotency key. */
  async write(): Promise<void> {
    this.#commands += 1
    const number = this.#commands
    const operation = {
      kind: 'write',
      key: this.#key(),
      value: `${number}`,
      calledAt: performance.now(),
    } as const
    const command = {
      number,
      key: operation.key,
      value: operation.value,
      padding: 'x'.repeat(this.random.integer(0, 40_000)),
    }
    while (!this.isOver) {
      const { error } = await this.#randomMember().request('write', { command })
      if (error === undefined || error.code === 'HOLDFAST_RESULT_LOST') {
        this.acked.push(number)
        this.history.push({ ...operation, returnedAt: performance.now() })
        return
      }
      await setTimeout(10)
    }
    this.history.push({ ...operation, returnedAt: undefined })
  }

  async read(): Promise<void> {
    const [key, calledAt] = [this.#key(), performance.now()]
    const { result, error } = await this.#randomMember().request('read', { key })
    if (error === undefined)
      this.history.push({
        kind: 'read',
        key,
        value: result as string | undefined,
        calledAt,
        returnedAt: performance.now(),
      })
  }

  async kill(): Promise<void> {
    for (const member of this.random
      .shuffled(this.members)
      .slice(0, Number(this.random.weighted({ 1: 5, 2: 1, 3: 1 }))))
      await member.kill()
    await this.#sleepWhile(() => this.random.chance(0.5))
  }

  async stop(): Promise<void> {
    await this.pause(this.#randomMember(), () => this.#sleepWhile(() => this.random.chance(0.8)))
  }

  async pause(member: MemberProcess, during: () => Promise<void>): Promise<void> {
    member.signal('SIGSTOP')
    await during()
    member.signal('SIGCONT')
  }

  /** Waits for a leader and returns it. */
  async leader(): Promise<MemberProcess> {
    for (;;) {
      const { result } = await this.#randomMember().request('leader')
      const leader = this.members.find(({ options }) => options.id === result)
      if (leader !== undefined) return leader
      await setTimeout(100)
    }
  }

  async replace(): Promise<void> {
    const old = this.#randomMember()
    this.#lastId += 1
    const added = { id: this.#lastId, address: await freeAddress() }
    const isOnSmallDisk = dirname(old.options.directory) === this.#smallDisk
    this.#open(added.id, added.address, isOnSmallDisk ? this.#smallDisk : undefined)
    await this.#changeMembership('add', added)
    await this.#changeMembership('remove', { id: old.options.id })
    this.members = this.members.filter((member) => member !== old)
    await old.kill()
    // Free space, because the small disk cannot hold the stores of all former members.
    rmSync(old.options.directory, { recursive: true })
  }

  async fillDisk(): Promise<void> {
    if (this.#smallDisk === undefined) return
    const ballast = join(this.#smallDisk, 'ballast')
    try {
      for (let at = 0; ; at++) writeFileSync(`${ballast}-${at}`, new Uint8Array(2 ** 20))
    } catch {
      // The disk is now full.
    }
    await this.#sleepWhile(() => this.random.chance(0.9))
    for (let at = 0; at < 200; at++) rmSync(`${ballast}-${at}`, { force: true })
  }

  /** Restarts the members that have exited. */
  restart(): void {
    for (const member of this.members) if (!member.isRunning) member.start()
  }

  async states(): Promise<State[]> {
    const states: State[] = []
    for (const member of this.members) {
      let reply: MemberReply = await member.request('state')
      while (reply.error !== undefined) {
        this.restart()
        await setTimeout(100)
        reply = await member.request('state')
      }
      states.push(reply.result as State)
    }
    return states
  }

  #open(id: number, address: string, disk: string | undefined): void {
    const directory = initStore(join(disk ?? this.#directory, `${id}`))
    const member = new MemberProcess({
      protocol: this.#protocol,
      id,
      directory,
      address,
      members: this.#initialMembers,
    })
    onTestFinished(() => member.kill())
    member.start()
    this.members.push(member)
  }

  /** Retries a membership change until it succeeds. */
  async #changeMembership(kind: 'add' | 'remove', change: object): Promise<void> {
    for (;;) {
      const { error } = await this.#randomMember().request(kind, change)
      if (error === undefined) return
      await setTimeout(100)
    }
  }

  async #sleepWhile(predicate: () => boolean): Promise<void> {
    do await setTimeout(500)
    while (predicate())
  }

  #randomMember(): MemberProcess {
    return this.random.pick(this.members.filter(({ isStopped }) => !isStopped) as [MemberProcess])
  }

  /** Picks a key. The keys rotate so that each history stays short enough to check. */
  #key(): string {
    return `${Math.floor(this.#commands / 1000)}.${this.random.integer(1, 5)}`
  }
}

/**
 * Injects faults under load. Then checks that every acknowledged write was applied exactly once, that all
 * members have the same state, and that the history is linearizable.
 */
async function runUnderLoad(
  protocol: Protocol,
  injectFaults: (cluster: ChaosCluster) => Promise<void>,
): Promise<void> {
  const cluster = new ChaosCluster(protocol)
  await cluster.start()
  const load = Array.from({ length: clients }, async () => {
    while (!cluster.isOver) {
      await (cluster.random.chance(0.5) ? cluster.write() : cluster.read())
      await setTimeout(10)
    }
  })
  const restarting = setInterval(() => cluster.restart(), 1000)
  onTestFinished(() => clearInterval(restarting))
  await injectFaults(cluster)
  cluster.isOver = true
  await Promise.all(load)
  const [first, ...others] = await cluster.states()
  process.stdout.write(
    `seed ${testSeed}: ${cluster.acked.length} writes, ${JSON.stringify(cluster.counters)}\n`,
  )

  const seed = `HOLDFAST_SEED=${testSeed}`
  const applied = new Set(first?.applied)
  expect(cluster.acked.length, seed).toBeGreaterThan(0)
  expect(
    cluster.acked.filter((number) => !applied.has(number)),
    seed,
  ).toEqual([])
  expect(applied.size, seed).toBe(first?.applied.length)
  for (const other of others) expect(other, seed).toEqual(first)
  expect(findViolation(cluster.history), seed).toBeUndefined()
}

forEachProtocol((protocol, test) => {
  test('loses no acknowledged write when members are killed, paused and replaced', async () => {
    const endsAt = performance.now() + durationMs
    await runUnderLoad(protocol, async (cluster) => {
      while (performance.now() < endsAt) {
        const fault = cluster.random.weighted({ kill: 6, stop: 2, replace: 2, fillDisk: 1 })
        cluster.counters[fault] = (cluster.counters[fault] ?? 0) + 1
        await cluster[fault]()
        await setTimeout(cluster.random.integer(0, 4000))
      }
    })
  })

  test('a paused leader and a paused follower each catch up after resuming', async () => {
    const pauseMs = durationMs / 3
    await runUnderLoad(protocol, async (cluster) => {
      for (const role of ['leader', 'follower']) {
        const leader = await cluster.leader()
        const member = cluster.members.find(
          (candidate) => (candidate === leader) === (role === 'leader'),
        ) as MemberProcess
        const before = cluster.acked.length
        await cluster.pause(member, async () => {
          // The others must acknowledge this write. The regular clients may all be waiting for the paused member.
          await Promise.all([cluster.write(), setTimeout(pauseMs)])
        })
        cluster.counters[`writes without the ${role}`] = cluster.acked.length - before
        await member.request('read', { key: '' })
      }
    })
  })
})
