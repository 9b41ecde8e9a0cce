/**
 * Computes the effects of a batch before anything is written. Each command sees the effects of earlier ones,
 * and the changes are merged into one write set. The resulting state is therefore independent of batch
 * boundaries.
 */

import { crc32, privateSlab } from '../../../base/codec/index.ts'
import { type ApplyState, type Decision, decide } from './apply.ts'
import type { BatchCommand } from './check-batch.ts'
import type { ResultCode } from './effects.ts'
import { type Effect, encodeEffect } from './effects.ts'
import { Usage, type VisibleSize } from './usage.ts'
import {
  type AppliedState,
  compareExpiries,
  type ExpiryEntry,
  keyToString,
  type Row,
  type RowSummary,
  type StatePosition,
  type StoredCounts,
  summarizeRow,
} from './values.ts'

/** Read access to the state before the batch. */
export interface PlanReader {
  readonly applied: AppliedState
  /**
   * Returns a row without copying its value, which is valid until the state changes. The returned key must
   * remain valid longer, because a delete or touch uses it while the batch is written.
   *
   * @param keyString The result of `keyToString(key)`.
   */
  borrowRow(key: Uint8Array, keyString: string): Row | undefined
  /** Returns up to `limit` expiry index entries with `from <= expireAt < to`, in index order. */
  expiries(range: { readonly from: number; readonly to: number }, limit: number): ExpiryEntry[]
  counts(): StoredCounts
}

/** The result of applying one command. */
export interface ApplyResult {
  /** Whether the code is `OK`. */
  readonly ok: boolean
  readonly code: ResultCode
  /** Whether the command changed a key. */
  readonly changed: boolean
  /** Revision of the command, which is unique and increasing. Use it as a fencing token. */
  readonly revision: number
  /** New expiry time on the replicated clock, in milliseconds. Present only if the command set a TTL. */
  readonly expireAt?: number
}

/** The net change that a batch makes to one key. */
export interface RowChange {
  readonly key: Uint8Array
  /** Stored row before the batch, even if it has expired. */
  readonly before: RowSummary | undefined
  readonly after: Row | undefined
}

export interface BatchPlan {
  readonly after: AppliedState
  /** Effect record of each command. See `encodeEffect`. */
  readonly encoded: readonly Uint8Array[]
  /** Changed rows, indexed by `keyToString(key)`. Keys and values may alias the caller's buffers. */
  readonly rows: ReadonlyMap<string, RowChange>
  readonly results: readonly ApplyResult[]
  /** All changes in order, or `undefined` if they were not requested or too many keys expired. */
  readonly changes: readonly KeyChange[] | undefined
}

/** A change that watchers see. Keys and values may alias the caller's buffers. */
export type KeyChange =
  | ({ readonly kind: 'put'; readonly revision: number } & Row)
  | { readonly kind: 'delete' | 'expire'; readonly revision: number; readonly key: Uint8Array }

/** Maximum number of expiries listed per batch, because one step of the clock can expire the entire state. */
const maxExpiredKeys = 1000

export function planBatch(
  reader: PlanReader,
  visible: VisibleSize,
  commands: readonly BatchCommand[],
  through: StatePosition,
  listsChanges: boolean,
): BatchPlan {
  const endTime = commands.reduce((latest, { time }) => Math.max(latest, time), 0)
  const usage = new Usage(reader.counts().bytes, visible, endTime)
  return new Planner(reader, usage, listsChanges).plan(commands, through)
}

class Planner implements ApplyState {
  readonly #reader: PlanReader
  readonly #rows = new Map<string, RowChange>()
  readonly #usage: Usage
  #quotaBytes: number
  #changes: KeyChange[] | undefined
  #expiredKeys = 0
  #lastRead: { readonly keyString: string; readonly row: Row | undefined } | undefined
  #lastKey: Uint8Array | undefined
  #lastKeyString = ''
  #time: number
  /** Cached lower bound on the next expiry time of a stored row, or `undefined` if not yet looked up. */
  #nextStoredExpiry: number | undefined
  /** Lower bound on the next expiry time of a row changed by this batch. */
  #nextChangedExpiry = Number.POSITIVE_INFINITY

  constructor(reader: PlanReader, usage: Usage, listsChanges: boolean) {
    this.#reader = reader
    this.#time = reader.applied.time
    this.#quotaBytes = reader.applied.quotaBytes
    this.#usage = usage
    this.#changes = listsChanges ? [] : undefined
  }

  get time(): number {
    return this.#time
  }

  row(key: Uint8Array): Row | undefined {
    const keyString = this.#keyToString(key)
    const changed = this.#rows.get(keyString)
    return changed === undefined ? this.#stored(keyString, key) : changed.after
  }

  hasRoomFor(bytes: number): boolean {
    return this.#quotaBytes === 0 || this.#usage.isAtMost(this.#quotaBytes - bytes, this.#time)
  }

