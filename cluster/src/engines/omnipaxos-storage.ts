/** The storage functions that `cluster/engines/omnipaxos/src/host.rs` imports. */

import assert from 'node:assert/strict'
import { type Codec, createCborCodec } from 'holdfast'
import { compareBytes, encodeStopSign } from 'holdfast/internal'
import type { PaxosOp, PaxosStorage, StopSign } from 'holdfast/paxos'

type Storage = PaxosStorage<Uint8Array>
type Operation = PaxosOp<Uint8Array, unknown>

export interface EngineMemory {
  copy(address: number, length: number): Uint8Array
  setInput(bytes: Uint8Array): void
  /** Returns a handle by which the engine refers to `entry`, until it releases it. */
  lend(entry: Uint8Array): number
  entryOf(handle: number): Uint8Array
}

export const stopSignCodec: Codec<StopSign> = createCborCodec()

/** Must match `Operation` in `storage.rs`. */
const operationKinds = [
  'appendEntries',
  'appendOnPrefix',
  'setPromise',
  'setAcceptedRound',
  'setDecidedIdx',
  'setStopsign',
] as const

/** Must match `Field` in `storage.rs`. */
const fields: readonly ((storage: Storage, baseIndex: number) => number | undefined)[] = [
  (storage, baseIndex) => storage.nextIndex - baseIndex,
  (storage, baseIndex) => storage.getDecidedIdx() - baseIndex,
  (storage) => storage.getPromise()?.n,
  (storage) => storage.getPromise()?.pid,
  (storage) => storage.getAcceptedRound()?.n,
  (storage) => storage.getAcceptedRound()?.pid,
  (storage) => Number(storage.getStopsign() !== undefined),
]

/** WebAssembly passes 32-bit integers as signed, so they are converted with `>>> 0`. */
export function storageImports(
  storage: Storage,
  configId: number,
  baseIndex: number,
  memory: EngineMemory,
): object {
  const toIndex = (value: number): number => baseIndex + (value >>> 0)
  const values: Uint8Array[] = []
  const staged: Operation[] = []
  const toOperation = (code: number, value: number, pid: number, entries: Uint8Array[]): Operation => {
    const kind = operationKinds[code] ?? assert.fail(`unknown storage operation ${code}`)
    if (kind === 'appendEntries') return { kind, entries }
    if (kind === 'appendOnPrefix') return { kind, from: toIndex(value), entries }
    if (kind === 'setStopsign') return { kind, stopsign: entries[0] && decodeStopSign(entries[0]) }
    if (kind === 'setDecidedIdx') return { kind, index: toIndex(value) }
    return { kind, ballot: { configId, n: value >>> 0, priority: 0, pid } }
  }
  return {
    stage_entry: (handle: number) => values.push(memory.entryOf(handle)),
    stage_stop_sign: (address: number, length: number) => values.push(memory.copy(address, length)),
    stage: (code: number, value: number, pid: number) =>
      staged.push(toOperation(code, value, pid, values.splice(0))),
    write_staged: () => write(storage, staged.splice(0)),
    read_number: (field: number) => fields[field]?.(storage, baseIndex) ?? 0,
    read_entry(index: number) {
      const [entry] = storage.getEntries(toIndex(index), toIndex(index) + 1) as [Uint8Array]
      return memory.lend(entry)
    },
    is_stop_sign: (address: number, length: number) =>
      decodeStopSign(memory.copy(address, length)) !== undefined,
    is_stored_stop_sign(address: number, length: number) {
      const [offered, stored] = [decodeStopSign(memory.copy(address, length)), storage.getStopsign()]
      if (offered === undefined || stored === undefined) return false
      return compareBytes(encodeStopSign(offered), encodeStopSign(stored)) === 0
    },
    read_stop_sign() {
      const stopSign = storage.getStopsign()
      if (stopSign !== undefined) memory.setInput(stopSignCodec.encode(stopSign))
      return stopSign !== undefined
    },
  }
}

/** Uses the dedicated method for a single operation, so that it has its own failpoint and metric label. */
function write(storage: Storage, operations: readonly Operation[]): void {
  const only = operations.length === 1 ? operations[0] : undefined
  if (only?.kind === 'appendEntries') storage.appendEntries(only.entries)
  else if (only?.kind === 'setDecidedIdx') storage.setDecidedIdx(only.index)
  else if (only?.kind === 'setPromise') storage.setPromise(only.ballot)
  else if (only?.kind === 'setStopsign') storage.setStopsign(only.stopsign)
  else storage.writeAtomically(operations)
}

/** Returns `undefined` unless `bytes` is a stop sign with a membership entry, as a member proposes it. */
function decodeStopSign(bytes: Uint8Array): StopSign | undefined {
  try {
    const { nextConfig, metadata } = stopSignCodec.decode(bytes)
    const { configurationId, nodes } = nextConfig
    const isValid =
      metadata instanceof Uint8Array &&
      Array.isArray(nodes) &&
      [configurationId, ...nodes].every((number) => Number.isSafeInteger(number) && number >= 0)
    return isValid ? { nextConfig: { configurationId, nodes }, metadata } : undefined
  } catch {
    return undefined
  }
}
