/**
 * A {@link ConsensusEngine} backed by etcd's raft library, compiled to WebAssembly from `engines/etcd-raft`.
 */

import { randomFillSync } from 'node:crypto'
import { CompactedError, EngineFailedError, type LogId, UnavailableError } from '../base/index.ts'
import { encodeFields, FieldReader } from '../codec/index.ts'
import type { EtcdRaftStorage, RaftEntry } from '../raft/index.ts'
import {
  type ConsensusEngine,
  type EngineMembers,
  type EngineMessage,
  memberChangeKinds,
  type Ready,
  roles,
} from './engine.ts'
import { loadEngine } from './load-engine.ts'
import { Wasi, type WasmMemory } from './wasi.ts'

export interface EtcdRaftOptions {
  /** Member id, a positive integer. */
  readonly id: number
  readonly storage: EtcdRaftStorage<Uint8Array, EngineMembers>
  /** Index of the last entry applied to the state machine. */
  readonly applied: number
  /** Election timeout in ticks, randomized to between one and two times this value. */
  readonly electionTicks: number
  /** Fills `bytes` with random data. Default: `crypto.randomFillSync`. */
  readonly fillRandom?: ((bytes: Uint8Array) => void) | undefined
  /** Returns the time in milliseconds. Default: `performance.now`. */
  readonly now?: (() => number) | undefined
}

/**
 * Starts an etcd raft node.
 *
 * @throws {FeatureDisabledError} If the WebAssembly module is missing. Building it requires Go.
 * @throws {EngineFailedError} If the library cannot start from the stored state.
 */
export async function startEtcdRaft(options: EtcdRaftOptions): Promise<ConsensusEngine> {
  const host = await instantiate(options)
  host.exports.growHeap(heapBytes)
  return new EtcdRaft(host, options)
}

/**
 * Preallocated heap, sized for a busy leader. Each growth of WebAssembly memory triggers a full V8 garbage
 * collection. Without preallocation, that happens several times a second for the first minute.
 */
const heapBytes = 64 * 1024 * 1024

/**
 * Reuses one WebAssembly instance across restarts, which are frequent in simulations. Restoring an instance's
 * initial memory is about ten times faster than creating a new instance.
 */
export class EtcdRaftFactory {
  #cached: { readonly host: Host; readonly memory: Uint8Array } | undefined

  /** Compiles the module, after which {@link start} no longer waits for real I/O. */
  static async preload(): Promise<void> {
    await load()
  }

  /** Starts a node like {@link startEtcdRaft}. The previously returned engine must no longer be used. */
  async start(options: EtcdRaftOptions): Promise<ConsensusEngine> {
    const bytes = this.#cached?.host.memory.buffer.byteLength ?? 0
    if (this.#cached === undefined || this.#cached.host.hasFailed || bytes > maxReusedMemoryBytes) {
      // Use a fixed seed and clock, so that the initial memory does not depend on the first caller.
      const host = await instantiate(
        { ...options, fillRandom: (seed) => void seed.fill(1), now: () => 0 },
        sparePages,
      )
      this.#cached = { host, memory: new Uint8Array(host.memory.buffer).slice() }
    }
    const { host, memory } = this.#cached
    host.options = options
    new Uint8Array(host.memory.buffer).fill(0, memory.length)
    new Uint8Array(host.memory.buffer).set(memory)
    return new EtcdRaft(host, options)
  }
}

/** Memory size above which an instance is replaced. The Go runtime grows the memory after every reset. */
const maxReusedMemoryBytes = 64 * 1024 * 1024

/** Free 64 KiB pages of a reused instance, so that a short run triggers no growth and no V8 collection. */
const sparePages = 48

const load = () => loadEngine('etcd-raft', 'Go 1.21 or later')

async function instantiate(options: EtcdRaftOptions, extraPages = 0): Promise<Host> {
  const createInstance = await load()
  const host = new Host(options)
  host.exports = createInstance(host.imports) as Exports
  host.memory.grow(extraPages)
  host.exports._initialize()
  return host
}

