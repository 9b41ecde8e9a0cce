/**
 * Computes the effects of a batch before anything is written. Each entry sees the effects of earlier entries,
 * and the changes are merged into one write set. The resulting state is therefore independent of batch
 * boundaries.
 */

import type { LogId } from '../../raft/index.ts'
import { type ApplyState, apply, type DecodedEntry } from './apply.ts'
import { type AppliedEntry, advanceApplied, type Effect, encodeAppliedEntry } from './effects.ts'
import type { ResultCode } from './result-codes.ts'
import {
  type AppliedMembership,
  type AppliedState,
  compareExpiries,
  type ExpiryEntry,
  keyToString,
  type Row,
  type StateFormat,
  type StateMetadata,
} from './values.ts'

/** Read access to the state before the batch. */
export interface PlanReader {
  readonly metadata: StateMetadata
  row(key: Uint8Array): Row | undefined
  /**
   * Returns a row without copying its value, which is valid until the state changes. The returned key must
   * remain valid longer, because a delete or touch uses it while the batch is written. If this method is
   * absent, the planner uses {@link row}.
   *
   * @param keyString The result of `keyToString(key)`.
   */
  borrowRow?(key: Uint8Array, keyString: string): Row | undefined
  /** Returns up to `limit` expiry index entries with `from <= expireAt < to`, in index order. */
  expiries(range: { readonly from: number; readonly to: number }, limit: number): ExpiryEntry[]
}

/** The result of applying one entry. */
export interface ApplyResult extends LogId {
  /** Whether the code is `OK`. */
  readonly ok: boolean
  readonly code: ResultCode
  /** Whether the command changed a key or set the membership. */
  readonly changed: boolean
  /** Previous value, present only with `wantPrev`. `null` if the key was missing or the command has none. */
  readonly prev?: { readonly value: Uint8Array; readonly modIndex: number } | null
  /** New expiry time on the replicated clock, in milliseconds. Present only if the command set a TTL. */
  readonly expireAt?: number
}

/** The net change that a batch makes to one key. */
export interface RowChange {
  readonly key: Uint8Array
  /** Stored row before the batch, even if it has expired. */
  readonly before: Row | undefined
  readonly after: Row | undefined
}

export interface BatchPlan {
  readonly after: StateMetadata
  /** Effect record of each entry. See `encodeAppliedEntry`. */
  readonly encoded: readonly Uint8Array[]
  /** Changed rows, indexed by `keyToString(key)`. Keys and values may alias the caller's buffers. */
  readonly rows: ReadonlyMap<string, RowChange>
  readonly results: readonly ApplyResult[]
  /** Keys that expired during the batch, in expiry order, or `truncated` above {@link maxExpiredKeys}. */
  readonly expired: readonly Uint8Array[] | 'truncated'
}

interface PlanOptions {
  readonly format: StateFormat
  readonly wantPrev: boolean
}

/** Maximum number of expired keys listed in an `ApplyReport`. */
export const maxExpiredKeys = 1000

export function planBatch(
  reader: PlanReader,
  entries: readonly DecodedEntry[],
  options: PlanOptions,
): BatchPlan {
  return new Planner(reader, options).plan(entries)
}

class Planner implements ApplyState {
  readonly #reader: PlanReader
  readonly #options: PlanOptions
  readonly #rows = new Map<string, RowChange>()
  readonly #expired: Uint8Array[] = []
  #lastRead: { readonly keyString: string; readonly row: Row | undefined } | undefined
  #lastKey: Uint8Array | undefined
  #lastKeyString = ''
  #isTruncated = false
  #applied: AppliedState
  #membership: AppliedMembership | undefined
  /** Cached lower bound on the next expiry time of a stored row, or `undefined` if not yet looked up. */
  #nextStoredExpiry: number | undefined
  /** Lower bound on the next expiry time of a row changed by this batch. */
  #nextChangedExpiry = Number.POSITIVE_INFINITY

