/**
 * A {@link ConsensusEngine} backed by etcd's raft library, compiled to WebAssembly from `cluster/engines/etcd-raft`.
 *
 * The library knows only the index, the term and the size of an entry. The data stays here, and is attached to
 * each save and each message on its way out.
 */

import assert from 'node:assert/strict'
import { randomFillSync } from 'node:crypto'
import { CompactedError, UnavailableError } from 'holdfast'
import type { EtcdRaftStorage, LogId, RaftEntry } from 'holdfast/raft'
import { encodeFields, FieldReader } from '../base/index.ts'
import {
  type ConsensusEngine,
  type EngineEntry,
  type EngineMembers,
  type EngineMessage,
  memberChangeKinds,
  type Ready,
  roles,
} from './engine.ts'
import { EngineFailedError } from './errors.ts'
import { loadEngine } from './load-engine.ts'
import {
  decodeRaftMessage,
  encodeRaftMessage,
  type RaftMessage,
  raftMessageTypes,
  toEntry,
} from './raft-message.ts'
import { RecentEntries } from './recent-entries.ts'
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
const heapBytes = 12 * 1024 * 1024

/**
 * Reuses one WebAssembly instance across restarts, which are frequent in simulations. Restoring an instance's
 * initial memory is about ten times faster than creating a new instance.
 */
export class EtcdRaftFactory {
  #cached: CachedInstance | undefined

  /** Compiles the module, after which {@link start} no longer waits for real I/O. */
  static async preload(): Promise<void> {
    await load()
  }

  /** Starts a node like {@link startEtcdRaft}. The previously returned engine must no longer be used. */
  async start(options: EtcdRaftOptions): Promise<ConsensusEngine> {
    if (this.#cached === undefined || !isReusable(this.#cached)) {
      // Use a fixed seed and clock, so that the initial memory does not depend on the first caller.
      const host = await instantiate(
        { ...options, fillRandom: (seed) => void seed.fill(1), now: () => 0 },
        sparePages,
      )
      const stackAddress = host.exports.stackAddress()
      this.#cached = { host, memory: new Uint8Array(host.memory.buffer).slice(), stackAddress }
    }
    const { host, memory } = this.#cached
    host.options = options
    new Uint8Array(host.memory.buffer).fill(0, memory.length)
    new Uint8Array(host.memory.buffer).set(memory)
    return new EtcdRaft(host, options)
  }
}

interface CachedInstance {
  readonly host: Host
  /** The state after initialization. */
  readonly memory: Uint8Array
  readonly stackAddress: number
}

/** The stack pointer is not part of the memory, so it matches the initial memory only if the stack has not moved. */
function isReusable({ host, stackAddress }: CachedInstance): boolean {
  if (host.hasFailed || host.memory.buffer.byteLength > maxReusedMemoryBytes) return false
  return host.exports.stackAddress() === stackAddress
}

/** Memory size above which an instance is replaced. The Go runtime grows the memory after every reset. */
const maxReusedMemoryBytes = 64 * 1024 * 1024

/** Free 64 KiB pages of a reused instance, so that a short run triggers no growth and no V8 collection. */
const sparePages = 48

