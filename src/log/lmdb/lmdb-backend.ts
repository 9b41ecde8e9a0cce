/** A log in a named database of an LMDB environment. */
import type { FailpointRegistry } from '../../../failpoints/index.ts'
import { CorruptionError, FormatVersionError, LogClosedError, WriteFailedError } from '../../base/index.ts'
import { decodeFrame, describeDefect, encodeFrame, frameVersion } from '../../codec/index.ts'
import {
  type LmdbDatabase,
  type LmdbEnvironment,
  NoRoomError,
  type TransactionSites,
} from '../../lmdb/index.ts'
import { defectOf } from '../audit.ts'
import type { BackendStats, EntryRun, LogBackend, LogWrites } from '../backend.ts'
import { type Cursor, emptyCursor, isCoherent } from '../cursor.ts'
import type { AuditFinding } from '../log-store.ts'
import {
  changeEntryKey,
  cursorKey,
  decodeCursor,
  encodeCursor,
  entryKey,
  entryKeyRange,
  indexOfKey,
  isMetaKey,
  metaKey,
  metaKeyRange,
} from '../records.ts'

const everyKey = { from: new Uint8Array(1), to: new Uint8Array(16).fill(0xff) } as const
const noLimit = Number.MAX_SAFE_INTEGER
/** How many trimmed entries a commit removes, beside one for each that it adds. */
const removedPerCommit = 16
/** How many, where there is no room for one that adds. */
const removedAtOnce = 10_000

export interface LmdbBackendParts {
  readonly name: string
  readonly environment: Pick<LmdbEnvironment, 'isPoisoned' | 'assertUsable' | 'transact' | 'stats'>
  readonly database: LmdbDatabase
  readonly failpoints: FailpointRegistry | undefined
  /** Called once, when the log is given up. */
  readonly release: () => void
}

export class LmdbBackend implements LogBackend {
  readonly name: string
  readonly #parts: LmdbBackendParts
  readonly #sites: TransactionSites
  /** No entry is stored below this index. */
  #storedFrom = 0
  /** As it is in the database. */
  #cursor = emptyCursor
  #isReleased = false
  #isNoneLost = false
  #lastStats: BackendStats | undefined