/** Exports of `main.go`. `ready` and `progress` return a pointer to a uint32 address and length. */
interface Exports {
  readonly memory: WasmMemory
  _initialize(): void
  reserve(bytes: number): number
  growHeap(bytes: number): void
  start(
    ...numbers: [self: number, applied: number, term: number, vote: number, commit: number, ticks: number]
  ): void
  tick(): void
  campaign(): void
  propose(isConfig: number): number
  step(from: number): number
  readIndex(context: number): void
  learnCommit(index: number, term: number): void
  unreachable(member: number): void
  snapshotSent(member: number, isReceived: number): void
  transferLeader(member: number): void
  saved(): void
  changeMember(member: number, kind: number): void
  applied(): void
  ready(): number
  progress(): number
}

/** Error codes returned instead of a term or length. Must match `storage.go`. */
const errorCodes = { compacted: -1, unavailable: -2 } as const

/** Provides the imports of the WebAssembly instance and access to its memory. */
class Host {
  /** Exports of the instance, assigned right after instantiation. */
  exports!: Exports
  options: EtcdRaftOptions
  /** Whether a call into the instance threw, which makes the instance unusable. */
  hasFailed = false
  readonly imports: object
  readonly #wasi: Wasi
  #result: Uint8Array = new Uint8Array()

  constructor(options: EtcdRaftOptions) {
    this.options = options
    const now = (): number => this.options.now?.() ?? performance.now()
    const fillRandom = (bytes: Uint8Array): void => void (this.options.fillRandom ?? randomFillSync)(bytes)
    this.#wasi = new Wasi(() => this.memory, now, fillRandom)
    this.imports = {
      wasi_snapshot_preview1: this.#wasi.calls,
      storage: {
        firstIndex: () => this.options.storage.firstIndex(),
        lastIndex: () => this.options.storage.lastIndex(),
        term: (index: number) => withErrorCodes(() => this.options.storage.term(index)),
        entries: (low: number, high: number, maxBytes: number) =>
          withErrorCodes(() =>
            this.#setResult(this.options.storage.entries(low, high, maxBytes).flatMap(entryFields)),
          ),
        snapshot: () =>
          withErrorCodes(() => {
            const { index, term, confState } = this.options.storage.snapshot().metadata
            return this.#setResult([index, term, ...memberFields(confState)])
          }),
        take: (address: number) => new Uint8Array(this.memory.buffer).set(this.#result, address),
      },
    }
  }

  get memory(): WasmMemory {
    return this.exports.memory
  }

  /** Wraps `error` with the panic message that the Go runtime printed, if any. */
  withPanicMessage(error: unknown): unknown {
    const [reason] = this.#wasi.output.split('\n\ngoroutine ')
    return reason ? new Error(reason.trim(), { cause: error }) : error
  }

  #setResult(fields: readonly (number | Uint8Array)[]): number {
    this.#result = encodeFields(fields)
    return this.#result.length
  }
}

function withErrorCodes(query: () => number): number {
  try {
    return query()
  } catch (error) {
    if (error instanceof CompactedError) return errorCodes.compacted
    if (error instanceof UnavailableError) return errorCodes.unavailable
    throw error
  }
}

class EtcdRaft implements ConsensusEngine {
  readonly #host: Host
  #failure: EngineFailedError | undefined

