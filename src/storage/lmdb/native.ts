/**
 * Loads lmdb-js lazily and declares the subset of its API that Holdfast uses. Its own type declarations are
 * incomplete and do not compile in strict mode.
 */

import { maxAddressSpace, privateFileMode } from '../../base/files/index.ts'
import { FeatureDisabledError, messageOf, requireInstalled } from '../../base/index.ts'

/** A read transaction, which provides a point-in-time view. */
export interface NativeTransaction {
  done(): void
}

interface ReadOptions {
  readonly transaction?: NativeTransaction
}

interface KeysOptions extends ReadOptions {
  readonly start?: Uint8Array
  readonly end?: Uint8Array
  readonly limit?: number
  readonly reverse?: boolean
  readonly inclusiveEnd?: boolean
}

interface RangeOptions extends ReadOptions {
  readonly start: Uint8Array
  readonly end: undefined
  readonly reverse: boolean
  readonly offset: number
}

export interface NativeDatabase {
  /** `null` for the root database. */
  readonly name: string | null
  /** Returns a buffer owned by LMDB, valid until the next call. */
  getBinaryFast(key: Uint8Array, options?: ReadOptions): Uint8Array | undefined
  getKeys(options?: KeysOptions): Iterable<Uint8Array>
  getRange(options?: RangeOptions): Iterable<{ readonly key: Uint8Array; readonly value: Uint8Array }>
  /** Returns false and writes nothing if the key does not sort last (`append`), or exists (`noOverwrite`). */
  putSync(
    key: Uint8Array,
    value: Uint8Array,
    options?: { readonly append?: true; readonly noOverwrite?: true },
  ): boolean
  removeSync(key: Uint8Array): boolean
  /**
   * `put` and `remove` run on the lmdb-js writer thread, as part of the enclosing {@link NativeRoot.batch}.
   */
  put(key: Uint8Array, value: Uint8Array): unknown
  remove(key: Uint8Array): unknown
  getStats(): NativeStats
  /** Stops using the current read transaction, which all databases share, for new reads. */
  resetReadTxn(): void
  /** Deletes the database and closes this handle, even if the transaction then aborts. */
  dropSync(): void
  /** Closes at once, except for a root that has had a {@link NativeRoot.batch}. */
  close(): Promise<void>
}

interface NativeStats {
  readonly entryCount: number
  readonly pageSize: number
}

export interface NativeRoot extends NativeDatabase {
  readonly env: {
    info(): { readonly mapSize: number; readonly lastPageNumber: number; readonly lastTxnId: number }
  }
  openDB(options: { readonly name: string; readonly create: boolean }): NativeDatabase | undefined
  transactionSync(work: () => void): void
  /** Commits the writes queued by `work` as one transaction. Resolves when it is durable. */
  batch(work: () => void): Promise<unknown>
  useReadTransaction(): NativeTransaction
}

/** Options that pass keys and values through as raw bytes. */
const binary = { encoding: 'binary', keyEncoding: 'binary', cache: false } as const

/** Options that submit each batch as a unit, instead of after a tick or a number of writes. */
const explicitBatching = { eventTurnBatching: false, batchStartThreshold: 2 ** 31 } as const

/** lmdb-js checks its cached free list in every commit, in quadratic time. Its default allows for seconds. */
const maxCachedFreeRanges = 2000
/**
 * How much of the free list lmdb-js searches for adjacent pages, before it extends the file instead. A long
 * search takes quadratic time, and is repeated in every commit.
 *
 * - `small` is for logs. Their commits block the event loop, and their values need no adjacent pages.
 * - `large`, the default of lmdb-js, is for a key-value store. With a short search, its large values would
 *   make the file grow without limit. It commits on a separate thread, so it can afford the time.
 */
