/**
 * A log in a named database of an LMDB environment.
 *
 * Staged commits wait in a {@link Batch}, which reads consult first, and share one transaction (group commit).
 * LMDB deletes one key at a time, so a trim or truncation only moves the cursor, and each transaction deletes a
 * few of the entries outside it:
 *
 *     storedFrom        first            end         staleEnd
 *         |   trimmed     |     live      |   stale     |
 */
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import {
  decodeFrame,
  encodeFrame,
  formatFrameError,
  frameOverheadBytes,
  frameVersion,
  storedChecksum,
} from '../../../base/codec/index.ts'
import {
  ClosedError,
  CorruptionError,
  type Durability,
  FormatVersionError,
  hitSite,
  InvalidArgumentError,
  LogNotFoundError,
  nextTurn,
  toReadError,
  WriteFailedError,
} from '../../../base/index.ts'
import {
  bytesToFree,
  type LmdbDatabase,
  LmdbEnvironment,
  type LmdbView,
  NoSpaceError,
  type SpaceEstimate,
  type StagedChanges,
  type Transaction,
  type TransactionSites,
  toCorruptionError,
} from '../../lmdb/index.ts'
import { describeReadError } from '../audit.ts'
import type { BackendStats, LogBackend, LogWrites } from '../backend.ts'
import { type Cursor, emptyCursor, isValidCursor } from '../cursor.ts'
import type { AuditFinding } from '../log-store.ts'
import {
  cursorKey,
  decodeCursor,
  encodeCursor,
  entryKey,
  entryKeyRange,
  indexOfKey,
  isMetaKey,
  metaKey,
  metaKeyRange,
  metaNameOf,
  type StoredCursor,
  writeEntryKey,
} from '../records.ts'
import { Batch, bytesPerBatch } from './batch.ts'

const everyKey = { from: new Uint8Array(1), to: new Uint8Array(16).fill(0xff) } as const
const noLimit = Number.MAX_SAFE_INTEGER

/** Bounds the deletion of trimmed or of stale entries, which takes time, and space in the free list. */
interface RemovalLimit {
  readonly entries: number
  readonly bytes: number
}

/** What a transaction deletes, in addition to as much as it appends. */
const removedPerCommit: RemovalLimit = { entries: 16, bytes: 2 * 1024 * 1024 }
/** What it deletes to reclaim space on a full disk. */
const removedWhenFull: RemovalLimit = { entries: 10_000, bytes: 32 * 1024 * 1024 }

interface OpenOptions {
  /** The log's name in errors. */
  readonly name: string
  readonly create: boolean
  readonly failpoints?: FailpointRegistry | undefined
  /** Called once, when the log is closed. */
  readonly release: () => void
}

interface LmdbBackendDeps extends OpenOptions {
  readonly environment: Pick<
    LmdbEnvironment,
    'stamps' | 'isPoisoned' | 'assertUsable' | 'writeSync' | 'stage' | 'unstage' | 'flushSync' | 'stats'
  >
  readonly database: LmdbDatabase
  readonly databaseName: string
}

/** The state after a transaction. */
interface Stored {
  readonly cursor: StoredCursor
  /** The checksum of the metadata that is actually stored. */
  readonly metaChecksum: number
  /** No entry is stored below this index. */
  readonly storedFrom: number
}

interface Staged extends StagedChanges {
  readonly batch: Batch
  /** Resolves once the current turn of the event loop has staged all of its commits. */
  turnEnded?: Promise<void>
}

/** The open logs of each environment, whose trimmed and stale entries take space from all of them. */
const openLogs = new WeakMap<LmdbBackendDeps['environment'], Set<LmdbBackend>>()

export class LmdbBackend implements LogBackend {
  readonly name: string
  readonly #deps: LmdbBackendDeps
  readonly #sites: TransactionSites
  #stored: Stored = { cursor: { ...emptyCursor, staleEnd: 0 }, metaChecksum: 0, storedFrom: 0 }
  /** The checksum of each stored metadata value, so that a page that is damaged later cannot hide or revert it. */
  readonly #metaChecksums = new Map<string, number>()
  #salt = 0
  #staged: Staged | undefined
  #isReleased = false
  #areKeysAudited = false
  #lastStats: BackendStats | undefined

