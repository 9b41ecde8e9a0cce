/** A pool of child processes that host stores (see `child.ts`). They are reused because startup is slow. */
import { AsyncLocalStorage } from 'node:async_hooks'
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import type { Readable, Writable } from 'node:stream'
import { fileURLToPath } from 'node:url'
import type { DiskState } from 'holdfast/internal/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { runEnvironment } from '../core/cleanup.ts'
import type { StepChoices } from '../core/draw.ts'
import { loaderFlags } from '../core/loader-flags.ts'
import { type Event, Oracle } from '../core/oracle.ts'
import { asJob } from '../core/parallel.ts'
import { describeExit, killGroup, readLines, waitForGroup } from '../core/processes.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { readUncaughtErrors, type UncaughtError, uncaughtErrorDescriptor } from '../core/uncaught-error.ts'
import { callTimeoutSeconds, startWatchdog } from '../core/watchdog.ts'
import { loadDisk, storeName } from '../trace/disk-image.ts'
import { decodeTraceLine } from '../trace/traced-call.ts'
import type { ChildMessage, Finished, RunRequest } from './child.ts'
import { answerDescriptor, encodeAnswer } from './pauses.ts'
import type { Target } from './target.ts'

/** The file to which a traced child writes its messages. Not /dev/null, because stores write there too. */
export const messageSink = '/dev/zero'

/** Implements {@link FaultMode.skipReason} for modes that need the data to outlive a process. */
export async function childProcessSkipReason({ adapterUrl }: Target): Promise<string | undefined> {
  return (await loadAdapter(adapterUrl)).survivesProcess === false ? 'the store is in-memory' : undefined
}

/** A recorder slows a blocking call down, so it gets this many timeouts more while it makes system calls. */
const tracedSlowdown = 10

interface Pool {
  /** They exit when the parent does, at the latest. */
  readonly idle: StorageProcess[]
  runningTests: number
}

/** Keyed by the adapter's URL. */
const pools = new Map<string, Pool>()

const poolOf = (adapterUrl: string): Pool => pools.getOrInsert(adapterUrl, { idle: [], runningTests: 0 })

/**
 * Runs a test of `target`, and first kills the idle processes of the adapters that are no longer under test. A running
 * test must keep its processes, or it would miss the state that outlives a store.
 */
export async function asTestOf<T>({ adapterUrl }: Target, test: () => Promise<T>): Promise<T> {
  const pool = poolOf(adapterUrl)
  pool.runningTests += 1
  for (const { idle, runningTests } of pools.values())
    if (runningTests === 0) for (const process of idle.splice(0)) process.kill()
  try {
    return await test()
  } finally {
    pool.runningTests -= 1
  }
}

const freshScope = new AsyncLocalStorage<true>()

/** Runs `body` with a new process for each history and each recovery. Concurrent tests still use the pool. */
export const inFreshProcesses = <T>(body: () => Promise<T>): Promise<T> => freshScope.run(true, body)

/** Checks whether the caller runs inside {@link inFreshProcesses}. */
export const usesFreshProcesses = (): boolean => freshScope.getStore() === true

export interface ProcessExit {
  /** The cause of the exit. `timeout` means that the watchdog killed a hung process. */
  readonly cause: 'kill' | 'exit' | 'timeout'
  /** A phrase that completes "the process ...". */
  readonly description: string
  /** The stack of the uncaught error that ended it, if one did. */
  readonly stack?: string
}

export function toExitEvent({ cause, description, stack }: ProcessExit): Event {
  const facts = { hasExited: true, isHang: cause === 'timeout', stack }
  return { kind: 'unusable', source: 'process', text: `the process ${description}`, facts }
}

export const isEvent = (message: ChildMessage): message is Extract<ChildMessage, { kind: Event['kind'] }> =>
  !['finished', 'opening', 'pausing', 'closing', 'threw', 'called', 'unseen', 'misfired'].includes(
    message.kind,
  )

/** An error that the store threw immediately before an event. */
export type ErrorSummary = Pick<Error, 'name' | 'message'>