  constructor(host: Host, { id, storage, applied, electionTicks }: EtcdRaftOptions) {
    this.#host = host
    const { hardState, confState } = storage.initialState()
    const { term, vote, commit } = hardState
    this.#callWith(encodeFields(memberFields(confState)), (exports) =>
      exports.start(id, applied, term, Number(vote), commit, electionTicks),
    )
  }

  tick(): void {
    this.#call((exports) => exports.tick())
  }

  campaign(): void {
    this.#call((exports) => exports.campaign())
  }

  propose(data: Uint8Array, kind: 'command' | 'config'): boolean {
    return this.#callWith(data, (exports) => exports.propose(Number(kind === 'config'))) !== 0
  }

  step(from: number, message: Uint8Array): boolean {
    return this.#callWith(message, (exports) => exports.step(from)) !== 0
  }

  readIndex(context: number): void {
    this.#call((exports) => exports.readIndex(context))
  }

  learnCommit({ index, term }: LogId): void {
    this.#call((exports) => exports.learnCommit(index, term))
  }

  unreachable(id: number): void {
    this.#call((exports) => exports.unreachable(id))
  }

  snapshotSent(id: number, isReceived: boolean): void {
    this.#call((exports) => exports.snapshotSent(id, Number(isReceived)))
  }

  transferLeader(id: number): void {
    this.#call((exports) => exports.transferLeader(id))
  }

  saved(): void {
    this.#call((exports) => exports.saved())
  }

  changeMember(id: number, kind: (typeof memberChangeKinds)[number]): void {
    this.#call((exports) => exports.changeMember(id, memberChangeKinds.indexOf(kind)))
  }

  applied(): void {
    this.#call((exports) => exports.applied())
  }

  ready(): Ready | undefined {
    const pointer = this.#call((exports) => exports.ready())
    return pointer === 0 ? undefined : readReady(this.#read(pointer))
  }

  progress(): ReadonlyMap<number, number> {
    const reader = this.#read(this.#call((exports) => exports.progress()))
    const progress = new Map<number, number>()
    while (!reader.isAtEnd) progress.set(reader.number(), reader.number())
    return progress
  }

  #read(pointer: number): FieldReader {
    const { buffer } = this.#host.memory
    const [address, length] = new Uint32Array(buffer, pointer, 2)
    return new FieldReader(new Uint8Array(buffer, address, length))
  }

  #callWith<T>(input: Uint8Array, call: (exports: Exports) => T): T {
    return this.#call((exports) => {
      const address = exports.reserve(input.length)
      new Uint8Array(this.#host.memory.buffer).set(input, address)
      return call(exports)
    })
  }

  /** Calls into the instance. An exception leaves the Go runtime inconsistent, so it poisons the engine. */
  #call<T>(call: (exports: Exports) => T): T {
    if (this.#failure !== undefined) throw this.#failure
    try {
      return call(this.#host.exports)
    } catch (error) {
      this.#host.hasFailed = true
      this.#failure = new EngineFailedError(this.#host.withPanicMessage(error))
      throw this.#failure
    }
  }
}

function readReady(reader: FieldReader): Ready {
  const leader = reader.number() || undefined
  const term = reader.number()
  const role = roles[reader.number()] ?? 'follower'
  const [hardState] = reader.list(() => ({
    currentTerm: reader.number(),
    votedFor: reader.number() || undefined,
    commit: reader.number(),
  }))
  const snapshot = { index: reader.number(), term: reader.number() }
  const entries = reader.list(() => readEntry(reader))
  return {
    leader,
    term,
    role,
    save: { hardState, snapshot: snapshot.index === 0 ? undefined : snapshot, entries },
    messages: reader.list(() => readMessage(reader)),
    messagesWhenSaved: reader.list(() => readMessage(reader)),
    needsSaveAck: reader.number() === 1,
    committed: reader.number(),
    reads: reader.list(() => ({ index: reader.number(), context: reader.number() })),
    hasDeferredMessages: reader.number() === 1,
  }
}

function readMessage(reader: FieldReader): EngineMessage {
  return { to: reader.number(), snapshot: reader.number(), data: reader.bytes() }
}

/**
 * Decodes an entry. In etcd, type 0 is a normal entry (empty for a new leader's no-op), and types 1 and 2 are
 * membership changes.
 */
function readEntry(reader: FieldReader): RaftEntry {
  const [index, term, type, data] = [reader.number(), reader.number(), reader.number(), reader.bytes()]
  if (type === 0) return { index, term, kind: data.length === 0 ? 'noop' : 'command', data }
  return { index, term, kind: 'config', tag: type - 1, data }
}

function memberFields({ voters, learners }: EngineMembers): number[] {
  return [voters.length, ...voters, learners.length, ...learners]
}

function entryFields({ index, term, kind, tag = 0, data }: RaftEntry): (number | Uint8Array)[] {
  return [index, term, kind === 'config' ? tag + 1 : 0, data]
}
