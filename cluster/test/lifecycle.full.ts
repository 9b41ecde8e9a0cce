/** The life of a cluster under load, driven only by the documented start script, signals and the CLI. */

import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { setTimeout } from 'node:timers/promises'
import { expect, onTestFinished } from 'vitest'
import { eventually } from '../../test/support/eventually.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { initStore } from '../../test/support/init-store.ts'
import { Deployment } from './deployment.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import type { Operation } from './linearizability.ts'
import type { MemberProcess } from './member-process.ts'
import { Authority } from './tcp/certificates.ts'

/** Clients behind a load balancer. They never retry, so every failed request is visible. */
class Load {
  readonly backends = new Set<MemberProcess>()
  readonly history: Operation[] = []
  readonly failures: { readonly member: MemberProcess; readonly message: string }[] = []
  readonly #inFlight = new Set<Promise<void>>()
  readonly #clients = Array.from({ length: 4 }, () => this.#runClient())
  #calls = 0

  /** Stops routing to a member, and waits for the requests in flight. */
  async drain(member: MemberProcess): Promise<void> {
    this.backends.delete(member)
    await Promise.all(this.#inFlight)
  }

  async stop(): Promise<void> {
    this.backends.clear()
    await Promise.all(this.#clients)
  }

  async #runClient(): Promise<void> {
    for (await setTimeout(10); this.backends.size > 0; await setTimeout(10)) {
      const call = this.#call(++this.#calls)
      this.#inFlight.add(call)
      await call
      this.#inFlight.delete(call)
    }
  }

  async #call(number: number): Promise<void> {
    const member = [...this.backends][number % this.backends.size] as MemberProcess
    const kind = number % 7 < 4 ? 'write' : 'read'
    const call = {
      kind,
      key: `${(number % 11) % 3}`,
      value: `${number}`,
      calledAt: performance.now(),
    } as const
    const { result, error } = await member.request(kind, call)
    const returnedAt = error ? undefined : performance.now()
    if (error) this.failures.push({ member, message: `${kind} on ${member.options.id}: ${error.message}` })
    if (kind === 'write') this.history.push({ ...call, returnedAt })
    else if (!error) this.history.push({ ...call, value: result as string | undefined, returnedAt })
  }
}

class Operator {
  readonly load = new Load()
  readonly #deployment: Deployment

  constructor(deployment: Deployment) {
    this.#deployment = deployment
    this.load.backends.add(deployment.process(1))
    onTestFinished(() => this.load.stop())
  }

  async add(id: number, via: number, address: string): Promise<void> {
    this.#deployment.start(id, address)
    await this.#deployment.holdfast('members', via, 'add', id, address)
    await this.#serve(id)
  }

  /** Restarts a member without draining it, because `close()` must finish the accepted requests. */
  async restart(id: number, address?: string): Promise<void> {
    const member = this.#deployment.process(id)
    this.load.backends.delete(member)
    await member.request('ping')
    member.signal('SIGTERM')
    expect(await member.exited, member.stderr).toBe(0)
    this.#deployment.start(id, address)
    if (address) await this.#deployment.holdfast('members', 1, 'update', id, address)
    await this.#serve(id)
  }

  /** Destroys a member's disk and restarts it as a supervisor would. Returns the killed process. */
  async loseDisk(id: number): Promise<MemberProcess> {
    const member = this.#deployment.process(id)
    this.load.backends.delete(member)
    await member.kill()
    rmSync(member.options.directory, { recursive: true })
    const emptied = this.#deployment.start(id)
    expect(await emptied.exited).toBe(78)
    expect(emptied.stderr).toContain(`The store of member ${id} is stale`)
    return member
  }

  async remove(id: number, via: number): Promise<void> {
    const member = this.#deployment.process(id)
    await this.load.drain(member)
    await this.#deployment.holdfast('members', via, 'remove', id)
    expect(await member.exited, member.stderr).toBe(78)
  }

  /** Waits until the cluster answers requests, as an operator does between two steps. */
  async expectProgress(): Promise<void> {
    const { length } = this.load.history
    await eventually(() => expect(this.load.history.length).toBeGreaterThan(length + 20))
  }

  async #serve(id: number): Promise<void> {
    await this.#deployment.ready(id)
    this.load.backends.add(this.#deployment.process(id))
    await this.expectProgress()
  }
}

function porcupine(history: readonly Operation[]): string {
  return execFileSync('go', ['run', '.'], {
    cwd: 'cluster/test/porcupine',
    input: JSON.stringify(history),
    encoding: 'utf8',
  })
}

forEachProtocol((protocol, test) => {
  test('grows, moves, replaces a disk, changes its CA, restarts and shrinks without failing a request', async () => {
    const [old, next] = [new Authority().identity('127.0.0.1'), new Authority().identity('127.0.0.1')]
    const founder = await freeAddress()
    const deployment = new Deployment(protocol, { 1: founder })
    await deployment.installTls(old)
    initStore(deployment.directory(1))
    deployment.start(1, founder)
    const { clusterId } = await deployment.ready(1)
    const operator = new Operator(deployment)

    for (const id of [2, 3, 4, 5]) await operator.add(id, id - 1, await freeAddress())
    await operator.restart(3, await freeAddress())
    const killed = await operator.loseDisk(4)
    await operator.remove(4, 2)
    await operator.add(6, 5, killed.options.address)
    const ca = `${old.ca}${next.ca}`
    for (const tls of [{ ...old, ca }, { ...next, ca }, next]) await deployment.installTls(tls)
    // The last step can cause an election. A member that closes during one rejects its pending calls.
    await operator.expectProgress()
    for (const id of [1, 2, 3, 5, 6]) await operator.restart(id)
    let ids = [1, 2, 3, 5, 6]
    while (ids.length > 1) {
      // Have the leader remove itself, which is the hardest way to shrink.
      const { leader = 0 } = await deployment.ready(ids[0] ?? 0)
      await operator.remove(leader, leader)
      ids = ids.filter((id) => id !== leader)
    }
    const last = await deployment.holdfast('members', ids[0] ?? 0, 'list')
    await operator.load.stop()

    const { history, failures } = operator.load
    process.stdout.write(`${history.length} operations, ${failures.length} failed\n`)
    expect([last.clusterId, Object.keys(last.members)]).toEqual([clusterId, ids.map(String)])
    expect(failures.filter(({ member }) => member !== killed).map(({ message }) => message)).toEqual([])
    expect(porcupine(history)).toBe('Ok')
    const now = performance.now()
    const lostWrites = {
      kind: 'read',
      key: '0',
      value: undefined,
      calledAt: now,
      returnedAt: now + 1,
    } as const
    expect(porcupine([...history, lostWrites])).toBe('Illegal')
  })
})