const maxLoadedFreeRanges = { small: 1000, large: 50_000 } as const
/** Initial map size. lmdb-js enlarges the map automatically. */
const mapBytes = 2 ** 34
/** Maximum number of open named databases per environment. */
export const maxDatabases = 1024
/** Maximum number of closed logs whose garbage one transaction deletes. Each needs a handle meanwhile. */
export const maxBorrowedDatabases = 64
/** The catalog needs one too. */
const internalHandles = maxBorrowedDatabases + 1
/** Tools open all logs of a view at once, including those that the owner keeps closed. */
const maxDatabasesOfView = 65_536
/** The name of the catalog. It is not a valid name for any other, and sorts after all valid ones. */
export const catalogName = '~catalog'

interface RootOptions {
  readonly readOnly?: boolean
  /** Whether it has many values that need adjacent pages. */
  readonly hasLargeValues?: boolean
}

/**
 * Opens the environment with every commit flushed. Unflushed commits are unsafe: they reuse pages that the
 * last durable meta page still references, so a power failure can destroy old data (observed on ext4).
 *
 * @throws {FeatureDisabledError} If the host has no lmdb binary or limits the address space.
 */
export function openRoot(
  directory: string,
  { readOnly = false, hasLargeValues = false }: RootOptions = {},
): NativeRoot {
  // If lmdb-js cannot enlarge the map, it reports intact pages as corrupt.
  if (maxAddressSpace() !== Number.POSITIVE_INFINITY)
    throw new FeatureDisabledError(
      'lmdb',
      'Cannot open LMDB with a limited address space. Set "ulimit -v" to unlimited',
    )
  const options = {
    path: directory,
    noSubdir: false,
    permissionsMode: privateFileMode,
    overlappingSync: false,
    maxDbs: (readOnly ? maxDatabasesOfView : maxDatabases) + internalHandles,
    maxFreeSpaceToLoad: maxLoadedFreeRanges[hasLargeValues ? 'large' : 'small'],
    maxFreeSpaceToRetain: maxCachedFreeRanges,
    ...explicitBatching,
  }
  return load().open({ ...binary, ...options, mapSize: mapBytes, readOnly })
}

/** Opens a named database. Returns `undefined` if it does not exist and `create` is false. */
export function openNamed(root: NativeRoot, name: string, create = false): NativeDatabase | undefined {
  // Inside a write transaction, opening ends the current read transaction, even if it is still in use.
  root.resetReadTxn()
  const database = lookUp(root, () => root.openDB({ ...binary, name, create }))
  // lmdb-js keeps every handle in a global map, which would grow with each retired log.
  const { allDbs } = load()
  for (const [key, value] of allDbs) if (value === database) allDbs.delete(key)
  return database
}

/** Looks a database up without opening it. */
export function hasDatabase(root: NativeRoot, name: string): boolean {
  return lookUp(root, () => root.getBinaryFast(Buffer.from(`${name}\0`))) !== undefined
}

/** Returns the names of all databases, sorted. */
export function listDatabaseNames(root: NativeRoot): string[] {
  // lmdb-js terminates names with NUL. The key that starts with NUL is the marker record.
  // The default start is a Buffer that lmdb-js keeps in Node's pool, where it can be detached.
  const keys = root.getKeys({ start: Uint8Array.of(0) })
  const names = lookUp(root, () => Array.from(keys, (key) => Buffer.from(key).toString().replace(/\0$/, '')))
  return names.filter((name) => !name.startsWith('\0') && name !== catalogName).sort()
}

/** A damaged page spoils the shared read transaction. Without a new one, intact databases would seem corrupt too. */
function lookUp<T>(root: NativeRoot, read: () => T): T {
  try {
    return read()
  } catch (error) {
    root.resetReadTxn()
    throw error
  }
}

function load(): { open(options: object): NativeRoot; readonly allDbs: Map<string, unknown> } {
  try {
    return requireInstalled('lmdb') as ReturnType<typeof load>
  } catch (cause) {
    if (cause instanceof FeatureDisabledError) throw cause
    const message =
      'Cannot load lmdb. Reinstall it on this host without --omit=optional, or run ' +
      `"npm rebuild lmdb --build-from-source". Cause: ${messageOf(cause)}`
    throw new FeatureDisabledError('lmdb', message, { cause })
  }
}
