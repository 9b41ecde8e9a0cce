/**
 * Adapts a store written in any language. Its process reads requests from stdin and replies in order on
 * stdout, one JSON object per line. See docs/appendix/line-protocol.md.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { readlinkSync } from 'node:fs'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import type { Adapter, Guarantees } from '../core/adapter.ts'
import { runEnvironment } from '../core/cleanup.ts'
import { errorCodes } from '../core/error-facts.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { describeExit, runningCommands } from '../core/processes.ts'
import { ReplyFile, replyFileVariable } from '../core/reply-file.ts'
import { quoteWord } from '../core/terminal.ts'
import { callTimeoutSeconds, withTimeout } from '../core/watchdog.ts'
import { AdapterError } from './adapter-error.ts'
import { type Definition, defineAdapter, storageKinds } from './define-adapter.ts'

/** The reply to the `hello` handshake. */
interface Hello extends Guarantees, Pick<Definition<unknown>, 'name' | 'kind' | 'isAtomic'> {
  /** The optional calls that the store supports. */
  readonly calls?: readonly string[]
}

type Reply = Readonly<Record<string, unknown>>

/** The default time limit for `hello`, where a hang is probably a missing flush. */
const handshakeSeconds = 10

/**
 * The size of the chunks in which a request is written. A pipe accepts only part of a long write, and strace
 * prints all the remaining bytes at every retry, so a single large write would make the trace quadratic in
 * the size of a value.
 */
const maxWriteBytes = 65_536

/** The limit on a line of the program. It is half of the longest string that Node.js can hold. */
export const maxLineBytes: number = 256 * 2 ** 20

const commandAdapterUrl = new URL('./command-adapter.js', import.meta.url).href

class StorageCommand {
  readonly #child: ChildProcess
  readonly #output: Readable
  readonly #replies: AsyncIterator<string>
  readonly #exited: Promise<string>
  /** The length of the unfinished line. It stays above the limit once it has passed it. */
  #lineBytes = 0
  #sent: Promise<void> = Promise.resolve()

