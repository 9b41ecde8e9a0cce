/** Fixtures for the Raft storage tests. */
import { EntryPacker, MemoryLog } from '../../../src/storage/log/index.ts'
import { type EntryHeader, entryOverheadBytes, packEntry } from '../../../src/storage/raft/entry.ts'
import { type RaftEntry, RaftStorage, type RaftStorageOptions } from '../../../src/storage/raft/index.ts'
import {
  MemorySnapshotStore,
  type SnapshotInfo,
  type SnapshotMeta,
} from '../../../src/storage/snapshots/index.ts'

/** In-memory Raft storage. `crash()` simulates a power failure and returns the reopened store. */
export class MemoryNode extends RaftStorage {
  readonly #log: MemoryLog
  readonly #snapshots: MemorySnapshotStore

  constructor(
    log: MemoryLog = new MemoryLog(),
    snapshots: MemorySnapshotStore = new MemorySnapshotStore(),
    options: RaftStorageOptions<Uint8Array> = {},
  ) {
    super({ log, snapshots }, options)
    this.#log = log
    this.#snapshots = snapshots
  }

  crash(): MemoryNode {
    return new MemoryNode(this.#log.crash(), this.#snapshots.crash())
  }
}

/** Creates a store with one entry per element of `terms`. The last element is the current term. */
export function nodeWith(terms: readonly number[], commit?: number): MemoryNode {
  const node = new MemoryNode()
  const hardState = { currentTerm: terms.at(-1) ?? 0, votedFor: 1, ...(commit !== undefined && { commit }) }
  node.saveSync({ hardState, entries: commands(1, terms) })
  return node
}

export function encodeEntry(header: EntryHeader, data: Uint8Array): Uint8Array {
  const packer = new EntryPacker()
  packEntry(packer, header, data)
  return packer.finish().chunks[0]?.bytes.slice(-entryOverheadBytes - data.length) ?? new Uint8Array()
}

export function commands(from: number, terms: readonly number[]): RaftEntry[] {
  return terms.map((term, offset) => ({
    index: from + offset,
    term,
    kind: 'command',
    data: new TextEncoder().encode(`${from + offset}`),
  }))
}

/** Publishes a snapshot without checking it against the log, as if it came from a leader. */
export async function publish(
  storage: RaftStorage,
  meta: SnapshotMeta,
  text = 'state',
): Promise<SnapshotInfo> {
  return await storage.snapshots.write(meta, Buffer.from(text))
}
