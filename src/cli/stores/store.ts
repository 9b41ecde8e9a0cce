import type { DiscardedTail } from '../../base/index.ts'
import { CorruptionError, HoldfastError, ReplicaMismatchError } from '../../base/index.ts'
import type { Path } from '../../files/index.ts'
import type { LogId, SnapshotInfo } from '../../raft/index.ts'
import type { Progress } from '../progress.ts'

/** A point-in-time view of any kind of store. */
export interface Store {
  /** A label such as "Raft storage". */
  readonly kind: string
  /** A plural noun for its items. */
  readonly unit: string
  /** The total that `items` and `copyTo` report as progress. */
  readonly workUnits: number
  /** Corruption found while opening. The view then shows the remaining data. */
  readonly damage: readonly Defect[]
  readonly discardedTail?: DiscardedTail | undefined
  /** A state machine's last applied entry. */
  readonly applied?: LogId
  readonly snapshots?: readonly SnapshotInfo[]
  /** Returns a summary. An unreadable value is a {@link Defect}. */
  facts(): Facts
  /** Reads and verifies the content in order, yielding a defect for each unreadable part. */
  items(progress: Progress, range?: IndexRange): AsyncIterable<Item | Defect> | Iterable<Item | Defect>
  /** Creates a store of the same kind with all readable data. Returns the defects met. */
  copyTo(directory: Path, progress: Progress): Promise<readonly Defect[]>
  close(): void
}

/** Represents a store of which nothing can be read. */
export function unreadableStore(defect: Defect): Store {
  return {
    kind: 'store',
    unit: 'items',
    workUnits: 0,
    damage: [defect],
    facts: () => ({}),
    items: () => [],
    copyTo: async () => [],
    close() {},
  }
}

export function describeDefect(defect: Defect): string {
  return defect instanceof CorruptionError ? defect.detail : defect.message
}

export type Facts = Readonly<Record<string, unknown>>

/** An entry, a snapshot or a key. `data` are its bytes, for the decoder. */
export interface Item extends Facts {
  readonly data?: Uint8Array | undefined
}

/** Half-open. */
export interface IndexRange {
  readonly from?: number | undefined
  readonly to?: number | undefined
}

/** What is stored is not what was written, or does not fit together. */
export type Defect = HoldfastError

export function isDefect(thrown: unknown): thrown is Defect {
  if (thrown instanceof ReplicaMismatchError) return true
  return thrown instanceof HoldfastError && thrown.reason === 'corrupt'
}

/** What `read` returns, or the defect that it throws. */
export function orDefect<T>(read: () => T): T | Defect {
  try {
    return read()
  } catch (error) {
    if (isDefect(error)) return error
    throw error
  }
}

/** As {@link orDefect}, of what takes its time. */
export async function laterOrDefect<T>(read: () => T | Promise<T>): Promise<T | Defect> {
  try {
    return await read()
  } catch (error) {
    if (isDefect(error)) return error
    throw error
  }
}

/** Each fact by itself: one that cannot be read hides no other. */
export function readFacts(readers: Readonly<Record<string, () => unknown>>): Facts {
  return Object.fromEntries(Object.entries(readers).map(([name, read]) => [name, orDefect(read)]))
}
