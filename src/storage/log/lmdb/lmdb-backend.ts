/**
 * A log in a named database of an LMDB environment.
 *
 * Staged commits wait in a {@link Batch}, which reads consult first, and share one transaction (group commit).
 * A trim or truncation only moves the bounds. The environment's collector deletes the entries outside them later.
 */
import assert from 'node:assert/strict'
import type { FailpointRegistry } from '../../../../failpoints/index.ts'
import { decodeFrameInPlace, frameOverheadBytes } from '../../../base/codec/index.ts'
import {
  ClosedError,
  CorruptionError,
  type Durability,
  hitLikeSystemCall,
  InvalidArgumentError,
  LogNotFoundError,
  nextTurn,
  toReadError,
  WriteFailedError,
} from '../../../base/index.ts'
import {
  boundsKey,
  bytesToFree,
  digestOf,
  entryKey,
  entryKeyRange,
  indexOfKey,
  isLaterChunk,
  isMetaKey,
  keysOfEntries,
  type LmdbDatabase,
  LmdbEnvironment,
  type LmdbView,
  metaKey,
  metaKeyRange,
  metaNameOf,
  type Priority,
  peekFrame,
  putBounds,
  putFrame,
  readBounds,
  removeLaterChunks,
  type SpaceEstimate,
  type StagedChanges,
  type StoredBounds,
  type Transaction,
  type TransactionSites,
  toCorruptionError,
  toFrameError,
  writeEntryKey,
} from '../../lmdb/index.ts'
import { describeReadError } from '../audit.ts'
import {
  type BackendStats,
  type FlushFailure,
  type LogBackend,
  type LogWrites,
  viewWriteError,
} from '../backend.ts'
import { emptyBounds, isValidBounds, type LogBounds } from '../bounds.ts'
import type { AuditFinding } from '../log-store.ts'
import { Batch } from './batch.ts'

const everyKey = { from: new Uint8Array(1), to: new Uint8Array(16).fill(0xff) } as const
const noLimit = Number.MAX_SAFE_INTEGER

// The limits that decide how much of the reserve a change of metadata may use on a full disk.
/** A vote changes its size with the ID in it. Up to this size, that does not count as growth. */
const ordinaryVoteBytes = 64
/** A first vote is a value of this size, in a log with this many keys. */
const maxFirstVote = { bytes: 320, keys: 16 } as const
const maxGrownValueBytes = 4096
/** Deferred changes are copied in the transaction of the next vote, so they must be few. */
const maxDeferred = { keys: 8, bytes: 32 * 1024 } as const

interface OpenOptions {
  /** The log's name in errors. */
  readonly name: string
  readonly create: boolean
  readonly failpoints?: FailpointRegistry | undefined
  /** Called once, when the log is closed. */
  readonly release: () => void
}

interface LmdbBackendDeps extends OpenOptions {
  readonly environment: LmdbEnvironment | LmdbView
  readonly database: LmdbDatabase
  readonly databaseName: string
}

/** Identifies the stored version of a metadata value. */
interface MetaVersion {
  readonly digest: number
  /** The size of the value, without its frame. */
  readonly bytes: number
}

/** The effect of a transaction on the log. */
interface Written {
  readonly bounds: StoredBounds
  /** `undefined` is a deleted key. */
  readonly meta: ReadonlyMap<string, MetaVersion | undefined>
}

interface Staged extends StagedChanges {
  readonly batch: Batch
  /** Resolves once the current turn of the event loop has staged all of its commits. */
  turnEnded?: Promise<void>
  onDurable?: () => void
}

export class LmdbBackend implements LogBackend {
  readonly name: string
  readonly #deps: LmdbBackendDeps
  readonly #sites: TransactionSites
  /** The bounds of the last transaction. The collector may have changed their sequence number since. */
  #bounds: StoredBounds
  /** The version of each stored metadata value, so that a page that is damaged later cannot hide or revert it. */
  readonly #meta = new Map<string, MetaVersion>()
  #staged: Staged | undefined
  #isReleased = false
  #isMetaSuspect = false
  #areKeysAudited = false
  #lastStats: BackendStats | undefined

