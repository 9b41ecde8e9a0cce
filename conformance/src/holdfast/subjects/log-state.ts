/** A naive reference model of a log. Values are represented by their names (see `core/values.ts`). */
import type { ObservedState } from '../../core/subject.ts'
import { expandNames, valueSize } from '../../core/values.ts'

/** The model's counterpart of `LogOp`. */
export type Op =
  | { readonly kind: 'append'; readonly entries: readonly string[] }
  | { readonly kind: 'replaceSuffix'; readonly from: number; readonly entries: readonly string[] }
  | { readonly kind: 'trim'; readonly upTo: number }
  | { readonly kind: 'setCompactedIndex'; readonly index: number }
  | { readonly kind: 'setMeta'; readonly key: string; readonly value: string }
  | { readonly kind: 'deleteMeta'; readonly key: string }

export interface ModelLog {
  /** Entries in index order. Compacting beyond the end can leave a gap between two of them. */
  readonly entries: readonly { readonly index: number; readonly value: string }[]
  readonly meta: Readonly<Record<string, string>>
  /** `[first, end)` is the range of untrimmed indexes. `floor` is the compacted index. */
  readonly first: number
  readonly end: number
  readonly floor: number
}

export const emptyModelLog: ModelLog = { entries: [], meta: {}, first: 0, end: 0, floor: 0 }

export const modelNextIndex = ({ end, floor }: ModelLog): number => Math.max(end, floor)
export const modelFirstIndex = (log: ModelLog): number =>
  log.first === log.end ? modelNextIndex(log) : log.first

/** Returns the state after `ops`, or the name of the error that rejects the entire batch. */
export function applyOps(log: ModelLog, ops: readonly Op[]): ModelLog | string {
  let state = log
  for (const op of ops) {
    const next = applyOp(state, op)
    if (typeof next === 'string') return next
    state = next
  }
  return state
}

/** Checks whether `ops` would append at another index in `onDisk` than in `visible`. */
export function movesAppend(ops: readonly Op[], visible: ModelLog, onDisk: ModelLog): boolean {
  const at = ops.findIndex(({ kind }) => kind === 'append')
  const nextIndexOf = (log: ModelLog) => {
    const state = applyOps(log, ops.slice(0, at))
    return typeof state === 'string' ? state : modelNextIndex(state)
  }
  return at >= 0 && nextIndexOf(visible) !== nextIndexOf(onDisk)
}

function applyOp(log: ModelLog, op: Op): ModelLog | string {
  const next = modelNextIndex(log)
  switch (op.kind) {
    case 'append':
      return append(log, next, op.entries)
    case 'replaceSuffix': {
      if (op.from < modelFirstIndex(log) || op.from < log.floor) return 'CompactedError'
      if (op.from > next) return op.entries.length > 0 ? 'LogGapError' : log
      const kept = { ...log, entries: log.entries.filter(({ index }) => index < op.from), end: op.from }
      return append(op.from < next ? kept : log, op.from, op.entries)
    }
    case 'trim': {
      const first = Math.max(log.first, Math.min(op.upTo, log.end))
      return { ...log, entries: log.entries.filter(({ index }) => index >= op.upTo), first }
    }
    case 'setCompactedIndex':
      return { ...log, floor: op.index }
    case 'setMeta':
      return { ...log, meta: { ...log.meta, [op.key]: op.value } }
    case 'deleteMeta': {
      const { [op.key]: _, ...meta } = log.meta
      return { ...log, meta }
    }
    default:
      return op satisfies never
  }
}

function append(log: ModelLog, from: number, names: readonly string[]): ModelLog {
  const added = expandNames(names).map((value, at) => ({ index: from + at, value }))
  if (added.length === 0) return log
  const first = log.first === log.end ? from : log.first
  return { ...log, entries: [...log.entries, ...added], first, end: from + added.length }
}

/**
 * Returns the entries in `[from, to)`, or an empty array if any is missing. Stops before exceeding
 * `maxBytes`, but always includes the first entry.
 */
export function readLog(
  log: ModelLog,
  from: number,
  to: number,
  maxBytes = Number.POSITIVE_INFINITY,
): string[] {
  const found = log.entries.filter(({ index }) => index >= from && index < to).map(({ value }) => value)
  if (found.length < to - from) return []
  let bytes = 0
  const cutoff = found.findIndex((name, at) => {
    bytes += valueSize(name)
    return bytes > maxBytes && at > 0
  })
  return cutoff < 0 ? found : found.slice(0, cutoff)
}

/** Returns the error for the first missing entry in `[from, to)`, if one is missing. */
export function refusalOfRead(log: ModelLog, from: number, to: number): string | undefined {
  let missing = from
  for (const { index } of log.entries) if (index === missing) missing += 1
  if (missing >= to) return undefined
  return missing < modelNextIndex(log) ? 'CompactedError' : 'UnavailableError'
}

export function observeModelLog(log: ModelLog): ObservedState {
  return {
    firstIndex: modelFirstIndex(log),
    nextIndex: modelNextIndex(log),
    compactedIndex: log.floor,
    ...Object.fromEntries(log.entries.map(({ index, value }) => [`entry ${index}`, value])),
    ...log.meta,
  }
}

/** Checks that `state` reaches the durable index, with every entry that `current` has below it. */
export function hasDurableEntries(state: ModelLog, current: ModelLog, durable: number): boolean {
  if (durable > Math.min(modelNextIndex(current), modelNextIndex(state))) return false
  const values = new Map(state.entries.map(({ index, value }) => [index, value]))
  return current.entries.every(({ index, value }) => index >= durable || values.get(index) === value)
}