  plan(commands: readonly BatchCommand[], through: StatePosition): BatchPlan {
    const encoded: Uint8Array[] = []
    let { rollingChecksum } = this.#reader.applied
    const results = commands.map(({ command, time, revision }) => {
      this.#advanceTime(time, revision - 1)
      const decision = decide(this, command, revision)
      const record = encodeEffect(decision.code, decision.effect)
      encoded.push(record)
      rollingChecksum = crc32(record, rollingChecksum)
      this.#applyEffect(decision.effect, revision)
      return toResult(decision, revision)
    })
    const { index, term, time, revision } = through
    this.#advanceTime(time, revision)
    const quotaBytes = this.#quotaBytes
    const after = Object.freeze({ index, term, time: this.#time, revision, rollingChecksum, quotaBytes })
    return { after, encoded, rows: this.#rows, results, changes: this.#changes }
  }

  #applyEffect(effect: Effect, revision: number): void {
    if (effect.kind === 'put') {
      this.#change(effect.row.key, effect.row)
      this.#changes?.push({ kind: 'put', revision, ...effect.row })
    } else if (effect.kind === 'delete') {
      this.#change(effect.key, undefined)
      this.#changes?.push({ ...effect, revision })
    } else if (effect.kind === 'touch') {
      const row = this.row(effect.key) as Row
      // Copy a stored value, because writing the batch may move its bytes.
      const value = this.#rows.has(this.#keyToString(effect.key)) ? row.value : privateSlab.copy(row.value)
      this.#change(effect.key, { ...row, value, expireAt: effect.expireAt })
    } else if (effect.kind === 'quota') this.#quotaBytes = effect.quotaBytes
  }

  #change(key: Uint8Array, after: Row | undefined): void {
    const keyString = this.#keyToString(key)
    const existing = this.#rows.get(keyString)
    const stored = existing ? undefined : this.#stored(keyString, key)
    const before = stored ? summarizeRow(stored) : existing?.before
    this.#usage.replace(stored ?? existing?.after, after, this.#time)
    this.#rows.set(keyString, { key, before, after })
    if (after?.expireAt !== undefined)
      this.#nextChangedExpiry = Math.min(this.#nextChangedExpiry, after.expireAt)
  }

  /** Converts a key to a string. Caches the last result, because a command looks up its key repeatedly. */
  #keyToString(key: Uint8Array): string {
    if (this.#lastKey !== key) {
      this.#lastKey = key
      this.#lastKeyString = keyToString(key)
    }
    return this.#lastKeyString
  }

  /** Reads a stored row. Caches the last result, because a command reads its key before changing it. */
  #stored(keyString: string, key: Uint8Array): Row | undefined {
    if (this.#lastRead?.keyString !== keyString)
      this.#lastRead = { keyString, row: this.#reader.borrowRow(key, keyString) }
    return this.#lastRead.row
  }

  /** Advances the clock, and lists the keys that expire as a result. */
  #advanceTime(time: number, revision: number): void {
    if (time <= this.#time) return
    const range = { from: this.#time + 1, to: time + 1 }
    this.#time = time
    if (this.#changes === undefined) return
    const expired = [...this.#storedExpiries(range), ...this.#changedExpiries(range)].sort(compareExpiries)
    this.#expiredKeys += expired.length
    if (this.#expiredKeys > maxExpiredKeys) this.#changes = undefined
    else for (const { key } of expired) this.#changes.push({ kind: 'expire', revision, key })
  }

  #storedExpiries(range: { readonly from: number; readonly to: number }): ExpiryEntry[] {
    this.#nextStoredExpiry ??= this.#firstStoredFrom(range.from)
    if (this.#nextStoredExpiry >= range.to) return []
    // Fetch extra entries, because those for rows changed by this batch are stale and are filtered out.
    const expiries = this.#reader.expiries(range, maxExpiredKeys + 1 + this.#rows.size)
    this.#nextStoredExpiry = undefined
    return expiries.filter(({ key }) => !this.#rows.has(keyToString(key)))
  }

  #firstStoredFrom(from: number): number {
    const [first] = this.#reader.expiries({ from, to: Number.POSITIVE_INFINITY }, 1)
    return first?.expireAt ?? Number.POSITIVE_INFINITY
  }

  #changedExpiries({ from, to }: { readonly from: number; readonly to: number }): ExpiryEntry[] {
    if (this.#nextChangedExpiry >= to) return []
    const expiries: ExpiryEntry[] = []
    let next = Number.POSITIVE_INFINITY
    for (const { key, after } of this.#rows.values()) {
      const expireAt = after?.expireAt
      if (expireAt === undefined || expireAt < from) continue
      if (expireAt < to) expiries.push({ expireAt, key })
      else next = Math.min(next, expireAt)
    }
    this.#nextChangedExpiry = next
    return expiries
  }
}

function toResult({ code, effect, expireAt }: Decision, revision: number): ApplyResult {
  const ok = code === 'OK'
  const changed = effect.kind !== 'none' && effect.kind !== 'quota'
  return expireAt === undefined ? { ok, code, changed, revision } : { ok, code, changed, revision, expireAt }
}
