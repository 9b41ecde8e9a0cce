/** A naive reference model of the key-value state machine: a sorted array of rows with string values. */

import type { ObservedState } from '../../core/subject.ts'
import { valueSize } from '../../core/values.ts'

export type ModelCommand =
  | { readonly kind: 'noop' }
  | {
      readonly kind: 'put'
      readonly key: string
      readonly value: string
      readonly ttlMs?: number | undefined
    }
  | { readonly kind: 'delete'; readonly key: string; readonly expected?: string }
  | {
      readonly kind: 'cas'
      readonly key: string
      readonly expected: string | null
      readonly value: string
      readonly ttlMs?: number | undefined
    }
  | { readonly kind: 'touch'; readonly key: string; readonly ttlMs: number; readonly expected?: string }
  | { readonly kind: 'quota'; readonly quotaBytes: number }

/** An entry with one command, so that its index is also its revision. */
export interface ModelEntry {
  readonly index: number
  readonly term: number
  readonly time?: number | undefined
  readonly command: ModelCommand
}

export interface ModelRow {
  readonly key: string
  readonly value: string
  readonly createRevision: number
  readonly modRevision: number
  readonly expireAt: number | undefined
}

interface ModelResult {
  readonly code: string
  readonly changed: boolean
  readonly expireAt?: number | undefined
}

/** The entire visible state. */
export interface ModelView {
  readonly index: number
  readonly term: number
  readonly clock: number
  readonly quotaBytes: number
  /** Rows sorted by key. */
  readonly rows: readonly ModelRow[]
}

export const emptyModelView: ModelView = { index: 0, term: 0, clock: 0, quotaBytes: 0, rows: [] }

const maxKeyBytes = 1024
const maxValueBytes = 8_388_608
const maxTtlMs = 9_000_000_000_000
const maxTimestamp = Number.MAX_SAFE_INTEGER

interface ModelStep {
  readonly view: ModelView
  readonly result: ModelResult
  /** Keys that expired when this entry advanced the clock, ordered by expiry and then by key. */
  readonly expired: readonly string[]
}

/** Applies one entry. */
export function applyEntry(before: ModelView, entry: ModelEntry): ModelStep {
  const clock = Math.max(before.clock, entry.time ?? 0)
  const isExpired = ({ expireAt = Number.POSITIVE_INFINITY }: ModelRow) => expireAt <= clock
  const expired = before.rows
    .filter(isExpired)
    .sort((remaining, right) => Number(remaining.expireAt) - Number(right.expireAt))
    .map(({ key }) => key)
  const { index, term } = entry
  const view = { ...before, index, term, clock, rows: before.rows.filter((row) => !isExpired(row)) }
  return { ...execute(view, entry.command), expired }
}

type Executed = Pick<ModelStep, 'view' | 'result'>

function execute(view: ModelView, command: ModelCommand): Executed {
  const { index, clock } = view
  const unchanged = (code: string): Executed => ({ view, result: noChange(code) })
  if (command.kind === 'noop') return unchanged('OK')
  if (command.kind === 'quota')
    return { view: { ...view, quotaBytes: command.quotaBytes }, result: noChange('OK') }
  const { key } = command
  const ttlMs = 'ttlMs' in command ? command.ttlMs : undefined
  if (key === '') return unchanged('KEY_EMPTY')
  if (Buffer.byteLength(key) > maxKeyBytes) return unchanged('KEY_TOO_LONG')
  if ('value' in command && Buffer.byteLength(command.value) > maxValueBytes)
    return unchanged('VALUE_TOO_LARGE')
  if (ttlMs !== undefined && !(Number.isInteger(ttlMs) && ttlMs >= 1 && ttlMs <= maxTtlMs))
    return unchanged('TTL_INVALID')
  const existing = view.rows.find((row) => row.key === key)
  const expireAt = ttlMs === undefined ? undefined : Math.min(clock + ttlMs, maxTimestamp)
  if ('expected' in command && command.expected !== (existing?.value ?? null))
    return unchanged('CAS_MISMATCH')
  if (command.kind === 'delete')
    return {
      view: { ...view, rows: without(view, key) },
      result: { code: 'OK', changed: existing !== undefined },
    }
  if (command.kind === 'touch') {
    if (existing === undefined) return unchanged('NOT_FOUND')
    const result = { code: 'OK', changed: existing.expireAt !== expireAt, expireAt }
    return { view: put(view, { ...existing, expireAt }), result }
  }
  const { createRevision = index } = existing ?? {}
  const row = { key, value: command.value, createRevision, modRevision: index, expireAt }
  const after = put(view, row)
  if (view.quotaBytes > 0 && sizeOf(after) > Math.max(view.quotaBytes, sizeOf(view)))
    return unchanged('QUOTA_EXCEEDED')
  return { view: after, result: { code: 'OK', changed: true, expireAt } }
}

/** Returns the total size of the keys and values. */
export function sizeOf({ rows }: ModelView): number {
  return rows.reduce((sum, { key, value }) => sum + Buffer.byteLength(key) + valueBytes(value), 0)
}

/** A value name stands for the bytes that it expands to. */
const valueBytes = (value: string): number =>
  isValueName(value) ? valueSize(value) : Buffer.byteLength(value)
export const isValueName = (text: string): boolean => /^v\d+\.\d+:\d+$/.test(text)
const noChange = (code: string): ModelResult => ({ code, changed: false })
const without = ({ rows }: ModelView, key: string): ModelRow[] => rows.filter((row) => row.key !== key)

function put(view: ModelView, row: ModelRow): ModelView {
  const rows = without(view, row.key)
  const at = rows.findIndex(({ key }) => key > row.key)
  return { ...view, rows: rows.toSpliced(at < 0 ? rows.length : at, 0, row) }
}

export function observeModelView({ index, term, clock, quotaBytes, rows }: ModelView): ObservedState {
  return {
    index,
    term,
    clock,
    quotaBytes,
    ...Object.fromEntries(rows.map((row) => [`row ${row.key}`, JSON.stringify(row)])),
  }
}

export function formatModelResult({
  code,
  changed,
  expireAt,
}: ReturnType<typeof applyEntry>['result']): string {
  return `${code}${changed ? ', changed' : ''}${expireAt === undefined ? '' : `, until ${expireAt}`}`
}