  constructor(command: string) {
    const file = process.env[replyFileVariable] ? new ReplyFile() : undefined
    // `exec` replaces the shell, so that signals reach the store's process. Ignoring SIGXFSZ turns a
    // file size limit into an ordinary write error. `read` waits until we have seen the standard output,
    // because a program may move it to another descriptor.
    this.#child = spawn('/bin/sh', ['-c', `trap '' XFSZ; read -r _; exec /usr/bin/env ${command}`], {
      stdio: ['pipe', file?.descriptor ?? 'pipe', 'pipe'],
      env: runEnvironment(),
    })
    this.#exited = describeExit(this.#child).finally(() => file?.close())
    runningCommands.set(this.#child, outputPathOf(this.#child))
    this.#child.once('exit', () => runningCommands.delete(this.#child))
    // Ignore write errors from a dead child. `request` reports the missing reply.
    this.#child.stdin?.on('error', () => undefined).write('\n')
    const output = file?.stream ?? this.#child.stdout
    if (output === null) throw new AdapterError(`${command} has no standard output`)
    const lines = createInterface({ input: output })
    this.#replies = lines[Symbol.asyncIterator]()
    this.#output = output.on('data', (chunk: Buffer) => {
      this.#measureLines(chunk)
      if (this.#lineBytes <= maxLineBytes) return
      lines.close()
      output.destroy()
      this.#child.kill('SIGKILL')
    })
  }

  #measureLines(chunk: Buffer): void {
    for (let from = 0; from < chunk.length && this.#lineBytes <= maxLineBytes;) {
      const end = chunk.indexOf(0x0a, from)
      this.#lineBytes += (end < 0 ? chunk.length : end) - from
      if (end < 0) return
      if (this.#lineBytes <= maxLineBytes) this.#lineBytes = 0
      from = end + 1
    }
  }

  async request(call: string, args: Reply = {}): Promise<Reply> {
    const line = Buffer.from(`${JSON.stringify({ call, ...args })}\n`)
    this.#sent = this.#sent.then(() => this.#send(line))
    const { value } = await this.#replies.next()
    if (this.#lineBytes > maxLineBytes)
      throw new AdapterError(
        `Invalid reply to ${call}: the line is longer than ${maxLineBytes / 2 ** 20} MiB. End each reply with a newline`,
      )
    // Half of a reply shows that the store crashed, not that it misunderstands the protocol.
    if (value === undefined || (this.#lineBytes > 0 && this.#output.readableEnded))
      throw Object.assign(new Error(`Before replying to ${call}, the command ${await this.#exited}`), {
        code: errorCodes.exit,
      })
    const { error, ...reply } = parse(value, call)
    if (error) throw new Error(typeof error === 'string' ? error : JSON.stringify(error))
    return reply
  }

  async #send(line: Buffer): Promise<void> {
    for (let at = 0; at < line.length; at += maxWriteBytes)
      await new Promise((resolve) => this.#child.stdin?.write(line.subarray(at, at + maxWriteBytes), resolve))
  }

  /** Like `request`, but kills the process on failure, because it may still hold the store's lock. */
  async requestOrKill(call: string, args?: Reply): Promise<void> {
    try {
      await this.request(call, args)
    } catch (error) {
      await this.kill()
      throw error
    }
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#exited
  }
}

/** Returns the name under which strace shows the standard output of `child`, or '' if it cannot be traced. */
function outputPathOf({ pid }: ChildProcess): string {
  try {
    return readlinkSync(`/proc/${pid}/fd/1`)
  } catch {
    return ''
  }
}

function parse(line: string, call: string): Reply {
  try {
    // Some runtimes start their output with a byte-order mark.
    const reply: unknown = JSON.parse(line.replace(/^\uFEFF/, ''))
    if (typeof reply === 'object' && reply !== null && !Array.isArray(reply))
      // Go and serde encode an absent field as null.
      return Object.fromEntries(Object.entries(reply).filter(([, value]) => value !== null))
  } catch {
    // Reported below, together with the offending line.
  }
  throw new AdapterError(`Invalid reply to ${call}: expected a JSON object, got ${line.slice(0, 200)}`)
}

/**
 * Performs the handshake and returns an adapter module URL. The URL encodes the command and its `hello`
 * reply, so that child processes can load the same adapter.
 */
export async function commandUrl(command: string): Promise<string> {
  if (process.platform === 'win32')
    throw new IncompleteError(
      'Cannot use --command on Windows, because it needs a POSIX shell and strace. Run the tests in WSL or in a ' +
        'Linux container',
    )
  const storage = new StorageCommand(command)
  const seconds = callTimeoutSeconds(handshakeSeconds)
  const advice =
    'End each reply with a newline, and flush standard output. If the command starts slowly, raise --timeout'
  const timeout = () => new Error(`No reply to hello within ${seconds} s. ${advice}`)
  const hello = await withTimeout(seconds, timeout, () => storage.request('hello'))
    .catch((cause: Error) => {
      throw new AdapterError(`Cannot use "${command}": ${cause.message}`, { cause })
    })
    .finally(() => void storage.kill())
  const url = new URL(commandAdapterUrl)
  url.search = String(new URLSearchParams({ command, hello: JSON.stringify(hello) }))
  return url.href
}

/**
 * Returns an adapter that starts the same program with the command prefix `launcher`, which must keep the process
 * ID. Returns `undefined` if the adapter has no program.
 */
export function withLauncher(adapterUrl: string, launcher: readonly string[]): string | undefined {
  if (!adapterUrl.startsWith(`${commandAdapterUrl}?`)) return undefined
  const url = new URL(adapterUrl)
  const prefix = [...launcher, '/usr/bin/env'].map(quoteWord).join(' ')
  url.searchParams.set('command', `${prefix} ${url.searchParams.get('command')}`)
  return url.href
}

export function commandAdapter(search: URLSearchParams): Adapter {
  const command = search.get('command') ?? ''
  const { calls = [], ...hello } = JSON.parse(search.get('hello') ?? '{}') as Hello
  const table = storageKinds[hello.kind]?.calls ?? {}
  if (hello.kind in storageKinds && !(Array.isArray(calls) && calls.every((name) => name in table)))
    throw new AdapterError(
      `Invalid reply to hello: "calls" must list some of ${Object.keys(table).join(', ')}`,
    )
  const supported = Object.keys(table).filter(
    (name) => table[name]?.isOptional === undefined || calls.includes(name),
  )
  const functions = supported.map((name) => [
    name,
    (storage: StorageCommand, args: Reply) => storage.request(name, args),
  ])
  // Reuse processes after `close`, because some programs are slow to start.
  const idleProcesses: StorageCommand[] = []
  return defineAdapter({
    ...hello,
    ...Object.fromEntries(functions),
    async open(directory: string, options: Reply) {
      const storage = idleProcesses.pop() ?? new StorageCommand(command)
      await storage.requestOrKill('open', { directory, ...options })
      return storage
    },
    async close(storage: StorageCommand) {
      await storage.requestOrKill('close')
      idleProcesses.push(storage)
    },
    simulateCrash: (storage: StorageCommand) => storage.kill(),
  })
}
