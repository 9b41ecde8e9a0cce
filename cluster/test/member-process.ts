/** Runs a member in a child process, so that tests can pause and kill it. */
import { type ChildProcess, fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import type { Protocol } from 'holdfast/internal'

const defaultProgram = fileURLToPath(new URL('./children/member.mjs', import.meta.url))

export interface MemberReply {
  readonly result?: unknown
  /** The failure, if any. `code` is `undefined` if the process exited before replying. */
  readonly error?: { readonly code?: string; readonly message: string }
}

export interface MemberProcessOptions {
  readonly protocol: Protocol
  readonly id: number
  readonly directory: string
  readonly address: string
  /** Initial membership of the cluster. */
  readonly members: Readonly<Record<number, string>>
  /** The start script and its additional environment. Default: `children/member.mjs`. */
  readonly program?: { readonly path: string; readonly env: Readonly<Record<string, string>> }
}

export class MemberProcess {
  readonly options: MemberProcessOptions
  /** The last 10,000 characters written to stderr. */
  stderr = ''
  /** Resolves with the exit code of the latest run. */
  exited: Promise<number | null> = Promise.resolve(null)
  #child: ChildProcess | undefined
  #isStopped = false
  #calls = 0
  readonly #waiting = new Map<number, (reply: MemberReply) => void>()

  constructor(options: MemberProcessOptions) {
    this.options = options
  }

  /** Whether the process is paused by SIGSTOP. It replies to pending requests after SIGCONT. */
  get isStopped(): boolean {
    return this.#isStopped
  }

  get isRunning(): boolean {
    return this.#child !== undefined
  }

  get pid(): number | undefined {
    return this.#child?.pid
  }

  start(): void {
    const { protocol, directory, id, members, address, program } = this.options
    const env = {
      PROTOCOL: protocol,
      STATE_DIRECTORY: directory,
      MEMBER_ID: `${id}`,
      FOUNDERS: JSON.stringify(members),
      ADDRESS: address,
    }
    const child = fork(program?.path ?? defaultProgram, {
      env: { ...process.env, ...env, ...program?.env },
      stdio: ['ignore', 'inherit', 'pipe', 'ipc'],
    })
    this.#child = child
    this.exited = new Promise((resolve) => child.on('close', resolve))
    child.stderr?.on('data', (data) => {
      this.stderr = `${this.stderr}${data}`.slice(-10_000)
    })
    child.on('message', (message: 'ready' | ({ readonly call: number } & MemberReply)) => {
      if (message !== 'ready') this.#settle(message.call, message)
    })
    child.on('close', () => {
      this.#child = undefined
      for (const call of this.#waiting.keys())
        this.#settle(call, { error: { message: 'the process exited' } })
    })
  }

  async request(kind: string, payload: object = {}): Promise<MemberReply> {
    const child = this.#child
    if (child === undefined) return { error: { message: 'the process is not running' } }
    this.#calls += 1
    const call = this.#calls
    return await new Promise((resolve) => {
      this.#waiting.set(call, resolve)
      // Ignore send errors, because the exit handler settles pending requests.
      child.send({ call, kind, ...payload }, () => undefined)
    })
  }

  signal(signal: NodeJS.Signals): void {
    this.#isStopped = signal === 'SIGSTOP'
    this.#child?.kill(signal)
  }

  async kill(): Promise<void> {
    const child = this.#child
    if (child === undefined) return
    child.kill('SIGKILL')
    await this.exited
  }

  #settle(call: number, reply: MemberReply): void {
    this.#waiting.get(call)?.(reply)
    this.#waiting.delete(call)
  }
}
