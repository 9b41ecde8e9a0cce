/**
 * Three key-value processes with mixed backends, killed under load at every step of a checkpoint, a snapshot
 * and an install. HOLDFAST_SEED seeds the clients' choices, but timing still varies between runs.
 */

import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import type { LogStats } from 'holdfast'
import { expect, onTestFailed, onTestFinished } from 'vitest'
import { builtInSites, SeededRandom } from '../../failpoints/index.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { initStore } from '../../test/support/init-store.ts'
import { testSeed } from '../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { replicaSites } from '../src/replica/failpoint-sites.ts'
import { engineTest } from './engines/engine-test.ts'
import { KeyValueProcess } from './key-value-process.ts'
import { findViolation, type Operation } from './linearizability.ts'

const seed = testSeed
const registers = ['a', 'b', 'c'] as const
const leaseMs = 150
/** Allows for the difference between the leader's wall clock and this process's monotonic clock. */
const clockErrorMs = 20

/** The sites that each trigger reaches. They are selected by pattern, so that new sites are included. */
const triggers = {
  load: /^replica\.(control_record|purge)\.|^state\.(files\.(write|flush)|lmdb\.commit)/,
  checkpoint: /^state\.files\.checkpoint\./,
  snapshot: /^(replica|state)\.snapshot\./,
  install: /\.install\.|^snapshot\.(write|finish)|^state\.(files\.checkpoint|lmdb\.(build|publish|remove))/,
}

function stepsFor({ options }: KeyValueProcess): { trigger: string; site: string }[] {
  const otherBackend = options.backend === 'lmdb' ? 'state.files.' : 'state.lmdb.'
  const sites = [...builtInSites, ...replicaSites].filter(({ name }) => !name.startsWith(otherBackend))
  return Object.entries(triggers).flatMap(([trigger, pattern]) =>
    sites.flatMap(({ name: site }) => (pattern.test(site) ? [{ trigger, site }] : [])),
  )
}

class Clients {
  readonly history: Operation[] = []
  writes = 0
  retries = 0
  #isRunning = false
  readonly #random = new SeededRandom(seed, 'mixed backends')
  readonly #members: readonly KeyValueProcess[]
  readonly #leases: string[] = []
  readonly #acknowledged: object[] = []

  constructor(members: readonly KeyValueProcess[]) {
    this.#members = members
  }

  /** Runs one client per member until `during` has settled and every write is acknowledged. */
  async run(during: () => Promise<void>): Promise<void> {
    this.#isRunning = true
    const stopped = during().finally(() => {
      this.#isRunning = false
    })
    await Promise.all([stopped, ...this.#members.map((member) => this.#runClient(member))])
  }

  async #runClient(member: KeyValueProcess): Promise<void> {
    for (; this.#isRunning; await setTimeout(20)) {
      const action = this.#random.weighted({ put: 3, lease: 1, repeat: 1, get: 3 })
      if (action === 'get')
        await this.#get(member, this.#random.pick([...registers, ...this.#leases.slice(-3)]))
      else if (action === 'lease') await this.#lease(member)
      // A long TTL never ends during the test, but its expiry time is part of the digest.
      else if (action === 'put') await this.#put(member, this.#random.pick(registers), 86_400_000)
      else if (this.#acknowledged.length > 0)
        await this.#send(member, this.#random.pick(this.#acknowledged as [object]))
    }
  }

  async #get(member: KeyValueProcess, key: string): Promise<void> {
    const calledAt = performance.now()
    const { code, result: value } = await member.request<string>('get', { key })
    if (code === undefined)
      this.history.push({ kind: 'read', key, value, calledAt, returnedAt: performance.now() })
  }

  async #put(member: KeyValueProcess, key: string, ttlMs: number) {
    const [value, calledAt] = [`${++this.writes}`, performance.now()]
    const request = { key, value, ttlMs, idempotencyKey: value }
    await this.#send(member, request)
    const operation = { kind: 'write', key, value, calledAt, returnedAt: performance.now() } as const
    this.history.push(operation)
    this.#acknowledged.push(request)
    return operation
  }

