/** A log in a named database of an LMDB environment. */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { ClosedError, CorruptionError, FormatVersionError, WriteFailedError } from '../../base/index.ts'
import { decodeFrame, encodeFrame, formatFrameError, frameVersion } from '../../codec/index.ts'
import {
  type LmdbDatabase,
  type LmdbEnvironment,
  NoSpaceError,
  type TransactionSites,
} from '../../lmdb/index.ts'
import { describeReadError } from '../audit.ts'
import type { BackendStats, EntryRun, LogBackend, LogWrites } from '../backend.ts'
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
  writeEntryKey,
} from '../records.ts'

const everyKey = { from: new Uint8Array(1), to: new Uint8Array(16).fill(0xff) } as const
const noLimit = Number.MAX_SAFE_INTEGER
/** Number of trimmed entries that a commit deletes, plus one for each entry that it appends. */
const removedPerCommit = 16
/** Number of trimmed entries that a commit deletes to reclaim space on a full disk. */
const removedWhenFull = 10_000

interface LmdbBackendDeps {
  readonly name: string
  readonly environment: Pick<LmdbEnvironment, 'isPoisoned' | 'assertUsable' | 'writeSync' | 'stats'>
  readonly database: LmdbDatabase
  readonly failpoints: FailpointRegistry | undefined
  /** Called once, when the log is closed. */
  readonly release: () => void
}

export class LmdbBackend implements LogBackend {
  readonly name: string
  readonly #deps: LmdbBackendDeps
  readonly #sites: TransactionSites
  /** No entry is stored below this index. */
  #storedFrom = 0
  /** The last committed cursor. */
  #cursor = emptyCursor
  #isReleased = false
  #areKeysAudited = false
  #lastStats: BackendStats | undefined

  constructor(deps: LmdbBackendDeps) {
    this.name = deps.name
    this.#deps = deps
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
    this.#deps.environment.writeSync({ log: this.name, operation: 'create' }, () =>
      this.#putCursor(emptyCursor),
    )
  }

  get isPoisoned(): boolean {
    return this.#deps.environment.isPoisoned
  }

  get undurableFrom(): number {
    return Number.POSITIVE_INFINITY
  }

  assertUsable(operation: string): void {
    if (this.#isReleased) throw new ClosedError('store', this.name, { operation })
    this.#deps.environment.assertUsable(this.name, operation)
  }

  loadCursor(): Cursor {
    const payload = this.#load(cursorKey, undefined, 'the cursor')
    const cursor = payload && decodeCursor(payload)
    if (cursor && isValidCursor(cursor)) {
      this.#cursor = cursor
      return cursor
    }
    throw new CorruptionError(
      { log: this.name, actualBytes: payload?.length },
      payload === undefined ? 'the cursor is missing' : 'the cursor is invalid',
    )
  }

  entry(index: number): Uint8Array | undefined {
    return this.#load(entryKey(index), index, `entry ${index}`)
  }

  meta(key: string): Uint8Array | undefined {
    const payload = this.#load(metaKey(key), undefined, `metadata "${key}"`)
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

  metaKeys(): string[] {
    return this.#deps.database
      .keys(metaKeyRange, noLimit)
      .map((key) => Buffer.from(key.subarray(1)).toString())
  }

  storedIndexes(from: number, to: number, limit: number): number[] {
    if (from >= to) return []
    const lower = from === 0 ? entryKeyRange.from : entryKey(from)
    const upper = to >= Number.MAX_SAFE_INTEGER ? entryKeyRange.to : entryKey(to)
    return this.#deps.database.keys({ from: lower, to: upper }, limit, (key) => this.#decodeIndex(key))
  }

  lastStoredIndex(): number | undefined {
    for (const key of this.#deps.database.keysDescending(entryKeyRange)) return this.#decodeIndex(key)
    return undefined
  }

  /** Commits the writes. LMDB commits are durable on return, so no flush is needed. */
  stage(writes: LogWrites, operation: string): void {
    try {
      this.#commit(writes, operation, removedPerCommit)
    } catch (error) {
      const isFull = error instanceof WriteFailedError && error.cause instanceof NoSpaceError
      if (!isFull || this.#storedFrom === this.#cursor.first) throw error
      const emptyWrites = {
        cursor: this.#cursor,
        truncateFrom: noLimit,
        runs: [],
        meta: new Map<string, undefined>(),
      }
      // Commit twice, because LMDB reuses a page only two commits after freeing it.
      for (let commit = 0; commit < 2; commit++) this.#commit(emptyWrites, operation, removedWhenFull)
      this.#commit(writes, operation, removedPerCommit)
    }
  }

  canDefer(meta: LogWrites['meta']): boolean {
    return isSmallChange(meta, 1)
  }

  flushSync(): void {}

  async flush(): Promise<void> {}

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
    this.#deps.release()
  }

  /** Commits the writes, and deletes up to `limit` trimmed entries plus one for each appended entry. */
  #commit({ cursor, truncateFrom, runs, meta }: LogWrites, operation: string, limit: number): void {
    const { environment, database } = this.#deps
    const isSmall = runs.length === 0 && isSmallChange(meta, 2)
    const transaction = { log: this.name, operation, isSmall, sites: this.#sites }
    let storedFrom = this.#storedFrom
    environment.writeSync(transaction, () => {
      this.#putCursor(cursor)
      for (const [name, value] of meta) this.#putMeta(metaKey(name), value)
      for (const index of this.storedIndexes(truncateFrom, this.#cursor.end, noLimit))
        database.removeInRange(entryKey(index))
      for (const run of runs) this.#append(run)
      storedFrom = this.#removeTrimmed(
        cursor.first,
        runs.reduce((count, { entries }) => count + entries.length, limit),
      )
    })
    this.#storedFrom = storedFrom
    this.#cursor = cursor
  }

  /**
   * Deletes up to `limit` entries below `first`, stopping early if the free list has no space to grow.
   * Returns the index at which to resume.
   */
  #removeTrimmed(first: number, limit: number): number {
    const indexes = this.storedIndexes(this.#storedFrom, first, limit)
    for (const index of indexes) {
      try {
        this.#deps.database.removeInRange(entryKey(index))
      } catch (error) {
        if (error instanceof NoSpaceError) return index
        throw error
      }
    }
    return indexes.length < limit ? first : (indexes.at(-1) ?? 0) + 1
  }

  #append({ from, entries }: EntryRun): void {
    const key = entryKey(from)
    let index = from
    for (const entry of entries) {
      writeEntryKey(key, index)
      if (!this.#deps.database.append(key, encodeFrame(key, entry))) {
        const description = `cannot append entry ${index} because an equal or greater key exists`
        throw new CorruptionError({ log: this.name, index }, description)
      }
      index += 1
    }
  }

  #putCursor(cursor: Cursor): void {
    this.#deps.database.put(cursorKey, encodeFrame(cursorKey, encodeCursor(cursor)))
  }

  #putMeta(key: Uint8Array, value: Uint8Array | undefined): void {
    if (value === undefined) this.#deps.database.remove(key)
    else this.#deps.database.put(key, encodeFrame(key, value))
  }

  #load(key: Uint8Array, index: number | undefined, description: string): Uint8Array | undefined {
    const stored = this.#deps.database.peek(key)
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
