/** OmniPaxos, compiled to WebAssembly from `engines/omnipaxos`. */
import { EngineFailedError } from '../base/index.ts'
import type { PaxosStorage, StopSign } from '../paxos/index.ts'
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
  readonly send: (to: number, message: Uint8Array, isHeartbeat: boolean) => void
}

/**
 * A node in one configuration. It writes to its storage itself, but leaves trimming to its host. Discard it if
 * any method throws.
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
  /** Returns false if the message is malformed. */
  receive(from: number, message: Uint8Array): boolean
  /** Appends an entry on the leader. Returns false after a stop sign. */
  append(entry: Uint8Array): boolean
  /** Appends a stop sign on the leader. Returns false after another one. */
  reconfigure(stopSign: StopSign): boolean
}

export type StartOmniPaxos = (options: OmniPaxosOptions) => OmniPaxos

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
  append(): number
  reconfigure(): number
}

/** @throws {FeatureDisabledError} If the WebAssembly module is missing. Building it requires Rust. */
export async function loadOmniPaxos(): Promise<StartOmniPaxos> {
  const toolchain = 'Rust 1.85 or later with cargo (then `rustup target add wasm32-unknown-unknown`)'
  const createInstance = await loadEngine('omnipaxos', toolchain)
  return (options) => start(createInstance, options)
}

function start(createInstance: CreateInstance, options: OmniPaxosOptions): OmniPaxos {
  const { id, configurationId, nodes, storage, baseIndex, roundTicks, admit, send } = options
  // Pids are positions in `nodes`, because OmniPaxos allocates a slot for every pid up to the highest.
  const pidOf = (node: number): number => nodes.indexOf(node) + 1
  const view = (address: number, length: number) => new Uint8Array(wasm.memory.buffer, address >>> 0, length)
  const memory: EngineMemory = {
    copy: (address, length) => Buffer.from(view(address, length)),
    setInput: (bytes) => view(wasm.reserve(bytes.length), bytes.length).set(bytes),
  }
  const host = {
    ...storageImports(storage, configurationId, baseIndex, memory),
    send: (pid: number, isHeartbeat: number, address: number, length: number) =>
      send(nodes[pid - 1] ?? 0, memory.copy(address, length), isHeartbeat === 1),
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
    receive: (from, message) => withInput(message).receive(pidOf(from)) === 1,
    append: (entry) => withInput(entry).append() === 1,
    reconfigure: (stopSign) => withInput(stopSignCodec.encode(stopSign)).reconfigure() === 1,
  }
}