  constructor(parts: LmdbBackendParts) {
    this.name = parts.name
    this.#parts = parts
    this.#sites = {
      failpoints: parts.failpoints,
      before: 'log.commit.before',
      inside: 'log.commit.inside',
      after: 'log.commit.after',
    }
  }

  /** Whether the database holds nothing at all: it was created, and its first commit never came. */
  get isBlank(): boolean {
    return this.#parts.database.keys(everyKey, 1).length === 0
  }

  /** Writes the cursor of a new log. Durable when it returns. */
  initialize(): void {
    this.#parts.environment.transact({ log: this.name, operation: 'create' }, () =>
      this.#putCursor(emptyCursor),
    )
  }

  get isPoisoned(): boolean {
    return this.#parts.environment.isPoisoned
  }

  get undurableFrom(): number {
    return Number.POSITIVE_INFINITY
  }

  assertUsable(operation: string): void {
    if (this.#isReleased) throw new LogClosedError(this.name, operation)
    this.#parts.environment.assertUsable(this.name, operation)
  }

  loadCursor(): Cursor {
    const payload = this.#load(cursorKey, undefined, 'the cursor')
    const cursor = payload && decodeCursor(payload)
    if (cursor && isCoherent(cursor)) {
      this.#cursor = cursor
      return cursor
    }
    throw new CorruptionError(
      { log: this.name, actualBytes: payload?.length },
      payload === undefined ? 'the cursor is missing' : 'the cursor makes no sense',
    )
  }

  entry(index: number): Uint8Array | undefined {
    return this.#load(entryKey(index), index, `entry ${index}`)
  }

  meta(key: string): Uint8Array | undefined {
    const payload = this.#load(metaKey(key), undefined, `metadata "${key}"`)
    if (payload === undefined) this.#assertNoneLost()
    return payload
  }

  /** A damaged key must not look like a vote that was never given. Asked once: what comes later was written by this process. */
  #assertNoneLost(): void {
    if (this.#isNoneLost) return
    const [defect] = this.auditKeys()
    if (defect)
      throw new CorruptionError({ log: this.name }, 'detail' in defect ? defect.detail : defect.kind)
    this.#isNoneLost = true
  }

  metaKeys(): string[] {
    return this.#parts.database
      .keys(metaKeyRange, noLimit)
      .map((key) => Buffer.from(key.subarray(1)).toString())
  }

  storedIndexes(from: number, to: number, limit: number): number[] {
    if (from >= to) return []
    const lower = from === 0 ? entryKeyRange.from : entryKey(from)
    const upper = to >= Number.MAX_SAFE_INTEGER ? entryKeyRange.to : entryKey(to)
    return this.#parts.database.keys({ from: lower, to: upper }, limit, (key) => this.#indexOf(key))
  }

  lastStoredIndex(): number | undefined {
    for (const key of this.#parts.database.keysDown(entryKeyRange)) return this.#indexOf(key)
    return undefined
  }

  /** A commit of LMDB is on disk when it returns, so there is nothing to flush. */
  write(writes: LogWrites, operation: string): void {
    try {
      this.#commit(writes, operation, removedPerCommit)
    } catch (error) {
      const isFull = error instanceof WriteFailedError && error.cause instanceof NoRoomError
      if (!isFull || this.#storedFrom === this.#cursor.first) throw error
      const nothing = {
        ...{ cursor: this.#cursor, truncateFrom: noLimit, runs: [], meta: new Map<string, undefined>() },
      }
      // LMDB uses pages again two commits after the one that gave them back.
      for (let commit = 0; commit < 2; commit++) this.#commit(nothing, operation, removedAtOnce)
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
    for (const key of this.#parts.database.keys({ from: everyKey.from, to: metaKeyRange.from }, noLimit)) {
      if (key.length !== 1 || key[0] !== cursorKey[0]) findings.push(malformed(key))
    }
    for (const key of this.#parts.database.keys(metaKeyRange, noLimit)) {
      if (!isMetaKey(key)) findings.push(malformed(key))
      const detail = defectOf(() =>
        this.#load(key, undefined, `metadata "${Buffer.from(key.subarray(1)).toString()}"`),
      )
      if (detail !== undefined) findings.push({ kind: 'corrupt', index: undefined, detail })
    }
    for (const key of this.#parts.database.keys({ from: entryKeyRange.to, to: everyKey.to }, noLimit)) {
      findings.push(malformed(key))
    }
    return findings
  }

  stats(): BackendStats {
    try {
      this.#lastStats = this.#parts.environment.stats()
    } catch (error) {
      // A poisoned LMDB may not answer any more; what it said last is what there is to say.
      if (error instanceof LogClosedError || !this.isPoisoned || this.#lastStats === undefined) throw error
    }
    return this.#lastStats
  }

  end(): void {
    if (this.#isReleased) return
    this.#isReleased = true
    this.#parts.release()
  }

  /** With it go up to `limit` entries that were trimmed, and one for each that is added. */
  #commit({ cursor, truncateFrom, runs, meta }: LogWrites, operation: string, limit: number): void {
    const { environment, database } = this.#parts
    const isSmall = runs.length === 0 && isSmallChange(meta, 2)
    const transaction = { log: this.name, operation, isSmall, sites: this.#sites }
    let storedFrom = this.#storedFrom
    environment.transact(transaction, () => {
      this.#putCursor(cursor)
      for (const [name, value] of meta) this.#putMeta(metaKey(name), value)
      for (const index of this.storedIndexes(truncateFrom, this.#cursor.end, noLimit))
        database.removeNeighbour(entryKey(index))
      for (const run of runs) this.#append(run)
      storedFrom = this.#removeTrimmed(
        cursor.first,
        runs.reduce((count, { entries }) => count + entries.length, limit),
      )
    })
    this.#storedFrom = storedFrom
    this.#cursor = cursor
  }

  /** Removes the first `limit` entries below `first`, or as many as there is room to list as free. Returns where the others begin. */
  #removeTrimmed(first: number, limit: number): number {
    const indexes = this.storedIndexes(this.#storedFrom, first, limit)
    for (const index of indexes) {
      try {
        this.#parts.database.removeNeighbour(entryKey(index))
      } catch (error) {
        if (error instanceof NoRoomError) return index
        throw error
      }
    }
    return indexes.length < limit ? first : (indexes.at(-1) ?? 0) + 1
  }

  #append({ from, entries }: EntryRun): void {
    const key = entryKey(from)
    let index = from
    for (const entry of entries) {
      changeEntryKey(key, index)
      if (!this.#parts.database.append(key, encodeFrame(key, entry))) {
        const what = `entry ${index} cannot be added: a key that is not below its own is there`
        throw new CorruptionError({ log: this.name, index }, what)
      }
      index += 1
    }
  }

  #putCursor(cursor: Cursor): void {
    this.#parts.database.put(cursorKey, encodeFrame(cursorKey, encodeCursor(cursor)))
  }

  #putMeta(key: Uint8Array, value: Uint8Array | undefined): void {
    if (value === undefined) this.#parts.database.remove(key)
    else this.#parts.database.put(key, encodeFrame(key, value))
  }

  #load(key: Uint8Array, index: number | undefined, what: string): Uint8Array | undefined {
    const stored = this.#parts.database.peek(key)
    if (stored === undefined) return undefined
    const storedBytes = stored.length
    const { payload, defect } = decodeFrame(key, stored)
    if (defect === undefined) return payload
    if (defect.kind === 'version') throw new FormatVersionError(this.name, defect.found, frameVersion, what)
    throw new CorruptionError(
      {
        log: this.name,
        index,
        expectedBytes: defect.kind === 'truncated' ? defect.expectedBytes : undefined,
        actualBytes: storedBytes,
      },
      `${what}, ${storedBytes} bytes with its frame, has ${describeDefect(defect)}`,
    )
  }

  #indexOf(key: Uint8Array): number {
    const index = indexOfKey(key)
    if (index !== undefined) return index
    throw new CorruptionError(
      { log: this.name, expectedBytes: 9, actualBytes: key.length },
      `a key of ${key.length} bytes (${Buffer.from(key).toString('hex')}) lies among the entries, whose keys have 9 bytes`,
    )
  }
}

function malformed(key: Uint8Array): AuditFinding {
  return { kind: 'malformedKey', detail: `key ${Buffer.from(key).toString('hex')} belongs to no log` }
}

/** Limits the metadata that may use the file's reserve: one share is for deferred changes, one for a vote. */
function isSmallChange(meta: LogWrites['meta'], shares: number): boolean {
  let bytes = 0
  for (const value of meta.values()) bytes += value?.length ?? 0
  return meta.size <= 8 * shares && bytes <= 32 * 1024 * shares
}
