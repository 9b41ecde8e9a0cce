// Runs three member processes of one library, and measures a load on them.

import assert from 'node:assert/strict'
import { execFileSync, fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Program } from '../../../scripts/bench/run-parts.ts'
import type { Report, RequestKind } from './catch-up-member.ts'
import type { Load, Result, Status } from './cluster-member.ts'

export type Measurement = Result & { rate: number; cpu: number; memory: number }

const timeoutMs = 60_000
const sum = (numbers: number[]) => numbers.reduce((a, b) => a + b, 0)

export async function freePorts(count: number) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => (server.address() as AddressInfo).port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}

/** Starts a member for the catch-up benchmark, which answers one request at a time. */
export function forkMember(options: { id: number; [option: string]: unknown }) {
  const child = fork(new URL('catch-up-member.js', import.meta.url), [JSON.stringify(options)])
  const exit = once(child, 'exit')
  return {
    async request(kind: RequestKind, mebibytes = 0): Promise<Report> {
      child.send({ kind, mebibytes })
      const [reply] = await Promise.race([once(child, 'message'), exit.then(() => [])])
      if (reply === undefined) throw new Error(`Member ${options.id} exited during "${kind}"`)
      return reply
    },
    kill: () => child.kill('SIGKILL') && exit,
  }
}

/** Starts a member, which exits when its standard input closes. */
function startMember([command, ...args]: Program) {
  const child = spawn(command, args)
  const closed = once(child, 'close')
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  let stderr = ''
  child.stderr.on('data', (text) => {
    stderr = (stderr + text).slice(-3000)
  })
  // `ask` reports a member that has died.
  child.stdin.on('error', () => undefined)
  return {
    pid: child.pid,
    async ask<Reply>(request: { kind: string; seconds?: number }): Promise<Reply> {
      child.stdin.write(`${JSON.stringify(request)}\n`)
      const timeout = sleep((request.seconds ?? 0) * 1000 + timeoutMs, { value: undefined }, { ref: false })
      const { value } = await Promise.race([lines.next(), timeout])
      if (value === undefined) throw new Error(`No reply from ${command} ${args.join(' ')}:\n${stderr}`)
      return JSON.parse(value)
    },
    async stop() {
      child.stdin.end()
      await Promise.race([closed, sleep(timeoutMs, undefined, { ref: false })])
      child.kill('SIGKILL')
    },
  }
}

export class Cluster {
  readonly #directory: string
  readonly #members: ReturnType<typeof startMember>[]
  readonly #load: Load
  #puts = { ops: 0, failed: 0 }

  constructor(root: string, program: Program, ports: number[], load: Load) {
    this.#directory = mkdtempSync(join(root, 'cluster-'))
    this.#load = load
    const addresses = ports.map((port) => `127.0.0.1:${port}`).join()
    this.#members = ports.map((_, at) => {
      const directory = join(this.#directory, String(at + 1))
      mkdirSync(directory)
      return startMember([...program, `${at + 1}`, directory, addresses, `${load.bytes}`])
    })
  }

  /** Waits for a leader and for all members to catch up, so that the work of a slow follower counts too. */
  async settled() {
    for (const end = Date.now() + timeoutMs; Date.now() < end; await sleep(25)) {
      const all = await Promise.all(this.#members.map((member) => member.ask<Status>({ kind: 'status' })))
      if (all.some(({ leads }) => leads) && all.every(({ applied }) => applied === all[0]?.applied))
        return all
    }
    throw new Error('The members did not converge')
  }

  /**
   * Returns the rate and the latencies in ms, and for all three processes the CPU in µs per operation and the
   * memory in MiB.
   */
  async measure(seconds: number): Promise<Measurement> {
    const before = await this.settled()
    const leader = this.#members[before.findIndex(({ leads }) => leads)]
    assert(leader)
    const result = await leader.ask<Result>({ ...this.#load, seconds })
    const after = await this.settled()
    if (this.#load.kind === 'put') this.#checkApplied(result, after[0]?.applied ?? 0)
    const cpu = (sum(after.map(({ cpu }) => cpu)) - sum(before.map(({ cpu }) => cpu))) / result.ops
    const memory = this.#residentMebibytes()
    return { ...result, rate: result.ops / result.seconds, cpu, memory }
  }

  async stop() {
    await Promise.all(this.#members.map((member) => member.stop()))
    rmSync(this.#directory, { recursive: true })
  }

  /** Compares totals, because a put that timed out may still be applied in a later round. */
  #checkApplied(result: Result, applied: number) {
    const [ops, failed] = [this.#puts.ops + result.ops, this.#puts.failed + result.failed]
    this.#puts = { ops, failed }
    if (applied < ops || applied > ops + failed)
      throw new Error(`${ops} puts were acknowledged and ${failed} failed, but ${applied} were applied`)
  }

  #residentMebibytes() {
    const pids = this.#members.map(({ pid }) => pid).join()
    const output = execFileSync('ps', ['-o', 'rss=', '-p', pids], { encoding: 'utf8' })
    return sum(output.split('\n').map(Number)) / 1024
  }
}