interface ProcessOptions {
  /**
   * A tracer command to run the child under. It must write its trace, which includes the child's messages, to
   * file descriptor 4.
   */
  readonly wrapper?: readonly string[]
  /** A command to run the child under, which leaves the child's messages alone. */
  readonly launcher?: readonly string[]
  /**
   * Makes the child record its calls of `node:fs`, and with `stacks` also where it makes them. Faults have
   * processes of their own, because a store can keep the effects of an error in its modules.
   */
  readonly role?: 'recording' | 'faults' | 'stacks'
}

export class StorageProcess {
  readonly #pool: Pool
  readonly #command: string
  readonly #child: ChildProcess
  readonly #answers: Writable
  readonly #lines: AsyncGenerator<string>
  readonly exited: Promise<ProcessExit>
  /** A process with no output for this long is considered hung. Calls time out first, if they can. */
  timeoutSeconds: number = 2 * callTimeoutSeconds() + 5
  /** The limit that the process has exceeded, if any. */
  #exceededSeconds: number | undefined
  #stopProgressWatchdog: (() => void) | undefined
  /** The latest uncaught error of the current history. */
  #uncaughtError: UncaughtError | undefined

  /** Returns an idle process, or spawns one. */
  static acquire(
    { kind, adapterUrl }: Target,
    { wrapper = [], launcher = [], role }: ProcessOptions = {},
  ): StorageProcess {
    const program = fileURLToPath(new URL('./child.js', import.meta.url))
    const preload = role ? ['--import', new URL('../intercept/preload.js', import.meta.url).href] : []
    const node = [process.execPath, ...preload, ...loaderFlags]
    const command = [...wrapper, ...launcher, ...node, program, kind, adapterUrl, ...(role ? [role] : [])]
    const [pool, commandLine] = [poolOf(adapterUrl), command.join(' ')]
    const idle = usesFreshProcesses()
      ? undefined
      : pool.idle.findLast((process) => process.#command === commandLine)
    if (idle === undefined) return new StorageProcess(pool, command, wrapper.length > 0)
    pool.idle.splice(pool.idle.indexOf(idle), 1)
    idle.#setReferenced(true)
    // The store has survived it with a handler of its own.
    idle.#uncaughtError = undefined
    return idle
  }

  private constructor(pool: Pool, [command = '', ...args]: readonly string[], isWrapped: boolean) {
    this.#pool = pool
    this.#command = [command, ...args].join(' ')
    const sink = isWrapped ? openSync(messageSink, 'w') : undefined
    this.#child = spawn(command, args, {
      stdio: ['pipe', 'ignore', 'pipe', sink ?? 'pipe', isWrapped ? 'pipe' : 'ignore', 'pipe', 'pipe'],
      // Create a process group, so that one signal also kills the child's descendants. Windows has none.
      detached: process.platform !== 'win32',
      // Disable io_uring in libuv, because strace cannot see its writes. Loading extra certificates would
      // double the startup time.
      env: { ...runEnvironment(), FAILPOINTS: '', UV_USE_IO_URING: '0', NODE_EXTRA_CA_CERTS: undefined },
    })
    if (sink !== undefined) closeSync(sink)
    this.#answers = this.#child.stdio.at(answerDescriptor) as Writable
    // Ignore write errors from a dead child. `exited` reports the cause.
    for (const input of [this.#child.stdin, this.#answers]) input?.on('error', () => undefined)
    readUncaughtErrors(this.#child.stdio.at(uncaughtErrorDescriptor) as Readable, (error) => {
      this.#uncaughtError = error
    })
    this.exited = describeExit(this.#child).then(async (description) => {
      await waitForGroup(this.#child)
      if (this.#exceededSeconds !== undefined)
        return { cause: 'timeout', description: `timed out after ${this.#exceededSeconds} s` }
      const { signalCode, exitCode } = this.#child
      if (signalCode !== null || this.#uncaughtError === undefined)
        return { cause: signalCode === 'SIGKILL' ? 'kill' : 'exit', description }
      const { headline, stack } = this.#uncaughtError
      return { cause: 'exit', description: `exited with code ${exitCode}: ${headline}`, stack }
    })
    const [, , , messages, trace] = this.#child.stdio as Readable[]
    this.#lines = isWrapped ? readLines(trace as Readable, decodeTraceLine) : readLines(messages as Readable)
  }

  send(request: RunRequest): void {
    this.#child.stdin?.write(`${JSON.stringify(request)}\n`)
  }

  /** Ends the pause of a child that has sent `pausing`. */
  answer(isLongEnough: boolean): void {
    this.#answers.write(encodeAnswer(isLongEnough))
  }

  /** Reads the next line from the child or its wrapper. Returns `undefined` once the process has exited. */
  async readLine(): Promise<string | undefined> {
    this.#stopProgressWatchdog ??= this.#killAfter(
      this.timeoutSeconds + tracedSlowdown * callTimeoutSeconds(),
    )
    const stop = this.#killAfter(this.timeoutSeconds)
    const { value } = await this.#lines.next()
    stop()
    if (value === undefined) this.noteProgress()
    return value
  }

  /** Resets the longer timeout. A system call is no progress, because a blocking call can retry one forever. */
  noteProgress(): void {
    this.#stopProgressWatchdog?.()
    this.#stopProgressWatchdog = undefined
  }

  #killAfter(seconds: number): () => void {
    return startWatchdog(seconds, () => {
      this.#exceededSeconds ??= seconds
      this.kill()
    })
  }

