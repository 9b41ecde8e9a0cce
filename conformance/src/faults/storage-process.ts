/** Processes that storage lives in, see `child.ts`. To start one is what takes long, so that each is used again until it dies. */
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import type { Socket } from 'node:net'
import type { Readable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import { loadAdapter } from '../core/adapter.ts'
import type { Event } from '../core/judge.ts'
import { afterSeconds } from '../core/patience.ts'
import type { Order, Said } from './child.ts'
import type { Target } from './ending.ts'

/** A process that says nothing for so long hangs. Where much else is going on, one takes half of that to start. */
const silenceSecondsMax = 60
const lastWordsLength = 300

/** As {@link Ending.whyNot}: storage in memory ends with its process. */
export async function whyNotKilled({ adapterUrl }: Target): Promise<string | undefined> {
  return (await loadAdapter(adapterUrl)).survivesProcess === false ? 'the storage is in memory' : undefined
}

/** Those that wait for an order, by their command. They end with this process. */
const resting = new Map<string, StorageProcess[]>()

export interface End {
  /** It hangs, and was killed, when it says nothing for too long. */
  readonly by: 'kill' | 'itself' | 'silence'
  /** In words that fit after "its process". */
  readonly how: string
}

/** What the storage threw just before an event, which led to it. */
export type Thrown = Pick<Error, 'name' | 'message'>

export class StorageProcess {
  readonly #command: string
  readonly #child: ChildProcess
  readonly #lines: AsyncGenerator<string>
  readonly ended: Promise<End>
  #lastWords = ''
  #isSilent = false

  /** `under`: a command in front of it, which writes to descriptor 4 what it sees of the process, what that says included. */
  static take({ kind, adapterUrl }: Target, under: readonly string[] = []): StorageProcess {
    const program = fileURLToPath(new URL('./child.js', import.meta.url))
    const command = [...under, process.execPath, program, kind, adapterUrl]
    const rested = resting.get(command.join(' '))?.pop()
    if (rested === undefined) return new StorageProcess(command, under.length > 0)
    rested.#keepWaiting(true)
    return rested
  }

  private constructor([command = '', ...words]: readonly string[], isUnder: boolean) {
    this.#command = [command, ...words].join(' ')
    const nowhere = openSync('/dev/null', 'w')
    this.#child = spawn(command, words, {
      stdio: ['pipe', 'ignore', 'pipe', isUnder ? nowhere : 'pipe', isUnder ? 'pipe' : 'ignore'],
      // One signal ends it, with the processes that it has started.
      detached: true,
      // libuv would write through io_uring where it may, and of that no trace shows anything.
      env: { ...process.env, FAILPOINTS: '', UV_USE_IO_URING: '0' },
    })
    closeSync(nowhere)
    // It may be dead when it is written to: `ended` tells it.
    this.#child.stdin?.on('error', () => undefined)
    this.#child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.#lastWords = (this.#lastWords + text).slice(-lastWordsLength)
    })
    this.ended = new Promise((resolve) => {
      this.#child.once('error', ({ message }) =>
        resolve({ by: 'itself', how: `could not start: ${message}` }),
      )
      this.#child.once('close', (code, signal) => {
        const said = this.#lastWords.trim()
        const how = `ended with ${signal ?? `exit code ${code}`}${said && `; the last it said was: ${said}`}`
        if (this.#isSilent) resolve({ by: 'silence', how: `said nothing for ${silenceSecondsMax} s` })
        else resolve({ by: signal === 'SIGKILL' ? 'kill' : 'itself', how })
      })
    })
    this.#lines = linesOf(this.#child.stdio[isUnder ? 4 : 3] as Readable)
  }

  order(order: Order): void {
    this.#child.stdin?.write(`${JSON.stringify(order)}\n`)
  }

  /** What it says next, or the command in front of it. `undefined`: it has ended. */
  async next(): Promise<string | undefined> {
    const stop = afterSeconds(silenceSecondsMax, () => {
      this.#isSilent = true
      this.kill()
    })
    const { value } = await this.#lines.next()
    stop()
    return value
  }

  /** Lets storage live through a history. Returns how often each step has hit a failpoint; `undefined`: the process has ended. */
  async live(
    order: Order,
    hear: (event: Event, thrown: Thrown | undefined) => void,
  ): Promise<readonly number[] | undefined> {
    this.order(order)
    let thrown: Thrown | undefined
    for (let line = await this.next(); line !== undefined; line = await this.next()) {
      const said = JSON.parse(line) as Said
      if (said.kind === 'lived') return said.hits
      if (said.kind !== 'threw') hear(said, thrown)
      thrown = said.kind === 'threw' ? said : undefined
    }
    return undefined
  }

  /** It has done what it was ordered to, and is free for the next who takes one. */
  rest(): void {
    this.#keepWaiting(false)
    resting.set(this.#command, [...(resting.get(this.#command) ?? []), this])
  }

  /** Whether this process goes on for as long as that one lives. */
  #keepWaiting(isWaiting: boolean): void {
    const how = isWaiting ? 'ref' : 'unref'
    this.#child[how]()
    for (const stream of this.#child.stdio) (stream as Socket | null)?.[how]()
  }

  /** Ends it, with the processes that it has started. */
  kill(): void {
    const { pid, exitCode, signalCode } = this.#child
    if (pid === undefined || exitCode !== null || signalCode !== null) return
    try {
      process.kill(-pid, 'SIGKILL')
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
    }
  }
}

/** Those that were ended. One may be many megabytes long: its parts are joined once. */
async function* linesOf(stream: Readable): AsyncGenerator<string> {
  let parts: string[] = []
  for await (const chunk of stream.setEncoding('latin1') as AsyncIterable<string>) {
    parts.push(chunk)
    if (!chunk.includes('\n')) continue
    const lines = parts.join('').split('\n')
    parts = [lines.pop() ?? '']
    yield* lines
  }
}