  /**
   * Opens the log in the database `databaseName`, and checks that it is the latest state of that log.
   *
   * @throws {LogNotFoundError} If the log does not exist and `create` is false.
   * @throws {CorruptionError} If the log is lost or outdated, or its bounds are corrupt.
   */
  static open(
    environment: LmdbEnvironment | LmdbView,
    databaseName: string,
    options: OpenOptions,
  ): LmdbBackend {
    const { name, create } = options
    try {
      let database = environment.findDatabase(databaseName)
      const kind = environment.catalog.get(databaseName)?.kind
      if (kind === 'application')
        throw new InvalidArgumentError(
          'name',
          `The database "${databaseName}" in ${environment.directory} is not a log. Check the name`,
        )
      if (kind === 'removed log' || (kind === undefined && database === undefined)) {
        if (!create || !(environment instanceof LmdbEnvironment))
          throw new LogNotFoundError(
            name,
            `Log "${databaseName}" not found in ${environment.directory}. Check the name, or pass \`create: true\` on the first start`,
          )
        database = createLog(environment, databaseName)
      }
      if (database === undefined) throw new CorruptionError({ log: name }, 'its database is missing')
      return new LmdbBackend({ ...options, environment, database, databaseName })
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
    this.#bounds = this.#readBounds()
    this.#recoverMeta()
    this.#checkLastEntry()
  }

  #recoverMeta(): void {
    let metaDigest = 0
    for (const key of this.#storedMetaKeys()) {
      const version = versionOf(peekFrame(this.#deps.database, key) ?? Uint8Array.of())
      this.#meta.set(metaNameOf(key), version)
      metaDigest = (metaDigest + version.digest) >>> 0
    }
    if (metaDigest === this.#bounds.integrity.metaDigest) return
    if (this.auditKeys().length === 0)
      throw new CorruptionError({ log: this.name }, 'a metadata key is missing or outdated')
    // The audit has found damage, which explains the digest mismatch. But another value may be outdated as
    // well, because an outdated page also holds chunks of earlier values. So the owner may still read
    // entries, but no metadata. Only a read-only view, as the tools use, may read the intact metadata.
    this.#isMetaSuspect = this.#deps.environment instanceof LmdbEnvironment
  }

  /** A missing or damaged last entry is reported when it is read, but an outdated one would look intact. */
  #checkLastEntry(): void {
    const { end, integrity } = this.#bounds
    const [index, frame] = [end - 1, this.#peekLastFrame(this.#bounds)]
    if (frame === undefined || digestOf(frame) === integrity.lastDigest) return
    if (decodeFrameInPlace(entryKey(index), frame, integrity.salt).error === undefined)
      throw new CorruptionError({ log: this.name, index }, `entry ${index} is an outdated version`)
  }

  #peekLastFrame({ first, end }: LogBounds): Uint8Array | undefined {
    return first < end ? peekFrame(this.#deps.database, entryKey(end - 1)) : undefined
  }

  #newBatch(): Batch {
    return new Batch(this.#bounds, this.#bounds.integrity.salt)
  }

  get id(): string {
    return `${this.#deps.environment.catalog.environmentId}-${this.#bounds.integrity.salt}`
  }

  get isPoisoned(): boolean {
    return this.#deps.environment.isPoisoned
  }

  get undurableFrom(): number {
    return this.#staged?.batch.undurableFrom ?? Number.POSITIVE_INFINITY
  }

  /** LMDB does not record what its last transaction has changed. */
  get unprovenFrom(): number | undefined {
    const { environment } = this.#deps
    return environment instanceof LmdbEnvironment || environment.isProvenDurable ? undefined : 0
  }

  assertUsable(operation: string): void {
    if (this.#isReleased) throw new ClosedError('store', this.name, { operation })
    this.#deps.environment.assertUsable(this.name, operation)
  }

  loadBounds(): LogBounds {
    const { first, denseFrom, end, floor } = this.#readBounds()
    return this.#staged?.batch.bounds ?? { first, denseFrom, end, floor }
  }

  #readBounds(): StoredBounds {
    const { environment, database, databaseName } = this.#deps
    const bounds = readBounds(database, this.name, environment.catalog.get(databaseName)?.commitSequence)
    if (isValidBounds(bounds)) return bounds
    throw new CorruptionError({ log: this.name }, 'the bounds are invalid')
  }

  entriesFrom(index: number): Uint8Array[] {
    const staged = this.#staged?.batch.entries.get(index)
    if (staged === undefined && this.#isStale(index)) return []
    const entry = this.#load(entryKey(index), index, `entry ${index}`, staged)
    return entry === undefined ? [] : [entry]
  }

  meta(key: string): Uint8Array | undefined {
    if (this.#isMetaSuspect) this.#assertKeysIntact()
    const staged = this.#staged?.batch.meta.get(key)
    if (staged === undefined && this.#staged?.batch.meta.has(key)) return undefined
    const frame = staged ?? peekFrame(this.#deps.database, metaKey(key))
    if (staged === undefined && (frame && digestOf(frame)) !== this.#meta.get(key)?.digest)
      throw new CorruptionError(
        { log: this.name },
        `metadata "${key}" is missing or has an unexpected checksum`,
      )
    const value = frame && this.#load(metaKey(key), undefined, `metadata "${key}"`, frame)
    if (value !== undefined) return new Uint8Array(value)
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
    if (this.#isMetaSuspect) throw new CorruptionError({ log: this.name }, 'a metadata key may be outdated')
    this.#areKeysAudited = true
  }

  /** Ignores staged commits, because only read-only views list their keys. */
  metaKeys(): string[] {
    return this.#storedMetaKeys().map(metaNameOf)
  }

  #storedMetaKeys(): Uint8Array[] {
    return this.#deps.database.firstKeys(metaKeyRange, noLimit).filter((key) => !isLaterChunk(key))
  }

  storedIndexes(from: number, to: number, limit: number): number[] {
    const batch = this.#staged?.batch
    const kept = this.#indexesOnDisk(from, Math.min(to, this.#keptEnd), limit)
    const staged = [...(batch?.entries.keys() ?? [])].filter((index) => from <= index && index < to)
    // A healthy log has no entries at or above `staleEnd` on disk. Include any, so that the audit finds them.
    const beyond = this.#indexesOnDisk(Math.max(from, this.#bounds.staleEnd), to, limit)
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
    if (!(environment instanceof LmdbEnvironment)) throw viewWriteError(this.name, operation)
    const transaction = { log: this.name, operation, sites: this.#sites }
    if (durability === 'background') {
      const staged = this.#staged ?? this.#createStaged(environment)
      if (
        environment.stage({ ...transaction, estimate: () => this.#estimate(staged.batch, writes) }, staged)
      ) {
        this.#staged = staged
        try {
          staged.batch.add(writes)
          charge(environment, writes)
        } catch (cause) {
          throw environment.poison(transaction, cause)
        }
        return
      }
    }
    // In a transaction of its own, the commit can be rejected without affecting those that are visible.
    environment.flushSync(transaction)
    const batch = this.#newBatch().add(writes)
    const estimate = () => ({
      ...this.#estimate(this.#newBatch(), writes),
      priority: this.#priorityOf(writes),
    })
    let written: Written | undefined
    charge(environment, writes)
    environment.writeSync({ ...transaction, estimate }, () => {
      written = this.#write(environment, batch)
    })
    try {
      this.#committed(written)
    } catch (cause) {
      throw environment.poison(transaction, cause)
    }
  }

  /** Describes the transaction that removes the log. */
  removal(): Transaction {
    return { log: this.name, operation: 'remove', sites: this.#sites }
  }

  /**
   * Deferred changes become part of the next commit, which may be a vote on a full disk. So they must be few
   * and small, and must have the priority `essential`, which a full disk does not reject.
   */
  canDefer(meta: LogWrites['meta']): boolean {
    let bytes = 0
    for (const [name, value] of meta) bytes += Math.max(value?.length ?? 0, this.#bytesOf(name) ?? 0)
    const isFew = meta.size <= maxDeferred.keys && bytes <= maxDeferred.bytes
    return isFew && this.#priorityOf({ runs: [], meta }) === 'essential'
  }

  #priorityOf({ runs, meta }: Pick<LogWrites, 'runs' | 'meta'>): Priority {
    if (runs.length > 0) return 'normal'
    let [largestGrownBytes, newKeys] = [-1, 0]
    for (const [name, value] of meta) {
      const previousBytes = this.#bytesOf(name)
      if (value === undefined) continue
      if (previousBytes === undefined) newKeys += 1
      else if (value.length <= Math.max(previousBytes, ordinaryVoteBytes)) continue
      largestGrownBytes = Math.max(largestGrownBytes, value.length)
    }
    if (largestGrownBytes < 0) return 'essential'
    if (largestGrownBytes <= maxFirstVote.bytes && this.#meta.size + newKeys <= maxFirstVote.keys)
      return 'firstVote'
    return largestGrownBytes <= maxGrownValueBytes ? 'metadata' : 'normal'
  }

  /** Returns the size of a metadata value, including staged changes. */
  #bytesOf(name: string): number | undefined {
    const staged = this.#staged?.batch.meta
    if (!staged?.has(name)) return this.#meta.get(name)?.bytes
    const frame = staged.get(name)
    return frame && frame.length - frameOverheadBytes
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

  finishFlush(_operation: string, failure?: FlushFailure): void {
    if (failure !== undefined) throw failure.cause
  }

  whenDurable(callback: () => void): void {
    if (this.#staged !== undefined) this.#staged.onDurable = callback
  }

  auditKeys(): AuditFinding[] {
    const findings: AuditFinding[] = []
    for (const key of this.#deps.database.firstKeys(
      { from: everyKey.from, to: metaKeyRange.from },
      noLimit,
    )) {
      if (key.length !== 1 || key[0] !== boundsKey[0]) findings.push(malformed(key))
    }
    for (const key of this.#storedMetaKeys()) {
      if (!isMetaKey(key)) findings.push(malformed(key))
      const detail = describeReadError(() => this.#load(key, undefined, `metadata "${metaNameOf(key)}"`))
      if (detail !== undefined) findings.push({ kind: 'corrupt', index: undefined, detail })
    }
    for (const key of this.#deps.database.firstKeys({ from: entryKeyRange.to, to: everyKey.to }, noLimit)) {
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
    this.#deps.release()
  }

  /** The end of the entries on disk that have not been truncated. */
  get #keptEnd(): number {
    return this.#staged?.batch.keptEnd ?? this.#bounds.end
  }

  /**
   * Returns the keys of truncated entries, from `keptEnd` on, that are still stored and lie within the new
   * bounds. They must be deleted, or they would reappear wherever the log has a hole.
   */
  #staleWithin({ first, end }: LogBounds, keptEnd: number): Uint8Array[] {
    return this.#keysOnDisk(Math.max(first, keptEnd), Math.min(end, this.#bounds.staleEnd), noLimit)
  }

  #keysOnDisk(from: number, to: number, limit: number): Uint8Array[] {
    return from < to ? this.#deps.database.firstKeys(keysOfEntries(from, to), limit) : []
  }

  #isStale(index: number): boolean {
    return this.#keptEnd <= index && index < this.#bounds.staleEnd
  }

  #indexesOnDisk(from: number, to: number, limit: number): number[] {
    const indexes: number[] = []
    if (from >= to || limit === 0) return indexes
    for (const key of this.#deps.database.keysAscending(keysOfEntries(from, to)))
      if (!isLaterChunk(key) && indexes.push(this.#decodeIndex(key)) === limit) break
    return indexes
  }

  /** Estimates the file space for adding `writes` to `batch`. */
  #estimate(batch: Batch, writes: LogWrites): SpaceEstimate {
    let freeListBytes = 0
    try {
      for (const key of this.#staleWithin(writes.bounds, Math.min(batch.bounds.end, writes.truncateFrom)))
        freeListBytes += bytesToFree(this.#deps.database.peek(key)?.length ?? 0)
    } catch (error) {
      throw toReadError(this.name, error)
    }
    for (const name of writes.meta.keys()) freeListBytes += bytesToFree(this.#meta.get(name)?.bytes ?? 0)
    // LMDB stores the list of the pages that a transaction frees as one value. Only a short list fits in one
    // page.
    return {
      bytes: batch.bytesToAdd(writes) + freeListBytes,
      contiguousBytes: freeListBytes > 4096 ? freeListBytes : 0,
    }
  }

  #createStaged(environment: LmdbEnvironment): Staged {
    const batch = this.#newBatch()
    let written: Written | undefined
    return {
      batch,
      write: () => {
        written = this.#write(environment, batch)
      },
      committed: () => {
        hitLikeSystemCall(this.#deps.failpoints, this.#sites.after)
        this.#committed(written)
        this.#staged?.onDurable?.()
        this.#staged = undefined
      },
    }
  }

  #committed(written: Written | undefined): void {
    assert(written !== undefined, 'a committed batch has been written')
    this.#bounds = written.bounds
    for (const [name, version] of written.meta) {
      if (version === undefined) this.#meta.delete(name)
      else this.#meta.set(name, version)
    }
  }

  /** Writes `batch` inside a transaction. */
  #write({ catalog, collector }: LmdbEnvironment, batch: Batch): Written {
    const { database, databaseName } = this.#deps
    const { first, denseFrom, end, floor } = batch.bounds
    const before = this.#bounds
    for (const key of this.#staleWithin(batch.bounds, batch.keptEnd)) database.remove(key)
    const hasStale = this.#keysOnDisk(end, before.staleEnd, 1).length > 0
    const { meta, metaDigest } = this.#writeMeta(batch)
    this.#writeEntries(batch, !hasStale)
    const commitSequence = catalog.nextCommitSequence()
    const integrity = {
      commitSequence,
      salt: before.integrity.salt,
      metaDigest,
      lastDigest: this.#lastDigestAfter(batch),
    }
    // List the fields, because in V8 a spread with further fields costs as much as several inserts.
    const bounds = { first, denseFrom, end, floor, staleEnd: hasStale ? before.staleEnd : end, integrity }
    putBounds(database, bounds)
    if (hasStale || first > before.first) collector.enqueue(databaseName)
    catalog.set(databaseName, { kind: 'log', hasGarbage: collector.has(databaseName), commitSequence })
    return { bounds, meta }
  }

  #writeMeta(batch: Batch): { meta: Written['meta']; metaDigest: number } {
    const { database } = this.#deps
    const meta = new Map<string, MetaVersion | undefined>()
    let { metaDigest } = this.#bounds.integrity
    for (const [name, frame] of batch.meta) {
      const [key, previous, version] = [metaKey(name), this.#meta.get(name), frame && versionOf(frame)]
      removeLaterChunks(database, key)
      if (frame === undefined) database.remove(key)
      else putFrame(key, frame, (key, chunk) => database.put(key, chunk))
      meta.set(name, version)
      metaDigest = (metaDigest - (previous?.digest ?? 0) + (version?.digest ?? 0)) >>> 0
    }
    return { meta, metaDigest }
  }

  /** @param areLast Whether the entries sort after all stored keys. */
  #writeEntries({ entries, bounds }: Batch, areLast: boolean): void {
    const insert = (key: Uint8Array, chunk: Uint8Array): void => {
      if (this.#deps.database.insert(key, chunk, areLast)) return
      const index = indexOfKey(key)
      const description = `cannot append entry ${index} because an equal or greater key exists`
      throw new CorruptionError({ log: this.name, index }, description)
    }
    const key = entryKey(0)
    for (const [index, frame] of entries)
      if (index >= bounds.first) putFrame(writeEntryKey(key, index), frame, insert)
  }

  /** Returns the digest of the last entry, without reading it again if it is new or unchanged. */
  #lastDigestAfter({ bounds, entries, keptEnd }: Batch): number {
    if (bounds.first === bounds.end) return 0
    if (bounds.end === this.#bounds.end && keptEnd === bounds.end) return this.#bounds.integrity.lastDigest
    return digestOf(entries.get(bounds.end - 1) ?? this.#peekLastFrame(bounds))
  }

  /** Returns a verified payload, which the next call into LMDB may overwrite. */
  #load(
    key: Uint8Array,
    index: number | undefined,
    description: string,
    frame = peekFrame(this.#deps.database, key),
  ): Uint8Array | undefined {
    if (frame === undefined) return undefined
    const { payload, error } = decodeFrameInPlace(key, frame, this.#bounds.integrity.salt)
    if (error === undefined) return payload
    throw toFrameError({ log: this.name, index, description }, frame.length, error)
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

/** Creates the database of an empty log. Its first sequence number serves as its salt. */
function createLog(environment: LmdbEnvironment, name: string): LmdbDatabase {
  return environment.createDatabase(name, (database) => {
    const commitSequence = environment.catalog.nextCommitSequence()
    const integrity = { commitSequence, salt: commitSequence >>> 0, metaDigest: 0, lastDigest: 0 }
    putBounds(database, { ...emptyBounds, staleEnd: 0, integrity })
    environment.catalog.set(name, { kind: 'log', hasGarbage: false, commitSequence })
  })
}

/** Makes the next transaction delete garbage in proportion to `writes`. */
function charge({ collector }: LmdbEnvironment, { runs, meta }: LogWrites): void {
  for (const { entries } of runs) collector.charge(entries.length, entries.bytes)
  for (const value of meta.values()) collector.charge(1, value?.length ?? 0)
}

function versionOf(frame: Uint8Array): MetaVersion {
  return { digest: digestOf(frame), bytes: frame.length - frameOverheadBytes }
}

/** Returns the name for errors and metrics, which tells logs of the same name in two environments apart. */
export function nameIn({ directory }: LmdbEnvironment | LmdbView, name: string): string {
  return `${directory}#${String(name)}`
}

function malformed(key: Uint8Array): AuditFinding {
  return { kind: 'malformedKey', detail: `key ${Buffer.from(key).toString('hex')} is not a valid log key` }
}
