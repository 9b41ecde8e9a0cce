/**
 * OmniPaxos, compiled to WebAssembly from `cluster/engines/omnipaxos`.
 *
 * The bytes of entries stay in JavaScript, and the engine refers to them by handles. A message has three
 * parts: a u32 with the length of the second part, the engine's own encoding of the message, and the bytes of
 * the entries that this encoding lists.
 */
import assert from 'node:assert/strict'
import { privateSlab, readU32, writeU32 } from 'holdfast/internal'
import type { PaxosStorage, StopSign } from 'holdfast/paxos'
import { EngineFailedError } from './errors.ts'
import { type CreateInstance, loadEngine } from './load-engine.ts'
import { type EngineMemory, stopSignCodec, storageImports } from './omnipaxos-storage.ts'
import type { WasmMemory } from './wasi.ts'

export interface OmniPaxosOptions {
  readonly id: number
  readonly configurationId: number
  /** The IDs of at least two nodes, in the same order on each of them. */
  readonly nodes: readonly number[]
  readonly storage: PaxosStorage<Uint8Array>
  /**
   * The storage index from which the engine counts, because its own indexes have only 32 bits. It must be the
   * same on every node, and not above any node's decided index.
   */
  readonly baseIndex: number
  /** The length of a heartbeat round. */
  readonly roundTicks: number
  /**
   * Decides whether to handle a peer's prepare or promise, which may be answered with all entries after the
   * peer's decided index. Those must then stay in the log until {@link OmniPaxos.leader} is known.
   */
  readonly admit: (peer: number, decidedIndex: number) => boolean
  /**
   * Receives a message, to be sent once all earlier writes are durable. Except for heartbeats, messages must
   * arrive in order and exactly once, or else both nodes must call {@link OmniPaxos.sessionChanged}.
   */
  readonly send: (to: number, chunks: readonly Uint8Array[], isHeartbeat: boolean) => void
}

/**
 * A node in one configuration. It writes to its storage itself, but leaves trimming to its host. Discard it if
 * any method throws.
 *
 * It copies no entry. It takes ownership of the buffers passed to it, and shares them with the messages that it
 * sends, so nobody may change them afterward.
 */
export interface OmniPaxos {
  /** Returns the ID of the leader with which this node is synchronized. */
  leader(): number | undefined
  /** Advances the clock. */
  tick(): void
  /** Starts an election with a ballot above any that this node knows. */
  campaign(): void
  /** Reports that the session with a peer has ended or begun. */
  sessionChanged(peer: number): void
  /** Returns false, without any effect, if the message is malformed or does not fit this node's log. */
  receive(from: number, message: Uint8Array): boolean
  /** Appends an entry on the leader. Returns false after a stop sign. */
  append(entry: Uint8Array): boolean
  /** Appends a stop sign on the leader. Returns false after another one. */
  reconfigure(stopSign: StopSign): boolean
}

export type StartOmniPaxos = (options: OmniPaxosOptions) => OmniPaxos

const lengthBytes = 4
const maxHandle = 2 ** 30
const noBytes = new Uint8Array()

/** Exports of `lib.rs`. Booleans are 0 or 1. */
interface Exports {
  readonly memory: WasmMemory
  reserve(length: number): number
  start(configurationId: number, pid: number, nodes: number, roundTicks: number): void
  campaign(): void
  leader(): number
  tick(): void
  reconnected(pid: number): void
  receive(from: number): number
  append(handle: number): number
  reconfigure(): number
}

/** @throws {FeatureDisabledError} If the WebAssembly module is missing. Building it requires Rust. */
export async function loadOmniPaxos(): Promise<StartOmniPaxos> {
  const toolchain = 'Rust 1.100 or later with cargo (then `rustup target add wasm32-unknown-unknown`)'
  const createInstance = await loadEngine('omnipaxos', toolchain)
  return (options) => start(createInstance, options)
}

function start(createInstance: CreateInstance, options: OmniPaxosOptions): OmniPaxos {
  const { id, configurationId, nodes, storage, baseIndex, roundTicks, admit, send } = options
  // Pids are positions in `nodes`, because OmniPaxos allocates a slot for every pid up to the highest.
  const pidOf = (node: number): number => nodes.indexOf(node) + 1
  const view = (address: number, length: number) => new Uint8Array(wasm.memory.buffer, address >>> 0, length)
  const entries = new Map<number, Uint8Array>()
  let lastHandle = 0
  /** The entries of the message that the engine is encoding, and the unread rest of the one that it is decoding. */
  const attached: Uint8Array[] = []
  let unread: Uint8Array = noBytes
  const memory: EngineMemory = {
    lend(entry) {
      do lastHandle = (lastHandle % maxHandle) + 1
      while (entries.has(lastHandle))
      entries.set(lastHandle, entry)
      return lastHandle
    },
    entryOf: (handle) => entries.get(handle) ?? assert.fail('the engine uses only the handles that it holds'),
    copy: (address, length) => privateSlab.copy(view(address, length)),
    setInput: (bytes) => view(wasm.reserve(bytes.length), bytes.length).set(bytes),
  }
  const host = {
    ...storageImports(storage, configurationId, baseIndex, memory),
    send(pid: number, isHeartbeat: number, address: number, length: number) {
      const head = privateSlab.allocate(lengthBytes + length)
      writeU32(head, 0, length)
      head.set(view(address, length), lengthBytes)
      send(nodes[pid - 1] ?? 0, [head, ...attached.splice(0)], isHeartbeat === 1)
    },
    attach(handle: number) {
      const entry = memory.entryOf(handle)
      attached.push(entry)
      return entry.length
    },
    detach(length: number) {
      if (length >>> 0 > unread.length) return 0
      const entry = unread.subarray(0, length)
      unread = unread.subarray(length)
      return memory.lend(entry)
    },
    has_attachments: () => unread.length > 0,
    release: (handle: number) => entries.delete(handle),
    admit: (pid: number, decidedIndex: number) =>
      admit(nodes[pid - 1] ?? 0, baseIndex + (decidedIndex >>> 0)),
    panicked(address: number, length: number) {
      throw new EngineFailedError(new Error(new TextDecoder().decode(view(address, length))))
    },
  }
  const wasm: Exports = createInstance({ host }) as Exports
  const withInput = (bytes: Uint8Array): Exports => {
    memory.setInput(bytes)
    return wasm
  }
  wasm.start(configurationId, pidOf(id), nodes.length, roundTicks)
  return {
    leader: () => nodes[wasm.leader() - 1],
    tick: () => wasm.tick(),
    campaign: () => wasm.campaign(),
    sessionChanged: (peer) => wasm.reconnected(pidOf(peer)),
    receive(from, message) {
      const headEnd = lengthBytes + readU32(message, 0)
      if (headEnd > message.length || pidOf(from) === 0 || from === id) return false
      unread = message.subarray(headEnd)
      const isAccepted = withInput(message.subarray(lengthBytes, headEnd)).receive(pidOf(from)) === 1
      unread = noBytes
      return isAccepted
    },
    append: (entry) => wasm.append(memory.lend(entry)) === 1,
    reconfigure: (stopSign) => withInput(stopSignCodec.encode(stopSign)).reconfigure() === 1,
  }
}
