/** etcd's raft library, compiled to WebAssembly from `engines/etcd-raft`, as an {@link Engine}. */
import { randomFillSync } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { CompactedError, EngineFailedError, FeatureDisabledError, UnavailableError } from '../base/index.ts'
import { encodeParts, PartReader } from '../codec/index.ts'
import type { EtcdRaftStorage, RaftEntry } from '../raft/index.ts'
import { type Engine, type EngineMessage, type Ready, roles } from './engine.ts'
import { Wasi, type WasmMemory } from './wasi.ts'

export interface EtcdRaftOptions {
  /** 1 or more. */
  readonly id: number
  /** The ids of the members are its `confState`. */
  readonly storage: EtcdRaftStorage<Uint8Array, readonly number[]>
  /** The last entry that the state machine has. */
  readonly applied: number
  /** Ticks without a word of the leader before an election, and as many again at random. */
  readonly electionTicks: number
  /** Fills `bytes` at random. Default: this machine's randomness. */
  readonly fill?: ((bytes: Uint8Array) => void) | undefined
  /** Milliseconds. Default: since this process began. */
  readonly now?: (() => number) | undefined
}

/**
 * Starts a node of etcd's raft library.
 * @throws {FeatureDisabledError} the library was not built: that takes Go
 * @throws {EngineFailedError} it cannot begin with what is in its storage
 */
export async function startEtcdRaft(options: EtcdRaftOptions): Promise<Engine> {
  const host = await instantiate(options)
  host.exports.growHeap(heapBytes)
  return new EtcdRaft(host, options)
}

/**
 * As much as a busy leader comes to need. Where it grew step by step, V8 collected all garbage with each step, several times a second for a
 * minute.
 */
const heapBytes = 64 * 1024 * 1024

/** For simulations, which start nodes all the time: a new instance takes ten times as long as the first memory of an old one. */
export class EtcdRaftStarter {
  #used: { readonly host: Host; readonly memory: Uint8Array } | undefined

  /** As {@link startEtcdRaft}. The engine that was started before is dead. */
  async start(options: EtcdRaftOptions): Promise<Engine> {
    const bytes = this.#used?.host.memory.buffer.byteLength ?? 0
    if (this.#used === undefined || this.#used.host.hasFailed || bytes > usedBytesMax) {
      // What it begins with must not depend on who was first.
      const host = await instantiate({ ...options, fill: (seed) => void seed.fill(1), now: () => 0 })
      this.#used = { host, memory: new Uint8Array(host.memory.buffer).slice() }
    }
    const { host, memory } = this.#used
    host.options = options
    new Uint8Array(host.memory.buffer).fill(0, memory.length)
    new Uint8Array(host.memory.buffer).set(memory)
    return new EtcdRaft(host, options)
  }
}

/** The library asks for more memory each time. */
const usedBytesMax = 64 * 1024 * 1024

async function instantiate(options: EtcdRaftOptions): Promise<Host> {
  compiled ??= compile()
  const module = await compiled
  const host = new Host(options)
  // At once, so that a simulation knows when.
  const instance = new WebAssembly.Instance(module, host.imports)
  host.exports = instance.exports as unknown as Exports
  host.exports._initialize()
  return host
}

/** As far as it is used here: Node's types do not have it. */
interface WebAssemblyApi {
  readonly Instance: new (module: object, imports: object) => { readonly exports: object }
  compile(bytes: Uint8Array): Promise<object>
}

const { WebAssembly } = globalThis as unknown as { readonly WebAssembly: WebAssemblyApi }

let compiled: Promise<object> | undefined

async function compile(): Promise<object> {
  const root = dirname(createRequire(import.meta.url).resolve('holdfast/package.json'))
  const file = join(root, 'dist/engines/etcd-raft.wasm')
  const bytes = await readFile(file).catch((cause) => {
    const what = `Cannot start etcd's raft library: ${file} cannot be read; install Go 1.21 or later and run \`npm run build\``
    throw new FeatureDisabledError('etcd-raft', what, { cause })
  })
  return await WebAssembly.compile(bytes)
}

/** What `main.go` exports. A place is a pointer to address and length. */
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
  propose(): number
  proposeMember(member: number, isAdded: number): number
  step(from: number): number
  readIndex(context: number): void
  unreachable(member: number): void
  snapshotSent(member: number, isReceived: number): void
  transferLeader(member: number): void
  saved(): void
  refuseMember(index: number): void
  applied(): void
  ready(): number
  progress(): number
}

/** In the place of a number, or a length. */
const answers = { compacted: -1, unavailable: -2 } as const

/** What the library calls, and the memory that both write into. */
class Host {
  /** Set as soon as there is an instance. */
  exports!: Exports
  options: EtcdRaftOptions
  /** It has ended in the midst of a call. */
  hasFailed = false
  readonly imports: object
  readonly #wasi: Wasi
  #answer: Uint8Array = new Uint8Array()