  /**
   * Opens the log in the database `databaseName`, and checks that it is the latest state of that log.
   *
   * @throws {LogNotFoundError} If the log does not exist and `create` is false.
   * @throws {CorruptionError} If the log is lost or outdated, or its cursor is corrupt.
   */
  static open(
    environment: LmdbEnvironment | LmdbView,
    databaseName: string,
    options: OpenOptions,
  ): LmdbBackend {
    const { name, create } = options
    try {
      let database = environment.openDatabase(databaseName, { create: false })
      const stamp = environment.stamps.get(databaseName)
      const isNew = stamp === undefined && !isLog(database)
      // An empty database is accepted, because a crash during the creation of a log can leave one.
      if (isNew && database?.keys(everyKey, 1).length)
        throw new InvalidArgumentError(
          'name',
          `The database "${databaseName}" in ${environment.directory} is not a log. Check the name`,
        )
      if (isNew && !create)
        throw new LogNotFoundError(
          name,
          `Log "${databaseName}" not found in ${environment.directory}. Check the name, or pass \`create: true\` on the first start`,
        )
      if (isNew) database = environment.openDatabase(databaseName, { create })
      if (database === undefined) throw new CorruptionError({ log: name }, 'its database is missing')
      const backend = new LmdbBackend({ ...options, environment, database, databaseName })
      if (isNew) backend.#initialize()
      else backend.#recover(stamp)
      // Seal a log of an earlier version now, because an idle one might not be written for a long time.
      if (!isNew && stamp === undefined && environment instanceof LmdbEnvironment)
        backend.#commit({ log: name, operation: 'open' }, backend.#newBatch(), removedPerCommit)
      openLogs.set(environment, (openLogs.get(environment) ?? new Set()).add(backend))
      return backend
    } catch (error) {
      throw toCorruptionError(name, error)
    }
  }

