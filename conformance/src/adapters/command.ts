/**
 * Adapts a store written in any language. Its process reads requests from stdin and replies in order on
 * stdout, one JSON object per line. See docs/line-protocol.md.
 */
import { type ChildProcess, spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Adapter, Guarantees } from '../core/adapter.ts'
import { AdapterError } from './adapter-error.ts'
import { type Definition, defineAdapter, storageKinds } from './define-adapter.ts'

/** The reply to the `hello` handshake. */
interface Hello extends Guarantees, Pick<Definition<unknown>, 'name' | 'kind' | 'isAtomic'> {
  /** The optional calls that the store supports. */
  readonly calls?: readonly string[]
}

type Reply = Readonly<Record<string, unknown>>

const maxStderrLength = 500

class StorageCommand {
  readonly #command: string
  readonly #child: ChildProcess
  readonly #replies: AsyncIterator<string>
  readonly #exited: Promise<unknown>
  #stderrTail = ''

  constructor(command: string) {
    this.#command = command
    // `exec` replaces the shell, so that signals reach the store's process.
    this.#child = spawn('/bin/sh', ['-c', `exec ${command}`], { stdio: 'pipe' })
    this.#exited = new Promise((resolve) => this.#child.once('close', resolve))
    // Ignore write errors from a dead child. `request` reports the missing reply.
    this.#child.stdin?.on('error', () => undefined)
    this.#child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.#stderrTail = (this.#stderrTail + text).slice(-maxStderrLength)
    })
    if (this.#child.stdout === null) throw new AdapterError(`${command} has no standard output`)
    this.#replies = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]()
  }

  async request(call: string, args: Reply = {}): Promise<Reply> {
    this.#child.stdin?.write(`${JSON.stringify({ call, ...args })}\n`)
    const { value } = await this.#replies.next()
    if (value === undefined) {
      await this.#exited
      throw new AdapterError(
        `Command "${this.#command}" exited before replying to ${call}: ${this.#stderrTail.trim()}`,
      )
    }
    const { error, ...reply } = parse(value, call)
    if (error !== undefined) throw new Error(String(error))
    return reply
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#exited
  }
}

function parse(line: string, call: string): Reply {
  try {
    const reply: unknown = JSON.parse(line)
    if (typeof reply === 'object' && reply !== null) return reply as Reply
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
  const storage = new StorageCommand(command)
  const hello = await storage.request('hello').finally(() => storage.kill())
  const url = new URL('./command-adapter.js', import.meta.url)
  url.search = String(new URLSearchParams({ command, hello: JSON.stringify(hello) }))
  return url.href
}

export function commandAdapter(search: URLSearchParams): Adapter {
  const command = search.get('command') ?? ''
  const { calls = [], ...hello } = JSON.parse(search.get('hello') ?? '{}') as Hello
  const table = storageKinds[hello.kind]?.calls ?? {}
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
    async open(directory: string) {
      const storage = idleProcesses.pop() ?? new StorageCommand(command)
      await storage.request('open', { directory })
      return storage
    },
    async close(storage: StorageCommand) {
      await storage.request('close')
      idleProcesses.push(storage)
    },
    simulateCrash: (storage: StorageCommand) => storage.kill(),
  })
}