  /** Records the expiry as a deletion one TTL after the put, so that an early or late one is a violation. */
  async #lease(member: KeyValueProcess): Promise<void> {
    const key = `lease ${this.#leases.length}`
    this.#leases.push(key)
    const put = await this.#put(member, key, leaseMs)
    const [calledAt, returnedAt] = [
      put.calledAt + leaseMs - clockErrorMs,
      put.returnedAt + leaseMs + clockErrorMs,
    ]
    this.history.push({ ...put, value: undefined, calledAt, returnedAt })
  }

  async #send(first: KeyValueProcess, request: object): Promise<void> {
    for (let member = first; (await member.request('put', request)).code; await setTimeout(20)) {
      member = this.#random.pick(this.#members as [KeyValueProcess])
      this.retries += 1
    }
  }
}

async function startCluster(): Promise<KeyValueProcess[]> {
  const abort = new AbortController()
  const home = temporaryDirectory()
  const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
  const processes = (['file', 'lmdb', 'lmdb'] as const).map((backend, at) => {
    const directory = initStore(join(home, `${at + 1}`))
    return new KeyValueProcess({ directory, id: at + 1, members, backend }, abort)
  })
  onTestFinished(async () => {
    abort.abort()
    await Promise.allSettled(processes.map(({ killedAt }) => killedAt))
  })
  for (const member of processes) await member.until('keys')
  return processes
}

/**
 * Isolates `victim` until the other members have purged entries that it lacks. Repeats this until the site
 * fires, because appends that were in flight sometimes close the gap without a snapshot.
 */
async function installUntilKilled(
  victim: KeyValueProcess,
  members: readonly KeyValueProcess[],
  site: string,
): Promise<void> {
  const peers = members.filter((member) => member !== victim)
  for (let attempt = 0; attempt < 20; attempt++) {
    await victim.request('isolate', true)
    const { result: log } = await victim.request<LogStats>('log')
    if (log === undefined) return
    for (const member of peers)
      await member.until<LogStats>('log', ({ firstIndex }) => firstIndex > log.nextIndex)
    await victim.request('arm', site)
    await victim.request('isolate', false)
    while ((await victim.request('keys')).code === 'HOLDFAST_NO_QUORUM');
  }
  throw new Error(`No install reached ${site}`)
}

engineTest(
  'members killed at every checkpoint and install step agree, and the history is linearizable',
  async () => {
    const steps: string[] = []
    onTestFailed(() => void process.stderr.write(`HOLDFAST_SEED=${seed}, last step: ${steps.at(-1)}\n`))
    const members = await startCluster()
    const clients = new Clients(members)
    for (const victim of members.slice(0, 2)) {
      for (const { trigger, site } of stepsFor(victim)) {
        steps.push(`${victim.options.backend} ${trigger} ${site}`)
        await clients.run(async () => {
          if (trigger === 'install') await installUntilKilled(victim, members, site)
          else await victim.request('arm', site)
          if (trigger === 'snapshot' || trigger === 'checkpoint')
            while ((await victim.request(trigger)).code === undefined);
          expect(await victim.killedAt).toBe(site)
          victim.restart()
        })
        // Compare after every restart, because a later install would hide a divergence.
        await expectAgreement(members, clients.writes)
      }
    }
    process.stdout.write(`${steps.length} kills, ${clients.writes} writes, ${clients.retries} retries\n`)
    expect(steps.length).toBeGreaterThanOrEqual(45)
    expect(clients.retries).toBeGreaterThan(0)
    const leaseReads = clients.history.filter(({ kind, key }) => kind === 'read' && key.startsWith('lease'))
    expect(leaseReads.length).toBeGreaterThan(0)
    expect(findViolation(clients.history)).toBeUndefined()
  },
)

/** Waits for the leases to expire. The revision then shows that each write was applied exactly once. */
async function expectAgreement(members: readonly KeyValueProcess[], writes: number): Promise<void> {
  for (const member of members)
    await member.until<string[]>('keys', (keys) => !keys.some((key) => key.startsWith('lease')))
  const [first, ...others] = await Promise.all(members.map((member) => member.until('digest')))
  expect(first).toMatchObject({ revision: writes, sha256: expect.any(String) })
  expect(others).toEqual([first, first])
}