  private constructor(deps: LmdbBackendDeps) {
    this.name = deps.name
    this.#deps = deps
    this.#sites = {
      failpoints: deps.failpoints,
      before: 'log.commit.before',
      inside: 'log.commit.inside',
      after: 'log.commit.after',
    }
  }

  #initialize(): void {
    const transaction = { log: this.name, operation: 'create', bytes: bytesPerBatch, contiguousBytes: 0 }
    this.#salt = this.#deps.environment.stamps.last >>> 0
    this.#commit(transaction, this.#newBatch(), removedPerCommit)
  }

  #recover(stamp: number | undefined): void {
    const cursor = this.#readCursor()
    const { seal } = cursor
    if (seal?.stamp !== stamp) {
      const detail = `the cursor has stamp ${seal?.stamp ?? 'none'}, but that of the last commit is ${stamp ?? 'missing'}`
      throw new CorruptionError({ log: this.name }, detail)
    }
    this.#salt = seal?.salt ?? 0
    const { database } = this.#deps
    let metaChecksum = 0
    for (const key of database.keys(metaKeyRange, noLimit)) {
      const checksum = storedChecksum(database.peek(key) ?? Uint8Array.of())
      this.#metaChecksums.set(metaNameOf(key), checksum)
      metaChecksum = xor(metaChecksum, checksum)
    }
    this.#stored = { cursor, metaChecksum, storedFrom: 0 }
    if (seal === undefined) return
    // If a damaged key or value explains a difference, reading it fails, and the rest stays readable.
    if (metaChecksum !== seal.metaChecksum && this.auditKeys().length === 0)
      throw new CorruptionError({ log: this.name }, 'a metadata key is missing or outdated')
    const index = cursor.end - 1
    if (this.#lastChecksum(cursor) === seal.lastChecksum) return
    const frame = database.peek(entryKey(index))
    if (frame !== undefined && decodeFrame(entryKey(index), frame, this.#salt).error === undefined)
      throw new CorruptionError({ log: this.name, index }, `entry ${index} is an outdated version`)
  }

  /** Returns the checksum that the last entry has in the current transaction, or 0. */
  #lastChecksum({ first, end }: Cursor): number {
    const frame = first < end ? this.#deps.database.peek(entryKey(end - 1)) : undefined
    return frame === undefined ? 0 : storedChecksum(frame)
  }

  #newBatch(): Batch {
    return new Batch(this.#stored.cursor, this.#salt)
  }

  get isPoisoned(): boolean {
    return this.#deps.environment.isPoisoned
  }

  get undurableFrom(): number {
    return this.#staged?.batch.undurableFrom ?? Number.POSITIVE_INFINITY
  }

  assertUsable(operation: string): void {
    if (this.#isReleased) throw new ClosedError('store', this.name, { operation })
    this.#deps.environment.assertUsable(this.name, operation)
  }

  loadCursor(): Cursor {
    const { first, denseFrom, end, floor } = this.#readCursor()
    return this.#staged?.batch.cursor ?? { first, denseFrom, end, floor }
  }

  #readCursor(): StoredCursor {
    const payload = this.#load(cursorKey, undefined, 'the cursor')
    const cursor = payload && decodeCursor(payload)
    if (cursor && isValidCursor(cursor)) return cursor
    throw new CorruptionError(
      { log: this.name, actualBytes: payload?.length },
      payload === undefined ? 'the cursor is missing' : 'the cursor is invalid',
    )
  }

  entry(index: number): Uint8Array | undefined {
    const staged = this.#staged?.batch.entries.get(index)
    if (staged === undefined && this.#isStale(index)) return undefined
    return this.#load(entryKey(index), index, `entry ${index}`, staged)
  }

  meta(key: string): Uint8Array | undefined {
    const staged = this.#staged?.batch.meta.get(key)
    if (staged === undefined && this.#staged?.batch.meta.has(key)) return undefined
    const frame = staged ?? this.#deps.database.peek(metaKey(key))
    if (staged === undefined && (frame && storedChecksum(frame)) !== this.#metaChecksums.get(key))
      throw new CorruptionError(
        { log: this.name },
        `metadata "${key}" is missing or has an unexpected checksum`,
      )
    if (frame !== undefined) return this.#load(metaKey(key), undefined, `metadata "${key}"`, frame)
    this.#assertKeysIntact()
    return undefined
  }

  /**
   * Audits the keys, so that a corrupt key is not mistaken for a vote that was never cast. One successful
   * audit is enough, because this process writes all later keys.
   */
  #assertKeysIntact(): void {
    if (this.#areKeysAudited) return
    const [error] = this.auditKeys()
    if (error) throw new CorruptionError({ log: this.name }, 'detail' in error ? error.detail : error.kind)
    this.#areKeysAudited = true
  }

  /** Ignores staged commits, because only read-only views list their keys. */
  metaKeys(): string[] {
    return this.#deps.database.keys(metaKeyRange, noLimit, metaNameOf)
  }

  storedIndexes(from: number, to: number, limit: number): number[] {
    const batch = this.#staged?.batch
    const kept = this.#indexesOnDisk(from, Math.min(to, this.#keptEnd), limit)
    const staged = [...(batch?.entries.keys() ?? [])].filter((index) => from <= index && index < to)
    // A healthy log has nothing there, which the audit checks.
    const beyond = this.#indexesOnDisk(Math.max(from, this.#stored.cursor.staleEnd), to, limit)
    return [...kept, ...staged, ...beyond].slice(0, limit)
  }

  lastStoredIndex(): number | undefined {
    const lastBelow = (to: Uint8Array): number | undefined => {
      for (const key of this.#deps.database.keysDescending({ ...entryKeyRange, to }))
        return this.#decodeIndex(key)
      return undefined
    }
    const last = lastBelow(entryKeyRange.to)
    return last !== undefined && this.#isStale(last) ? lastBelow(entryKey(this.#keptEnd)) : last
  }

  stage(writes: LogWrites, operation: string, durability: Durability): void {
    const { environment } = this.#deps
    if (durability === 'background') {
      const staged = this.#staged ?? this.#createStaged()
      const { bytes } = this.#estimate(staged.batch, writes)
      if (environment.stage({ log: this.name, operation, sites: this.#sites, bytes }, staged)) {
        staged.batch.add(writes)
        this.#staged = staged
        return
      }
    }
    const transaction = { log: this.name, operation, sites: this.#sites }
    // In a transaction of its own, the commit can be rejected without affecting those that are visible.
    environment.flushSync(transaction)
    const batch = this.#newBatch()
    const isSmall = writes.runs.length === 0 && isSmallChange(writes.meta, 2)
    const alone = { ...transaction, ...this.#estimate(batch, writes), isSmall }
    batch.add(writes)
    try {
      this.#commit(alone, batch, removedPerCommit)
    } catch (error) {
      const isFull = error instanceof WriteFailedError && error.cause instanceof NoSpaceError
      const collectable = [...(openLogs.get(environment) ?? [])].filter((log) => log.#hasGarbage)
      if (!isFull || collectable.length === 0) throw error
      const collection = { ...transaction, ...estimateFreeing(removedWhenFull.bytes) }
      // Commit twice, because LMDB reuses a page only two commits after freeing it.
      for (const log of [...collectable, ...collectable])
        log.#commit(collection, log.#newBatch(), removedWhenFull)
      this.#commit(alone, batch, removedPerCommit)
    }
  }

  /** Describes the transaction that deletes the whole log. */
  removal(): Transaction {
    const estimate = estimateFreeing(this.#deps.database.sizeBytes())
    return { log: this.name, operation: 'remove', sites: this.#sites, ...estimate }
  }

  canDefer(meta: LogWrites['meta']): boolean {
    return isSmallChange(meta, 1)
  }

  flushSync(operation: string): void {
    this.#deps.environment.flushSync({ log: this.name, operation })
  }

  async flush(operation: string): Promise<void> {
    const staged = this.#staged
    if (staged === undefined) return
    staged.turnEnded ??= nextTurn()
    await staged.turnEnded
    if (this.#staged !== staged) return
    if (!this.#isReleased) return this.flushSync(operation)
    const cause = new Error('the log was closed without a flush')
    throw new WriteFailedError({ log: this.name, operation, cause, reason: 'other', inDoubt: true })
  }

  auditKeys(): AuditFinding[] {
    const findings: AuditFinding[] = []
    for (const key of this.#deps.database.keys({ from: everyKey.from, to: metaKeyRange.from }, noLimit)) {
      if (key.length !== 1 || key[0] !== cursorKey[0]) findings.push(malformed(key))
    }
    for (const key of this.#deps.database.keys(metaKeyRange, noLimit)) {
      if (!isMetaKey(key)) findings.push(malformed(key))
      const detail = describeReadError(() => this.#load(key, undefined, `metadata "${metaNameOf(key)}"`))
      if (detail !== undefined) findings.push({ kind: 'corrupt', index: undefined, detail })
    }
    for (const key of this.#deps.database.keys({ from: entryKeyRange.to, to: everyKey.to }, noLimit)) {
      findings.push(malformed(key))
    }
    return findings
  }

  stats(): BackendStats {
    try {
      this.#lastStats = this.#deps.environment.stats()
    } catch (error) {
      // A poisoned environment may fail to report statistics. Fall back to the last known values.
      if (error instanceof ClosedError || !this.isPoisoned || this.#lastStats === undefined) throw error
    }
    return this.#lastStats
  }

  end(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    if (this.#staged !== undefined) this.#deps.environment.unstage(this.#staged)
    openLogs.get(this.#deps.environment)?.delete(this)
    this.#deps.release()
  }

  /** The end of the entries on disk that have not been truncated. */
  get #keptEnd(): number {
    return this.#staged?.batch.keptEnd ?? this.#stored.cursor.end
  }

  get #hasGarbage(): boolean {
    const { cursor, storedFrom } = this.#stored
    return storedFrom < cursor.first || cursor.end < cursor.staleEnd
  }

  /** Returns the stale entries from `keptEnd` on that the log grows over. They would show through a hole. */
  #staleWithin({ first, end }: Cursor, keptEnd: number): number[] {
    return this.#indexesOnDisk(Math.max(first, keptEnd), Math.min(end, this.#stored.cursor.staleEnd), noLimit)
  }

  #isStale(index: number): boolean {
    return this.#keptEnd <= index && index < this.#stored.cursor.staleEnd
  }

  #indexesOnDisk(from: number, to: number, limit: number): number[] {
    if (from >= to) return []
    const lower = from === 0 ? entryKeyRange.from : entryKey(from)
    const upper = to >= Number.MAX_SAFE_INTEGER ? entryKeyRange.to : entryKey(to)
    return this.#deps.database.keys({ from: lower, to: upper }, limit, (key) => this.#decodeIndex(key))
  }

  /** Estimates the file space for adding `writes` to `batch`. */
  #estimate(batch: Batch, writes: LogWrites): { bytes: number; contiguousBytes: number } {
    try {
      const stale = this.#staleWithin(writes.cursor, Math.min(batch.cursor.end, writes.truncateFrom))
      const freeListBytes = stale.reduce((sum, index) => sum + bytesToFree(this.#sizeOf(index)), 0)
      const { bytes, contiguousBytes } = batch.estimate(writes)
      // A short free list fits in one page.
      return {
        bytes: bytes + freeListBytes,
        contiguousBytes: contiguousBytes + (freeListBytes > 4096 ? freeListBytes : 0),
      }
    } catch (error) {
      throw toReadError(this.name, error)
    }
  }

  #sizeOf(index: number): number {
    return this.#deps.database.peek(entryKey(index))?.length ?? 0
  }

  #createStaged(): Staged {
    const batch = this.#newBatch()
    let stored = this.#stored
    return {
      batch,
      write: () => {
        stored = this.#write(batch, removedPerCommit)
      },
      committed: () => {
        hitSite(this.#deps.failpoints, this.#sites.after)
        this.#committed(batch, stored)
        this.#staged = undefined
      },
    }
  }

  #commit(transaction: Transaction, batch: Batch, limit: RemovalLimit): void {
    let stored = this.#stored
    this.#deps.environment.writeSync(transaction, () => {
      stored = this.#write(batch, limit)
    })
    this.#committed(batch, stored)
  }

  #committed(batch: Batch, stored: Stored): void {
    this.#stored = stored
    for (const [name, frame] of batch.meta) {
      if (frame === undefined) this.#metaChecksums.delete(name)
      else this.#metaChecksums.set(name, storedChecksum(frame))
    }
  }

  /** Writes `batch` inside a transaction, and deletes some of the stale and the trimmed entries. */
  #write(batch: Batch, limit: RemovalLimit): Stored {
    const { environment, database, databaseName } = this.#deps
    const { first, denseFrom, end, floor } = batch.cursor
    const { staleEnd } = this.#stored.cursor
    for (const index of this.#staleWithin(batch.cursor, batch.keptEnd)) database.remove(entryKey(index))
    const hasStale = this.#indexesOnDisk(end, staleEnd, 1).length > 0
    const metaChecksum = this.#writeMeta(batch)
    const key = entryKey(0)
    for (const [index, frame] of batch.entries) {
      if (index < first || database.insert(writeEntryKey(key, index), frame, !hasStale)) continue
      const description = `cannot append entry ${index} because an equal or greater key exists`
      throw new CorruptionError({ log: this.name, index }, description)
    }
    const stamp = environment.stamps.set(databaseName)
    const seal = { stamp, salt: this.#salt, metaChecksum, lastChecksum: this.#lastChecksum(batch.cursor) }
    // List the fields, because in V8 a spread with further fields costs as much as several inserts.
    const cursor = { first, denseFrom, end, floor, staleEnd: hasStale ? staleEnd : end, seal }
    database.put(cursorKey, encodeFrame(cursorKey, encodeCursor(cursor)))
    const removed = { entries: limit.entries + batch.entries.size, bytes: limit.bytes + batch.entryBytes }
    this.#remove(end, cursor.staleEnd, removed)
    return { cursor, metaChecksum, storedFrom: this.#remove(this.#stored.storedFrom, first, removed) }
  }

  /** Returns the new checksum of all metadata. */
  #writeMeta(batch: Batch): number {
    const { database } = this.#deps
    let checksum = this.#stored.metaChecksum
    for (const [name, frame] of batch.meta) {
      checksum = xor(xor(checksum, this.#metaChecksums.get(name)), frame && storedChecksum(frame))
      if (frame === undefined) database.remove(metaKey(name))
      else database.put(metaKey(name), frame)
    }
    return checksum
  }

  /** Deletes entries in `[from, to)` until it reaches `limit`. Returns the index at which to resume. */
  #remove(from: number, to: number, limit: RemovalLimit): number {
    const indexes = this.#indexesOnDisk(from, to, limit.entries)
    let bytes = 0
    for (const index of indexes) {
      const size = this.#sizeOf(index)
      if (bytes >= limit.bytes || (size > limit.bytes && !this.#hasSpare(bytesToFree(size)))) return index
      bytes += size
      this.#deps.database.remove(entryKey(index))
    }
    return indexes.length < limit.entries ? to : (indexes.at(-1) ?? 0) + 1
  }

  #hasSpare(bytes: number): boolean {
    const { sizeBytes, usedBytes } = this.#deps.environment.stats()
    return sizeBytes - usedBytes >= bytes
  }

  #load(
    key: Uint8Array,
    index: number | undefined,
    description: string,
    frame?: Uint8Array,
  ): Uint8Array | undefined {
    const stored = frame ?? this.#deps.database.peek(key)
    if (stored === undefined) return undefined
    const storedBytes = stored.length
    const { payload, error } = decodeFrame(key, stored, key === cursorKey ? 0 : this.#salt)
    if (error === undefined) return payload
    if (error.kind === 'version')
      throw new FormatVersionError(this.name, error.found, frameVersion, description)
    throw new CorruptionError(
      {
        log: this.name,
        index,
        expectedBytes: error.kind === 'truncated' ? error.expectedBytes : undefined,
        actualBytes: storedBytes,
      },
      `${description}, ${storedBytes} bytes with its frame, has ${formatFrameError(error)}`,
    )
  }

  #decodeIndex(key: Uint8Array): number {
    const index = indexOfKey(key)
    if (index !== undefined) return index
    throw new CorruptionError(
      { log: this.name, expectedBytes: 9, actualBytes: key.length },
      `entry key ${Buffer.from(key).toString('hex')} is malformed: expected 9 bytes that encode an index below 2^53, found ${key.length} bytes`,
    )
  }
}

/** Estimates a transaction that only deletes `bytes` of a log. The free list records them in one value. */
function estimateFreeing(bytes: number): SpaceEstimate {
  const contiguousBytes = bytesToFree(bytes)
  return { bytes: bytesPerBatch + contiguousBytes, contiguousBytes, isSmall: true }
}

/** Returns the name for errors and metrics, which tells logs of the same name in two environments apart. */
export function nameIn({ directory }: LmdbEnvironment | LmdbView, name: string): string {
  return `${directory}#${String(name)}`
}

/** Recognizes a log without a stamp. Its cursor and the records after it each suffice, in case one is damaged. */
export function isLog(database: LmdbDatabase | undefined): boolean {
  const cursor = database?.peek(cursorKey)
  if (cursor !== undefined && decodeCursor(cursor.subarray(frameOverheadBytes)) !== undefined) return true
  const isFramed = (key: Uint8Array): boolean =>
    decodeFrame(key, database?.peek(key) ?? Uint8Array.of()).error === undefined
  return database?.keys({ from: cursorKey, to: entryKeyRange.to }, 2).some(isFramed) ?? false
}

/** Adds a checksum to the checksum of a set, or removes it. */
function xor(combined: number, checksum = 0): number {
  return (combined ^ checksum) >>> 0
}

function malformed(key: Uint8Array): AuditFinding {
  return { kind: 'malformedKey', detail: `key ${Buffer.from(key).toString('hex')} is not a valid log key` }
}

/**
 * Returns whether `meta` fits in `shares` shares of the file's reserve. The reserve has one share for
 * deferred changes and one for a vote.
 */
function isSmallChange(meta: LogWrites['meta'], shares: number): boolean {
  let bytes = 0
  for (const value of meta.values()) bytes += value?.length ?? 0
  return meta.size <= 8 * shares && bytes <= 32 * 1024 * shares
}
