/** Storage that a rule is tried on, with failpoints and an observer of its own. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { LogStore, StoreObserver } from 'holdfast'
import { FailpointRegistry } from 'holdfast/failpoints'
import type { StateMachine } from 'holdfast/kv'
import type { Call, OpenPort, Port, PortOptions } from './ports.ts'

/** Members that answer whatever has happened, or that end the storage. */
const alwaysThere: readonly string[] = [
  ...['constructor', 'name', 'log', 'state', 'clusterId', 'isWriteDurable', 'leases'],
  ...['close', 'abandon', 'crash'],
  // They look at what they are given first.
  ...['gather', 'createSnapshot', 'match'],
]

export class Bench {
  readonly port: Port
  readonly failpoints = new FailpointRegistry({ seed: 0 })
  /** What observers were told of writes that succeeded or failed, and of damage. */
  readonly told: { readonly event: string; readonly [fact: string]: unknown }[] = []
  readonly #options: PortOptions
  readonly #openPort: OpenPort
  readonly #root = mkdtempSync(join(tmpdir(), 'holdfast-'))
  readonly #stores: { abandon(): void }[] = []
  #directories = 0

  constructor(port: Port, openPort: OpenPort) {
    this.port = port
    this.#openPort = openPort
    const tell = (event: string) => (facts: object) => void this.told.push({ ...facts, event })
    const observer: StoreObserver = {
      onWrite: tell('write'),
      onWriteFailure: tell('failure'),
      onReadFailure: tell('corruption'),
    }
    this.#options = { failpoints: this.failpoints, observer }
  }

  /** Of the newest store. */
  get directory(): string {
    return join(this.#root, `${this.#directories}`)
  }

  /** A new store. */
  async another<S extends LogStore | StateMachine>(): Promise<S> {
    this.#directories += 1
    return this.store()
  }

  /** New storage, with something in it. */
  async fresh(): Promise<Opened> {
    this.#directories += 1
    const opened = await this.open()
    for (const call of this.port.fill) await opened.call(call)
    this.told.length = 0
    return opened
  }

  /** The newest storage, opened again. */
  async open(): Promise<Opened> {
    return this.on(await this.store())
  }

  /** Storage that knows nothing yet of what is in `store`. */
  async on(store: LogStore | StateMachine): Promise<Opened> {
    return new Opened(this.port, await this.port.make(store as never, this.#options))
  }

  /** What it stands on, alone. */
  async store<S extends LogStore | StateMachine>(): Promise<S> {
    const store = await this.#openPort(this.directory, this.#options)
    this.#stores.push(store)
    return store as S
  }

  /** The error that a further open throws. */
  refusedOpen(name: string): Promise<Refusal> {
    return refusalOf('opening it', () => this.open(), [name])
  }

  /** The failpoints that are hit by `work`. */
  async sitesHit(work: () => Promise<unknown>): Promise<string[]> {
    const before = new Map(this.failpoints.sites().map(({ name, hits }) => [name, hits]))
    this.failpoints.countHits(true)
    await work()
    this.failpoints.countHits(false)
    return this.failpoints.sites().flatMap(({ name, hits }) => (hits > (before.get(name) ?? 0) ? [name] : []))
  }

  end(): void {
    for (const store of this.#stores) store.abandon()
    rmSync(this.#root, { recursive: true, force: true })
  }
}

/** Open storage, by the names of its methods and properties. */
export class Opened {
  readonly #port: Port
  readonly #parts: readonly object[]

  constructor(port: Port, parts: readonly object[]) {
    this.#port = port
    this.#parts = parts
  }

  async call([name, ...given]: Call): Promise<unknown> {
    const part = this.#parts.find((one) => name in one)
    if (part === undefined) throw new Error(`There is no ${name}()`)
    const member: unknown = Reflect.get(part, name)
    const answer: unknown = typeof member === 'function' ? await member.apply(part, given) : member
    return isIterator(answer) ? Array.from(answer) : answer
  }

  /** The error that `call` throws, which has to have one of these names. */
  refusal(call: Call, ...names: string[]): Promise<Refusal> {
    return refusalOf(`${call[0]}(${call.slice(1).map(say)})`, () => this.call(call), names)
  }

  /** Every method and property, with arguments that are right where the port has some. */
  members(): Call[] {
    const known = [...this.#port.writes, ...this.#port.reads]
    return [...new Set(this.#parts.flatMap(namesIn))]
      .filter((name) => !alwaysThere.includes(name))
      .map((name) => known.find((call) => call[0] === name) ?? [name])
  }

  /** What readers see: values, and the names of errors. */
  shown(): Promise<unknown[]> {
    return Promise.all(this.#port.reads.map((call) => this.call(call).catch((error: Error) => error.name)))
  }
}

export type Refusal = Error & Readonly<Record<string, unknown>>

async function refusalOf(what: string, body: () => Promise<unknown>, names: string[]): Promise<Refusal> {
  const ended = await body().catch((error: unknown) => error)
  if (ended instanceof Error && names.includes(ended.name)) return ended as Refusal
  throw new Error(`${what} ended with ${say(ended)}, and should throw ${names[0]}`)
}

const say = (value: unknown): string =>
  value instanceof Error ? String(value) : (JSON.stringify(value) ?? String(value))

const isIterator = (value: unknown): value is Iterable<unknown> =>
  typeof value === 'object' && value !== null && 'next' in value && Symbol.iterator in value

/** Those of its classes too. Private ones have no names. */
function namesIn(part: object): string[] {
  const prototype: object | null = Object.getPrototypeOf(part)
  return prototype === null || prototype === Object.prototype
    ? []
    : [...Object.getOwnPropertyNames(prototype), ...namesIn(prototype)]
}
