/** Runs `children/key-value.mjs`. */
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import type { KeyValueOptions } from '../src/index.ts'

/** The child process creates its own transport. */
type ProcessOptions = Omit<KeyValueOptions, 'transport'>

interface Reply<T> {
  readonly result?: T
  /** The error code, or `exited` if the process ended first. */
  readonly code?: string
}

const retriable = [
  'exited',
  'HOLDFAST_NOT_COMMITTED',
  'HOLDFAST_OUTCOME_UNKNOWN',
  'HOLDFAST_NO_QUORUM',
  'HOLDFAST_MEMBER_TIMEOUT',
]

export class KeyValueProcess {
  readonly options: ProcessOptions
  /** Resolves with the site at which the process was killed. Rejects if it ended for any other reason. */
  killedAt: Promise<string>
  readonly #waiting = new Map<number, (reply: Reply<never>) => void>()
  readonly #abort: AbortController
  #child: ChildProcess | undefined
  #calls = 0

  /** @param abort Kills the process and fails its requests. Triggered if the process ends unexpectedly. */
  constructor(options: ProcessOptions, abort: AbortController) {
    this.options = options
    this.#abort = abort
    this.killedAt = this.#start()
    abort.signal.addEventListener('abort', () => this.#child?.kill('SIGKILL'))
  }

  restart(): void {
    this.killedAt = this.#start()
  }

  /** Throws on any error that a client is not expected to handle. */
  async request<T>(kind: string, payload?: unknown): Promise<Reply<T>> {
    this.#abort.signal.throwIfAborted()
    const [child, call] = [this.#child, ++this.#calls]
    if (child === undefined) return { code: 'exited' }
    const reply = await new Promise<Reply<T>>((resolve) => {
      this.#waiting.set(call, resolve)
      child.send({ call, kind, payload }, () => undefined)
    })
    this.#waiting.delete(call)
    if (reply.code === 'HOLDFAST_RESULT_LOST') return {}
    if (reply.code === undefined || retriable.includes(reply.code)) return reply
    throw new Error(`Member ${this.options.id} failed to ${kind}: ${reply.result}`)
  }

  /** Repeats a request until it succeeds with a result that satisfies `isDone`. */
  async until<T>(kind: string, isDone: (result: T) => boolean = () => true): Promise<T> {
    for (; ; await setTimeout(50)) {
      const { code, result } = await this.request<T>(kind)
      if (code === undefined && isDone(result as T)) return result as T
    }
  }

  #start(): Promise<string> {
    this.#abort.signal.throwIfAborted()
    const running = this.#run()
    running.catch((error) => this.#abort.abort(error))
    return running
  }

  async #run(): Promise<string> {
    const program = new URL('children/key-value.mjs', import.meta.url)
    // Skip WebAssembly optimization, which costs a short-lived process more time than it saves.
    const child = fork(program, [JSON.stringify(this.options)], {
      silent: true,
      execArgv: ['--liftoff-only'],
    })
    this.#child = child
    child.on('message', (reply: Reply<never> & { call: number }) => this.#waiting.get(reply.call)?.(reply))
    const [[, signal], site, stderr] = await Promise.all([
      once(child, 'exit'),
      child.stdout && text(child.stdout),
      child.stderr && text(child.stderr),
    ])
    this.#child = undefined
    for (const settle of this.#waiting.values()) settle({ code: 'exited' })
    this.#abort.signal.throwIfAborted()
    if (signal === 'SIGKILL' && site) return site
    throw new Error(`Member ${this.options.id} ended unexpectedly (${signal}): ${stderr?.slice(-3000)}`)
  }
}
