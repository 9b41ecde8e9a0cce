import type { LogId } from '../../base/index.ts'
import { type DiscardedTail, HoldfastError, ReplicaMismatchError } from '../../base/index.ts'
import type { LogView } from '../../storage/log/index.ts'
import type { SnapshotInfo } from '../../storage/snapshots/index.ts'
import type { Decoder } from '../decoder.ts'
import type { Progress } from '../progress.ts'

/** The position of an on-disk state machine. */
export interface InspectedState extends LogId {
  readonly time: number
  /** The ID of the engine's log, if the state has recorded one. */
  readonly storeId?: string | undefined
}

/** A point-in-time view of any kind of store. */
export interface Store {
  /** A label such as "Raft storage". */
  readonly kind: string
  /** A plural noun for its items. */
  readonly unit: string
  /** The total that `items` reports as progress. */
  readonly workUnits: number
  /** Corruption found while opening. The view then shows the remaining data. */
  readonly openErrors: readonly IntegrityError[]
  readonly discardedTail?: DiscardedTail | undefined
  /** A state machine's last applied entry. */
  readonly applied?: InspectedState
  /** The snapshots of a snapshot store, newest first, without those that `items` has found to be corrupt. */
  readonly snapshots?: readonly SnapshotInfo[]
  /** The IDs of the logs that a state or the snapshots have recorded as their owner. */
  readonly logIds?: readonly string[]
  /** Returns the fields that `inspect` prints. An unreadable value is an {@link IntegrityError}. */
  summary(): ReportFields
  /** Reads and verifies the content in order, yielding an error for each unreadable part. */
  items(
    progress: Progress,
    range?: IndexRange,
  ): AsyncIterable<Item | IntegrityError> | Iterable<Item | IntegrityError>
  /** Describes the indexes that disagree with their segments. `items` then locates the entries by scanning. */
  checkIndexes?(): readonly string[]
  /** Returns the readable metadata that belongs to the application. `items` reports the rest. */
  metadata?(): Iterable<Item>
  close(): void
}

/** Returns a store without any content. */
export function emptyStore(kind: string): Store {
  return {
    kind,
    unit: 'items',
    workUnits: 0,
    openErrors: [],
    summary: () => ({}),
    items: () => [],
    close() {},
  }
}

/** Returns a placeholder for a store that is entirely unreadable. */
export function unreadableStore(error: IntegrityError): Store {
  return { ...emptyStore('store'), openErrors: [error] }
}

/** Fields to print. A `Uint8Array` is printed exactly, and `undefined` is omitted. */
export type ReportFields = Readonly<Record<string, unknown>>

/** An entry, a snapshot or a key. `data` is its payload. */
export interface Item extends ReportFields {
  readonly data?: Uint8Array | undefined
  /** Decodes `data`, if the store has recorded its codec. */
  readonly decoder?: Decoder | undefined
  /** The commands of an entry, which `dump` prints on separate lines. */
  readonly parts?: readonly Item[] | undefined
}

/** A half-open range of log indexes. */
export interface IndexRange {
  readonly from?: number | undefined
  readonly to?: number | undefined
}

/** An error that reports corrupt data, or a log and state that are inconsistent with each other. */
export type IntegrityError = HoldfastError

export function isIntegrityError(value: unknown): value is IntegrityError {
  if (value instanceof ReplicaMismatchError) return true
  return value instanceof HoldfastError && value.reason === 'corrupt'
}

/** Calls `read`, and returns an integrity error instead of throwing it. Rethrows any other error. */
export function tryRead<T>(read: () => T): T | IntegrityError {
  try {
    return read()
  } catch (error) {
    if (isIntegrityError(error)) return error
    throw error
  }
}

/** The asynchronous form of {@link tryRead}. */
export async function tryReadAsync<T>(read: () => T | Promise<T>): Promise<T | IntegrityError> {
  try {
    return await read()
  } catch (error) {
    if (isIntegrityError(error)) return error
    throw error
  }
}

/** Reads each field separately, so that one unreadable field does not hide the others. */
export function readSummary(readers: Readonly<Record<string, () => unknown>>): ReportFields {
  return Object.fromEntries(Object.entries(readers).map(([name, read]) => [name, tryRead(read)]))
}

/** Decodes a metadata value. Treats a corrupt one as absent, because the store reports it separately. */
export function readMeta<T>(view: LogView, key: string, decode: (bytes: Uint8Array) => T): T | undefined {
  const bytes = tryRead(() => view.getMeta(key))
  return bytes === undefined || isIntegrityError(bytes) ? undefined : decode(bytes)
}
