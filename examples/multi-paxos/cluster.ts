// Runs three members as child processes. It stands in for their network, and is their client.
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { Acceptor } from 'holdfast/paxos'
import type { NodeMessage } from './node.ts'

export const ids = [1, 2, 3]

export type Request =
  { kind: 'put'; key: string; value: string } | { kind: 'get'; key: string } | { kind: 'status' }

/** The value of the request's key, and the state of the member. */
export interface Answer {
  readonly value: string | undefined
  readonly isLeader: boolean
  readonly keys: number
  readonly checksum: number
  readonly firstIndex: number
  readonly nextIndex: number
}

export type ToMember =
  | { kind: 'message'; sender: number; message: NodeMessage }
  | { kind: 'request'; number: number; request: Request }

export type FromMember =
  | { kind: 'ready' }
  | { kind: 'message'; to: number; message: NodeMessage }
  | { kind: 'answer'; number: number; answer: Answer }
  | { kind: 'refusal'; number: number; reason: string }

const leaderTimeoutMs = 60_000

export class Cluster {
  /** The number of snapshots that were sent to each member while it was running. */
  readonly snapshotsSent = new Map<number, number>()
  readonly #root: string
  readonly #members = new Map<number, ChildProcess>()
  readonly #requests = new Map<
    number,
    { id: number; resolve(answer: Answer): void; reject(error: Error): void }
  >()
  #requestCount = 0

  /** Creates the members' stores in `root`, as `holdfast init` would. */
  constructor(root: string) {
    this.#root = root
    for (const id of ids) Acceptor.open(join(root, `${id}`), { create: true }).close()
  }

  /** Resolves once the member has recovered. */
  start(id: number): Promise<void> {
    const child = fork(new URL('member.ts', import.meta.url), [join(this.#root, `${id}`), `${id}`], {
      serialization: 'advanced',
    })
    return new Promise((resolve, reject) => {
      child.on('message', (event: FromMember) => {
        if (event.kind !== 'ready') return this.#onEvent(id, event)
        this.#members.set(id, child)
        resolve()
      })
      child.on('exit', () => {
        this.#members.delete(id)
        const error = new Error(`Node ${id} has stopped`)
        for (const request of this.#requests.values()) if (request.id === id) request.reject(error)
        reject(error)
      })
    })
  }

  async kill(id: number): Promise<void> {
    const child = this.#members.get(id)
    if (child?.kill('SIGKILL')) await once(child, 'exit')
  }

  /** Makes a request of one member. */
  ask(id: number, request: Request): Promise<Answer> {
    const number = ++this.#requestCount
    return new Promise<Answer>((resolve, reject) => {
      if (!this.#members.has(id)) throw new Error(`Node ${id} is not running`)
      this.#requests.set(number, { id, resolve, reject })
      this.#send(id, { kind: 'request', number, request })
    }).finally(() => this.#requests.delete(number))
  }

  /** Tries each member until the leader answers. A put may therefore be applied more than once. */
  async askLeader(request: Request): Promise<Answer & { leader: number }> {
    const deadline = performance.now() + leaderTimeoutMs
    for (;;) {
      const attempts = ids.map(async (id) => ({ ...(await this.ask(id, request)), leader: id }))
      try {
        return await Promise.any(attempts)
      } catch (error) {
        if (performance.now() > deadline) throw error
      }
      await setTimeout(50)
    }
  }

  #onEvent(sender: number, event: Exclude<FromMember, { kind: 'ready' }>): void {
    if (event.kind === 'answer') this.#requests.get(event.number)?.resolve(event.answer)
    else if (event.kind === 'refusal') this.#requests.get(event.number)?.reject(new Error(event.reason))
    else {
      const { to, message } = event
      if (message.kind === 'snapshot' && this.#members.has(to))
        this.snapshotsSent.set(to, (this.snapshotsSent.get(to) ?? 0) + 1)
      this.#send(to, { kind: 'message', sender, message })
    }
  }

  /** Like a network, it drops what it cannot deliver. */
  #send(id: number, event: ToMember): void {
    this.#members.get(id)?.send(event, () => undefined)
  }
}