  constructor(options: EtcdRaftOptions) {
    this.options = options
    const now = (): number => this.options.now?.() ?? performance.now()
    const fill = (bytes: Uint8Array): void => void (this.options.fill ?? randomFillSync)(bytes)
    this.#wasi = new Wasi(() => this.memory, now, fill)
    this.imports = {
      wasi_snapshot_preview1: this.#wasi.calls,
      storage: {
        firstIndex: () => this.options.storage.firstIndex(),
        lastIndex: () => this.options.storage.lastIndex(),
        term: (index: number) => answering(() => this.options.storage.term(index)),
        entries: (low: number, high: number, maxBytes: number) =>
          answering(() => this.#keep(this.options.storage.entries(low, high, maxBytes).flatMap(partsOf))),
        snapshot: () =>
          answering(() => {
            const { index, term, confState } = this.options.storage.snapshot().metadata
            return this.#keep([index, term, ...confState])
          }),
        take: (at: number) => new Uint8Array(this.memory.buffer).set(this.#answer, at),
      },
    }
  }

  get memory(): WasmMemory {
    return this.exports.memory
  }

  /** The program says why it panics, and then ends in some way or other. */
  causeOf(error: unknown): unknown {
    const [reason] = this.#wasi.said.split('\n\ngoroutine ')
    return reason ? new Error(reason.trim(), { cause: error }) : error
  }

  #keep(parts: readonly (number | Uint8Array)[]): number {
    this.#answer = encodeParts(parts)
    return this.#answer.length
  }
}

function answering(ask: () => number): number {
  try {
    return ask()
  } catch (error) {
    if (error instanceof CompactedError) return answers.compacted
    if (error instanceof UnavailableError) return answers.unavailable
    throw error
  }
}

class EtcdRaft implements Engine {
  readonly #host: Host
  #failure: EngineFailedError | undefined

  constructor(host: Host, { id, storage, applied, electionTicks }: EtcdRaftOptions) {
    this.#host = host
    const { hardState, confState } = storage.initialState()
    const { term, vote, commit } = hardState
    this.#callWith(encodeParts(confState), (exports) =>
      exports.start(id, applied, term, Number(vote), commit, electionTicks),
    )
  }

  tick(): void {
    this.#call((exports) => exports.tick())
  }

  campaign(): void {
    this.#call((exports) => exports.campaign())
  }

  propose(data: readonly Uint8Array[]): boolean {
    return this.#callWith(encodeParts(data), (exports) => exports.propose()) !== 0
  }

  proposeMember(id: number, isMember: boolean, data: Uint8Array): boolean {
    return this.#callWith(data, (exports) => exports.proposeMember(id, Number(isMember))) !== 0
  }

  step(from: number, message: Uint8Array): boolean {
    return this.#callWith(message, (exports) => exports.step(from)) !== 0
  }

  readIndex(context: number): void {
    this.#call((exports) => exports.readIndex(context))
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

  refuseMember(index: number): void {
    this.#call((exports) => exports.refuseMember(index))
  }

  applied(): void {
    this.#call((exports) => exports.applied())
  }

  ready(): Ready | undefined {
    const place = this.#call((exports) => exports.ready())
    return place === 0 ? undefined : readReady(this.#read(place))
  }

  progress(): ReadonlyMap<number, number> {
    const reader = this.#read(this.#call((exports) => exports.progress()))
    const progress = new Map<number, number>()
    while (!reader.isAtEnd) progress.set(reader.number(), reader.number())
    return progress
  }

  #read(place: number): PartReader {
    const { buffer } = this.#host.memory
    const [at, length] = new Uint32Array(buffer, place, 2)
    return new PartReader(new Uint8Array(buffer, at, length))
  }

  #callWith<T>(input: Uint8Array, call: (exports: Exports) => T): T {
    return this.#call((exports) => {
      const at = exports.reserve(input.length)
      new Uint8Array(this.#host.memory.buffer).set(input, at)
      return call(exports)
    })
  }

  /** What was thrown in the midst of a call has left the instance in no state to go on. */
  #call<T>(call: (exports: Exports) => T): T {
    if (this.#failure !== undefined) throw this.#failure
    try {
      return call(this.#host.exports)
    } catch (error) {
      this.#host.hasFailed = true
      this.#failure = new EngineFailedError(this.#host.causeOf(error))
      throw this.#failure
    }
  }
}

function readReady(reader: PartReader): Ready {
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
    isSaving: reader.number() === 1,
    committed: reader.list(() => readEntry(reader)),
    reads: reader.list(() => ({ index: reader.number(), context: reader.number() })),
    isHolding: reader.number() === 1,
  }
}

function readMessage(reader: PartReader): EngineMessage {
  return { to: reader.number(), snapshot: reader.number(), data: reader.bytes() }
}

/** The library's types are 0 for data, which a new leader's first entry has none of, and 1 and 2 for changes of the membership. */
function readEntry(reader: PartReader): RaftEntry {
  const [index, term, type, data] = [reader.number(), reader.number(), reader.number(), reader.bytes()]
  if (type === 0) return { index, term, kind: data.length === 0 ? 'noop' : 'command', data }
  return { index, term, kind: 'config', tag: type - 1, data }
}

function partsOf({ index, term, kind, tag = 0, data }: RaftEntry): (number | Uint8Array)[] {
  return [index, term, kind === 'config' ? tag + 1 : 0, data]
}