  constructor(reader: PlanReader, options: PlanOptions) {
    this.#reader = reader
    this.#options = options
    this.#applied = reader.metadata.applied
    this.#membership = reader.metadata.membership
  }

  get clock(): number {
    return this.#applied.clock
  }

  row(key: Uint8Array): Row | undefined {
    const keyString = this.#keyToString(key)
    const changed = this.#rows.get(keyString)
    return changed === undefined ? this.#stored(keyString, key) : changed.after
  }

  plan(entries: readonly DecodedEntry[]): BatchPlan {
    const encoded: Uint8Array[] = []
    const results = entries.map((entry) => {
      const outcome = apply(this, entry, this.#options.format)
      const bytes = encodeAppliedEntry(outcome.entry)
      encoded.push(bytes)
      this.#recordExpired(outcome.entry.clock)
      this.#applyEntry(outcome.entry, bytes)
      return toResult(entry, outcome, this.#options.wantPrev)
    })
    return {
      after: Object.freeze({ applied: Object.freeze(this.#applied), membership: this.#membership }),
      encoded,
      rows: this.#rows,
      results,
      expired: this.#isTruncated ? 'truncated' : this.#expired,
    }
  }

  #applyEntry(entry: AppliedEntry, encoded: Uint8Array): void {
    for (const effect of entry.effects) this.#applyEffect(entry, effect)
    this.#applied = advanceApplied(this.#applied, entry, encoded)
  }

  #applyEffect({ index, term }: LogId, effect: Effect): void {
    switch (effect.kind) {
      case 'put':
        this.#change(effect.row.key, effect.row)
        return
      case 'delete':
        this.#change(effect.key, undefined)
        return
      case 'touch': {
        const row = this.row(effect.key)
        // Copy the value, because writing the batch may move the stored bytes.
        this.#change(effect.key, row && { ...row, value: Buffer.from(row.value), expireAt: effect.expireAt })
        return
      }
      case 'membership':
        this.#membership = Object.freeze({ at: { index, term }, bytes: effect.bytes })
        return
      default:
        effect satisfies never
    }
  }

  #change(key: Uint8Array, after: Row | undefined): void {
    const keyString = this.#keyToString(key)
    const existing = this.#rows.get(keyString)
    const before = existing === undefined ? this.#stored(keyString, key) : existing.before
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
      this.#lastRead = { keyString, row: this.#read(keyString, key) }
    return this.#lastRead.row
  }

  #read(keyString: string, key: Uint8Array): Row | undefined {
    const reader = this.#reader
    return reader.borrowRow === undefined ? reader.row(key) : reader.borrowRow(key, keyString)
  }

  /** Records the keys that expire when the clock advances to `clock`. */
  #recordExpired(clock: number): void {
    if (clock === this.clock || this.#isTruncated) return
    const range = { from: this.clock + 1, to: clock + 1 }
    const expired = [...this.#storedExpiries(range), ...this.#changedExpiries(range)].sort(compareExpiries)
    this.#isTruncated = this.#expired.length + expired.length > maxExpiredKeys
    // Copy the keys, because they are returned to the caller and may alias its buffers.
    this.#expired.push(...expired.map(({ key }) => new Uint8Array(key)))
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

/** Copies the previous value, which aliases the caller's buffer if it was written earlier in the batch. */
function copyPrevious({ value, modIndex }: Row): NonNullable<ApplyResult['prev']> {
  return { value: new Uint8Array(value), modIndex }
}

function toResult({ index, term }: LogId, outcome: ReturnType<typeof apply>, wantPrev: boolean): ApplyResult {
  const { previous, isChanged, expireAt } = outcome
  const { code } = outcome.entry
  // Assign the optional fields below, because object spread would cost microseconds per entry.
  const result: { -readonly [K in keyof ApplyResult]: ApplyResult[K] } = {
    index,
    term,
    ok: code === 'OK',
    code,
    changed: isChanged,
  }
  if (wantPrev) result.prev = previous ? copyPrevious(previous) : null
  if (expireAt !== undefined) result.expireAt = expireAt
  return result
}