  /** Kills the process in the middle of a history, and throws `error` once it has exited. */
  async abort(error: unknown): Promise<never> {
    this.kill()
    while ((await this.readLine()) !== undefined);
    await this.exited
    throw error
  }

  /** Runs a history. Returns `undefined` if the process exited. */
  async run(
    request: RunRequest,
    onEvent: (event: Event, error: ErrorSummary | undefined) => void,
  ): Promise<Finished | undefined> {
    this.send(request)
    return await this.#readHistory(onEvent).catch((error) => this.abort(error))
  }

  async #readHistory(
    onEvent: (event: Event, error: ErrorSummary | undefined) => void,
  ): Promise<Finished | undefined> {
    let error: ErrorSummary | undefined
    for (let line = await this.readLine(); line !== undefined; line = await this.readLine()) {
      this.noteProgress()
      const message = JSON.parse(line) as ChildMessage
      if (message.kind === 'finished') return message
      if (isEvent(message)) onEvent(message, error)
      error = message.kind === 'threw' ? message : undefined
    }
    return undefined
  }

  /** Returns how a new process ended, if it could not load the adapter. */
  async findLoadFailure(): Promise<string | undefined> {
    // Without a request, a child exits as soon as it has loaded the adapter.
    this.#child.stdin?.end()
    await this.readLine()
    this.noteProgress()
    const { description } = await this.exited
    return this.#child.exitCode === 0 ? undefined : description
  }

  /** Returns the process to the pool, unless its history has left something behind. */
  release({ leftover }: Finished): void {
    if (leftover !== undefined || usesFreshProcesses()) return void this.kill()
    this.#setReferenced(false)
    this.#pool.idle.push(this)
  }

  /** Sets whether the child keeps the parent's event loop alive. */
  #setReferenced(isReferenced: boolean): void {
    const method = isReferenced ? 'ref' : 'unref'
    this.#child[method]()
    for (const stream of this.#child.stdio) (stream as Socket | null)?.[method]()
  }

  /** Kills the child's process group. Idempotent. */
  kill(): void {
    killGroup(this.#child)
  }
}

/** Runs a history on a new store in a child process. Returns the files that it leaves, too. */
export async function runInChild(
  target: Target,
  steps: readonly StepChoices[],
  readsRarely = false,
): Promise<{ oracle: Oracle; hits: readonly number[]; disk: DiskState }> {
  const { volatileFiles } = await loadAdapter(target.adapterUrl)
  const oracle = new Oracle(await loadSubject(target.kind, target.adapterUrl))
  const run = async (root: string) => {
    const process = StorageProcess.acquire(target)
    const request = { directory: join(root, storeName), steps, readsRarely }
    const finished = await process.run(request, (event) => oracle.record(event))
    if (finished !== undefined) process.release(finished)
    else oracle.record(toExitEvent(await process.exited))
    return { oracle, hits: finished?.hits ?? [], disk: loadDisk(root, volatileFiles) }
  }
  return await asJob(() => withScratchDirectory(run))
}