const load = () => loadEngine('etcd-raft', 'Go 1.27 or later')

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
  stackAddress(): number
  start(
    ...numbers: [self: number, applied: number, term: number, vote: number, commit: number, ticks: number]
  ): void
  tick(): void
  campaign(): void
  propose(isConfig: number, handle: number, size: number): number
  step(
    from: number,
    type: number,
    term: number,
    logTerm: number,
    index: number,
    commit: number,
    isRejected: number,
    rejectHint: number,
    context: number,
    hasInput: number,
  ): void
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
            this.#setResult(
              this.options.storage.entries(low, high, maxBytes).flatMap((entry) => entryFields(entry, 0)),
            ),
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

  #setResult(fields: readonly number[]): number {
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
  readonly #id: number
  readonly #recent: RecentEntries
  /**
   * The data of the entries proposed or received since the last Ready. The library refers to an entry's data
   * by a handle, which is a position in this list. The next Ready lists the entries that it has accepted.
   */
  readonly #offered: Uint8Array[] = [noData]
  /** The term and the last index as of the last Ready. Every message that was sent or acknowledged is within them. */
  #term: number
  #lastIndex: number
  /**
   * A lower bound on the last index of the library's log. Append messages received since the last Ready may
   * have truncated the log, and whether they did is unknown until the next Ready.
   */
  #certainIndex: number
  /** The context of the last heartbeat that asked to confirm a read. */
  #lastHeartbeat = { term: 0, context: 0 }
  #failure: EngineFailedError | undefined

  constructor(host: Host, { id, storage, applied, electionTicks }: EtcdRaftOptions) {
    this.#host = host
    const { hardState, confState } = storage.initialState()
    const { term, vote, commit } = hardState
    this.#id = id
    this.#recent = new RecentEntries(storage)
    this.#term = term
    this.#lastIndex = storage.lastIndex()
    this.#certainIndex = this.#lastIndex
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
    const handle = this.#offer(data)
    return this.#call((exports) => exports.propose(Number(kind === 'config'), handle, data.length)) !== 0
  }

  step(from: number, bytes: Uint8Array, snapshot?: LogId): boolean {
    const message = decodeRaftMessage(bytes)
    if (message === undefined || from === this.#id || !this.#isPlausible(message, snapshot)) return false
    const { type, term, logTerm, index, commit, isRejected, rejectHint, context, entries, members } = message
    const input = members ? memberFields(members) : []
    for (const entry of entries) input.push(...entryFields(entry, this.#offer(entry.data)))
    const hasInput = input.length > 0
    if (hasInput && term >= this.#term)
      this.#certainIndex = Math.min(this.#certainIndex, index + entries.length)
    const step = (exports: Exports): void =>
      exports.step(
        from,
        type,
        term,
        logTerm,
        index,
        commit,
        Number(isRejected),
        rejectHint,
        context,
        Number(hasInput),
      )
    if (hasInput) this.#callWith(encodeFields(input), step)
    else this.#call(step)
    return true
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

  entriesInMemory(from: number, to: number, maxBytes: number): readonly EngineEntry[] | undefined {
    const entries = this.#recent.slice(from, to, maxBytes)
    return entries.length > 0 ? entries : undefined
  }

  applied(index: number): void {
    this.#call((exports) => exports.applied())
    this.#recent.release(index)
  }

  ready(): Ready | undefined {
    const pointer = this.#call((exports) => exports.ready())
    const ready = pointer === 0 ? undefined : this.#call(() => this.#readReady(this.#read(pointer)))
    this.#offered.length = 1
    this.#certainIndex = this.#lastIndex
    return ready
  }

  progress(): ReadonlyMap<number, number> {
    const reader = this.#read(this.#call((exports) => exports.progress()))
    const progress = new Map<number, number>()
    while (!reader.isAtEnd) progress.set(reader.number(), reader.number())
    return progress
  }

  #offer(data: Uint8Array): number {
    return this.#offered.push(data) - 1
  }

  /** The library trusts its peers, and panics if one refers to something that does not exist. */
  #isPlausible(message: RaftMessage, snapshot: LogId | undefined): boolean {
    const { type, term, logTerm, index, commit, isRejected, context } = message
    if (type === raftMessageTypes.snapshot || snapshot !== undefined)
      return type === raftMessageTypes.snapshot && index === snapshot?.index && logTerm === snapshot.term
    // The commit index in a heartbeat covers only entries that this member has acknowledged, so it must be
    // within the log. A heartbeat from an older term is always passed on, so that its sender learns the new
    // term.
    if (type === raftMessageTypes.heartbeat) return term < this.#term || commit <= this.#certainIndex
    if (type === raftMessageTypes.appendResponse) return isRejected || index <= this.#lastIndex
    if (type === raftMessageTypes.heartbeatResponse)
      return context <= (term === this.#lastHeartbeat.term ? this.#lastHeartbeat.context : 0)
    return true
  }

  #readReady(reader: FieldReader): Ready {
    const leader = reader.number() || undefined
    const term = reader.number()
    const role = roles[reader.number()] ?? 'follower'
    const [hardState] = reader.list(() => ({
      currentTerm: reader.number(),
      votedFor: reader.number() || undefined,
      commit: reader.number(),
    }))
    const snapshotId = { index: reader.number(), term: reader.number() }
    const snapshot = snapshotId.index === 0 ? undefined : snapshotId
    const entries = reader.list(() =>
      toEntry(reader.number(), reader.number(), reader.number() === 1, this.#take(reader.number())),
    )
    if (snapshot !== undefined) this.#recent.clear()
    this.#recent.append(entries)
    this.#term = term
    this.#lastIndex = (entries.at(-1) ?? snapshot)?.index ?? this.#lastIndex
    return {
      leader,
      term,
      role,
      save: { hardState, snapshot, entries },
      messages: this.#readMessages(reader),
      messagesWhenSaved: this.#readMessages(reader),
      needsSaveAck: reader.number() === 1,
      committed: reader.number(),
      reads: reader.list(() => ({ index: reader.number(), context: reader.number() })),
      hasDeferredMessages: reader.number() === 1,
    }
  }

  #take(handle: number): Uint8Array {
    return this.#offered[handle] ?? assert.fail('an entry is listed in the first Ready after it was offered')
  }

  /** Merges the copies of a broadcast, so that they are encoded and framed once. */
  #readMessages(reader: FieldReader): EngineMessage[] {
    const messages: (EngineMessage & { readonly to: number[] })[] = []
    let previous: MessageOutline | undefined
    for (let left = reader.number(); left > 0; left--) {
      const to = reader.number()
      const outline = readOutline(reader)
      if (previous !== undefined && isSameMessage(previous, outline)) {
        messages.at(-1)?.to.push(to)
        continue
      }
      const { type, term, index, context, members } = outline
      if (type === raftMessageTypes.heartbeat && context > 0) this.#lastHeartbeat = { term, context }
      previous = this.#attachEntries(outline) ? outline : undefined
      if (previous)
        messages.push({ to: [to], snapshot: members ? index : 0, chunks: encodeRaftMessage(outline) })
    }
    return messages
  }

  /**
   * Returns false if the entries were purged or replaced after the library created the message, which is then
   * dropped. If the last one has the expected term, so have the others (Ongaro 2014, section 3.5).
   */
  #attachEntries(outline: MessageOutline): boolean {
    const { index, count, lastTerm } = outline
    if (count === 0) return true
    if (index + count > this.#lastIndex) return false
    try {
      outline.entries = this.#recent.read(index + 1, index + 1 + count)
    } catch (error) {
      // The entries were purged, or the store does not reach them because the library has replaced its log
      // with a snapshot that is not saved yet.
      if (error instanceof CompactedError || error instanceof UnavailableError) return false
      throw error
    }
    return outline.entries.length === count && outline.entries[count - 1]?.term === lastTerm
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

const noData = new Uint8Array()

/** A message as the library describes it, before its entries are attached. */
interface MessageOutline extends RaftMessage {
  readonly count: number
  readonly lastTerm: number
  entries: readonly EngineEntry[]
}

function readOutline(reader: FieldReader): MessageOutline {
  const type = reader.number()
  const readIds = (): number[] => reader.list(() => reader.number())
  return {
    type,
    term: reader.number(),
    logTerm: reader.number(),
    index: reader.number(),
    commit: reader.number(),
    isRejected: reader.number() === 1,
    rejectHint: reader.number(),
    context: reader.number(),
    count: reader.number(),
    lastTerm: reader.number(),
    members: type === raftMessageTypes.snapshot ? { voters: readIds(), learners: readIds() } : undefined,
    entries: [],
  }
}

/** Only appends and heartbeats are worth merging. They have no other fields than these. */
function isSameMessage(a: MessageOutline, b: MessageOutline): boolean {
  return (
    (a.type === raftMessageTypes.append || a.type === raftMessageTypes.heartbeat) &&
    a.type === b.type &&
    a.term === b.term &&
    a.index === b.index &&
    a.count === b.count &&
    a.commit === b.commit &&
    a.context === b.context
  )
}

function memberFields({ voters, learners }: EngineMembers): number[] {
  return [voters.length, ...voters, learners.length, ...learners]
}

/** A stored entry needs no handle, because it is never saved again. */
function entryFields({ term, kind, data }: RaftEntry, handle: number): number[] {
  return [term, Number(kind === 'config'), handle, data?.length ?? 0]
}
