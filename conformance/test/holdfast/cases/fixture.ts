/** Creates the stores for a rule, with a private failpoint registry and a recording observer. */

import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { LogStore, StoreObserver } from 'holdfast'
import { FailpointRegistry } from 'holdfast/failpoints'
import type { KeyValueStore } from 'holdfast/kv'
import { removeDirectory } from '../../../../test/support/temporary-directory.ts'
import { createRunDirectory } from '../../../src/core/cleanup.ts'
import type { FixtureOptions, MethodCall, OpenBackingStore, StoreApi } from './store-apis.ts'

/** Members that need not throw on a closed or poisoned store. */
const exemptMembers: readonly string[] = [
  'constructor',
  'name',
  'id',
  'observer',
  'failpoints',
  'stateDirectory',
  'fileSystem',
  'log',
  'snapshots',
  'logStore',
  'state',
  'isWriteDurable',
  'expiries',
  'close',
  'abort',
  'crash',
  'attachStateMachine',
  'attachApplier',
  // These validate their arguments before checking the store's state.
  'batch',
  'compact',
  'installSnapshot',
  'match',
]

export class Fixture {
  readonly api: StoreApi
  readonly failpoints = new FailpointRegistry({ seed: 0 })
  /** The writes, write failures and read failures reported to the observer. */
  readonly events: { readonly event: string; readonly [field: string]: unknown }[] = []
  readonly #options: FixtureOptions
  readonly #openStore: OpenBackingStore
  readonly #root = createRunDirectory(tmpdir())
  readonly #stores: { abort(): void }[] = []
  #directories = 0

  constructor(api: StoreApi, openStore: OpenBackingStore) {
    this.api = api
    this.#openStore = openStore
    const record = (event: string, details: object) => void this.events.push({ ...details, event })
    const observer: StoreObserver = {
      onOperation: (event) => record(event.kind, event),
      onFailure: (event) => record(event.operation === 'read' ? 'corruption' : 'failure', event),
    }
    this.#options = { failpoints: this.failpoints, observer }
  }

  /** The directory of the most recently created store. */
  get directory(): string {
    return join(this.#root, `${this.#directories}`)
  }

  /** Creates an empty backing store in a new directory. */
  async createStore<S extends LogStore | KeyValueStore>(): Promise<S> {
    this.#directories += 1
    return this.openStore()
  }

  /** Creates a store in a new directory and populates it with the API's setup calls. */
  async createPopulated(): Promise<ApiHandle> {
    this.#directories += 1
    const opened = await this.open()
    for (const call of this.api.setup) await opened.call(call)
    this.events.length = 0
    return opened
  }

  /** Opens the store in the current directory. */
  async open(): Promise<ApiHandle> {
    return this.wrap(await this.openStore())
  }

  /** Builds a new instance of the API, with empty caches, on top of `store`. */
  async wrap(store: LogStore | KeyValueStore): Promise<ApiHandle> {
    return new ApiHandle(this.api, await this.api.make(store as never, this.#options))
  }

  /** Opens only the backing log or state machine in the current directory. */
  async openStore<S extends LogStore | KeyValueStore>(): Promise<S> {
    const store = await this.#openStore(this.directory, this.#options)
    this.#stores.push(store)
    return store as S
  }

  /** Asserts that opening the store throws an error called `name`, and returns that error. */
  expectOpenError(name: string): Promise<StoreError> {
    return captureError('open()', () => this.open(), [name])
  }

  /** Returns the names of the failpoints that `work` hits. */
  async sitesHit(work: () => Promise<unknown>): Promise<string[]> {
    const before = new Map(this.failpoints.sites().map(({ name, hits }) => [name, hits]))
    this.failpoints.countHits(true)
    await work()
    this.failpoints.countHits(false)
    return this.failpoints.sites().flatMap(({ name, hits }) => (hits > (before.get(name) ?? 0) ? [name] : []))
  }

  dispose(): void {
    for (const store of this.#stores) store.abort()
    removeDirectory(this.#root)
  }
}

/** An open store whose methods and properties are accessed by name. */
class ApiHandle {
  readonly #api: StoreApi
  readonly #targets: readonly object[]

  constructor(api: StoreApi, targets: readonly object[]) {
    this.#api = api
    this.#targets = targets
  }

  async call([name, ...args]: MethodCall): Promise<unknown> {
    const target = this.#targets.find((candidate) => name in candidate)
    if (target === undefined) throw new Error(`The store has no member named ${name}`)
    const member: unknown = Reflect.get(target, name)
    const result: unknown = typeof member === 'function' ? await member.apply(target, args) : member
    return isIterator(result) ? Array.from(result) : result
  }

  /** Asserts that `call` throws an error with one of these names, and returns that error. */
  expectError(call: MethodCall, ...names: string[]): Promise<StoreError> {
    return captureError(`${call[0]}(${call.slice(1).map(formatValue)})`, () => this.call(call), names)
  }

  /** Lists a call for each non-exempt method and property, using sample arguments if the API has them. */
  members(): MethodCall[] {
    const known: MethodCall[] = [...this.#api.writes, ...this.#api.reads, ['restore', []]]
    return [...new Set(this.#targets.flatMap(listMemberNames))]
      .filter((name) => !exemptMembers.includes(name))
      .map((name) => known.find((call) => call[0] === name) ?? [name])
  }

  /** Performs every sample read and returns each value or error name. */
  readAll(): Promise<unknown[]> {
    return Promise.all(this.#api.reads.map((call) => this.call(call).catch((error: Error) => error.name)))
  }
}

type StoreError = Error & Readonly<Record<string, unknown>>

async function captureError(
  label: string,
  body: () => Promise<unknown>,
  names: string[],
): Promise<StoreError> {
  const outcome = await body().catch((error: unknown) => error)
  if (outcome instanceof Error && names.includes(outcome.name)) return outcome as StoreError
  throw new Error(`Expected ${label} to throw ${names[0]}, got ${formatValue(outcome)}`)
}

const formatValue = (value: unknown): string =>
  value instanceof Error ? String(value) : (JSON.stringify(value) ?? String(value))

const isIterator = (value: unknown): value is Iterable<unknown> =>
  typeof value === 'object' && value !== null && 'next' in value && Symbol.iterator in value

/** Lists the member names on the prototype chain, excluding those of `Object.prototype`. */
function listMemberNames(target: object): string[] {
  const prototype: object | null = Object.getPrototypeOf(target)
  return prototype === null || prototype === Object.prototype
    ? []
    : [...Object.getOwnPropertyNames(prototype), ...listMemberNames(prototype)]
}
