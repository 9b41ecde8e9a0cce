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
import { setImmediate } from 'node:timers/promises'
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  ClosedError,
  CorruptionError,
  type Durability,
  FormatVersionError,
  hitSite,
  WriteFailedError,
} from '../../base/index.ts'
import { decodeFrame, encodeFrame, formatFrameError, frameVersion } from '../../codec/index.ts'
import {
  bytesToFree,
  type LmdbDatabase,
  type LmdbEnvironment,
  NoSpaceError,
  type StagedChanges,
  type Transaction,
  type TransactionSites,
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

interface LmdbBackendDeps {
  readonly name: string
  readonly environment: Pick<
    LmdbEnvironment,
    'isPoisoned' | 'assertUsable' | 'writeSync' | 'stage' | 'unstage' | 'flushSync' | 'stats'
  >
  readonly database: LmdbDatabase
  readonly failpoints: FailpointRegistry | undefined
  /** Called once, when the log is closed. */
  readonly release: () => void
}

/** The state after a transaction. */
interface Stored {
  readonly cursor: StoredCursor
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
  #stored: Stored = { cursor: { ...emptyCursor, staleEnd: 0 }, storedFrom: 0 }
  #staged: Staged | undefined
  #isReleased = false
  #areKeysAudited = false
  #lastStats: BackendStats | undefined

  constructor(deps: LmdbBackendDeps) {
    this.name = deps.name
    this.#deps = deps
    openLogs.set(deps.environment, (openLogs.get(deps.environment) ?? new Set()).add(this))
    this.#sites = {
      failpoints: deps.failpoints,
      before: 'log.commit.before',
      inside: 'log.commit.inside',
      after: 'log.commit.after',
    }
  }

  /** Whether the database has no keys, which means that it was created but never initialized. */
  get isUninitialized(): boolean {
    return this.#deps.database.keys(everyKey, 1).length === 0
  }

  /** Writes the cursor of a new log. Durable when it returns. */
  initialize(): void {
    this.#deps.environment.writeSync({ log: this.name, operation: 'create', bytes: bytesPerBatch }, () =>
      this.#putCursor(this.#stored.cursor),
    )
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
    const payload = this.#load(cursorKey, undefined, 'the cursor')
    const cursor = payload && decodeCursor(payload)
    if (cursor && isValidCursor(cursor)) {
      this.#stored = { ...this.#stored, cursor }
      const { staleEnd: _, ...bounds } = cursor
      return this.#staged?.batch.cursor ?? bounds
    }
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
    const payload = this.#load(metaKey(key), undefined, `metadata "${key}"`, staged)
    if (payload === undefined) this.#assertKeysIntact()
    return payload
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
    return this.#deps.database
      .keys(metaKeyRange, noLimit)
      .map((key) => Buffer.from(key.subarray(1)).toString())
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
    const transaction = { log: this.name, operation, sites: this.#sites }
    if (durability === 'background') {
      const staged = this.#staged ?? this.#createStaged()
      if (environment.stage({ ...transaction, bytes: this.#bytesToAdd(staged.batch, writes) }, staged)) {
        staged.batch.add(writes)
        this.#staged = staged
        return
      }
    }
    // In a transaction of its own, the commit can be rejected without affecting those that are visible.
    environment.flushSync(transaction)
    const batch = new Batch(this.#stored.cursor)
    const bytes = this.#bytesToAdd(batch, writes)
    const isSmall = writes.runs.length === 0 && isSmallChange(writes.meta, 2)
    batch.add(writes)
    try {
      this.#commit({ ...transaction, bytes, isSmall }, batch, removedPerCommit)
    } catch (error) {
      const isFull = error instanceof WriteFailedError && error.cause instanceof NoSpaceError
      const collectable = [...(openLogs.get(environment) ?? [])].filter((log) => log.#hasGarbage)
      if (!isFull || collectable.length === 0) throw error
      const collection = { ...transaction, bytes: bytesPerBatch, isSmall: true }
      // Commit twice, because LMDB reuses a page only two commits after freeing it.
      for (const log of [...collectable, ...collectable])
        log.#commit(collection, new Batch(log.#stored.cursor), removedWhenFull)
      this.#commit({ ...transaction, bytes, isSmall }, batch, removedPerCommit)
    }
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
    staged.turnEnded ??= setImmediate()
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
      const detail = describeReadError(() =>
        this.#load(key, undefined, `metadata "${Buffer.from(key.subarray(1)).toString()}"`),
      )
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
  #bytesToAdd(batch: Batch, writes: LogWrites): number {
    const stale = this.#staleWithin(writes.cursor, Math.min(batch.cursor.end, writes.truncateFrom))
    return stale.reduce((sum, index) => sum + bytesToFree(this.#sizeOf(index)), batch.bytesToAdd(writes))
  }

  #sizeOf(index: number): number {
    return this.#deps.database.peek(entryKey(index))?.length ?? 0
  }

  #createStaged(): Staged {
    const batch = new Batch(this.#stored.cursor)
    let stored = this.#stored
    return {
      batch,
      write: () => {
        stored = this.#write(batch, removedPerCommit)
      },
      committed: () => {
        hitSite(this.#deps.failpoints, this.#sites.after)
        this.#stored = stored
        this.#staged = undefined
      },
    }
  }

  #commit(transaction: Transaction, batch: Batch, limit: RemovalLimit): void {
    let stored = this.#stored
    this.#deps.environment.writeSync(transaction, () => {
      stored = this.#write(batch, limit)
    })
    this.#stored = stored
  }

  /** Writes `batch` inside a transaction, and deletes some of the stale and the trimmed entries. */
  #write(batch: Batch, limit: RemovalLimit): Stored {
    const { database } = this.#deps
    const { first, end } = batch.cursor
    const { staleEnd } = this.#stored.cursor
    for (const index of this.#staleWithin(batch.cursor, batch.keptEnd)) database.remove(entryKey(index))
    const hasStale = this.#indexesOnDisk(end, staleEnd, 1).length > 0
    const cursor = { ...batch.cursor, staleEnd: hasStale ? staleEnd : end }
    this.#putCursor(cursor)
    for (const [name, frame] of batch.meta) {
      if (frame === undefined) database.remove(metaKey(name))
      else database.put(metaKey(name), frame)
    }
    const key = entryKey(0)
    for (const [index, frame] of batch.entries) {
      if (index < first || database.insert(writeEntryKey(key, index), frame, !hasStale)) continue
      const description = `cannot append entry ${index} because an equal or greater key exists`
      throw new CorruptionError({ log: this.name, index }, description)
    }
    const removed = { entries: limit.entries + batch.entries.size, bytes: limit.bytes + batch.entryBytes }
    this.#remove(end, cursor.staleEnd, removed)
    return { cursor, storedFrom: this.#remove(this.#stored.storedFrom, first, removed) }
  }

  /** Deletes entries in `[from, to)` until it reaches `limit`. Returns the index at which to resume. */
  #remove(from: number, to: number, limit: RemovalLimit): number {
    const indexes = this.#indexesOnDisk(from, to, limit.entries)
    let bytes = 0
    for (const index of indexes) {
      if (bytes >= limit.bytes) return index
      bytes += this.#sizeOf(index)
      this.#deps.database.remove(entryKey(index))
    }
    return indexes.length < limit.entries ? to : (indexes.at(-1) ?? 0) + 1
  }

  #putCursor(cursor: StoredCursor): void {
    this.#deps.database.put(cursorKey, encodeFrame(cursorKey, encodeCursor(cursor)))
  }

  #load(
    key: Uint8Array,
    index: number | undefined,
    description: string,
    staged?: Uint8Array,
  ): Uint8Array | undefined {
    const stored = staged ?? this.#deps.database.peek(key)
    if (stored === undefined) return undefined
    const storedBytes = stored.length
    const { payload, error } = decodeFrame(key, stored)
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
