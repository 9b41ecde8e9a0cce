/** Call table and model for logs that support appending, and optionally truncation and trimming. */
import type { ObservedState } from '../core/subject.ts'
import { expandNames, valueRange } from '../core/values.ts'
import type { CallTable, FieldValues } from './calls.ts'
import {
  drawFirstIndex,
  drawRangeRead,
  durableWrite,
  finalTrimCount,
  manyEntries,
  maxRemoved,
  partialTruncations,
  properPrefixes,
  type RangeRead,
  readOnly,
  type Sequence,
  type StorageKind,
  trimSequence,
  trimWrite,
  untrimSequence,
} from './kind.ts'

export const logCalls = {
  append: {
    description:
      'Appends `entries` in order. Calls may overlap and must take effect in call order. With `anyFirstIndex`, an empty log starts at `firstIndex`.',
    params: { entries: 'texts', firstIndex: 'index?' },
  },
  truncate: {
    description: 'Removes all entries at or after index `from`.',
    params: { from: 'index' },
    isOptional: true,
  },
  trim: {
    description:
      'Removes all entries before index `upTo`. At least one entry remains, and indexes do not change.',
    params: { upTo: 'index' },
    isOptional: true,
  },
  readRange: {
    description: 'Returns the entries from index `from` up to but excluding `to`, all of which exist.',
    params: { from: 'index', to: 'index' },
    returns: { entries: 'texts' },
    isOptional: true,
  },
  read: {
    description: 'Returns all entries and the index of the first one.',
    returns: { entries: 'texts', firstIndex: 'index?' },
  },
} as const satisfies CallTable

type Call =
  | RangeRead
  | {
      readonly kind: 'append'
      readonly entries: readonly string[]
      /** The one entry of a second, overlapping append that starts `ticks` event loop ticks later. */
      readonly concurrent?: readonly [string]
      readonly ticks?: number
      readonly firstIndex?: number
    }
  | { readonly kind: 'truncate'; readonly from: number }
  | { readonly kind: 'trim'; readonly upTo: number }

type Append = Extract<Call, { kind: 'append' }>

/** Returns the entries of each `append` invocation. */
const appendBatches = ({ entries, concurrent }: Append): string[][] =>
  [entries, concurrent ?? []].map(expandNames).filter(({ length }) => length > 0)

/** Lists the entries that an unfinished call may have added. Either of two overlapping appends may fail alone. */
function partialAppends(call: Append, isAtomic: boolean, durableParts: readonly number[]): string[][] {
  const [firstBatch = [], secondBatch = []] = appendBatches(call)
  const prefixes = isAtomic ? [] : properPrefixes(firstBatch)
  if (secondBatch.length === 0) return prefixes
  if (durableParts.includes(0)) return [firstBatch]
  if (durableParts.includes(1)) return [[], ...prefixes].map((prefix) => [...prefix, ...secondBatch])
  return [secondBatch, firstBatch, ...prefixes]
}

const withAppended = (state: Sequence, { firstIndex }: Append, added: readonly string[]): Sequence => ({
  ...(firstIndex === undefined ? state : { first: firstIndex, trimmed: [] }),
  entries: [...state.entries, ...added],
})

const endIndex = ({ first, entries }: Sequence): number => first + entries.length

/** A log that can start anywhere need not remember its position while it is empty. */
const bounds = ({ first, entries }: Sequence, anyFirstIndex: boolean): ObservedState =>
  anyFirstIndex && entries.length === 0 ? {} : { firstIndex: first, nextIndex: first + entries.length }

export const logKind: StorageKind<Sequence, Call> = {
  calls: logCalls,
  model: ({ has, isAtomic, anyFirstIndex, canBeEmptied, trimIsHint, drawValue }) => ({
    initial: { first: 0, entries: [], trimmed: [] },
    next(state, draw, stepId) {
      const { first, entries } = state
      const trimmed = finalTrimCount(draw, stepId, entries.length)
      if (trimmed > 0 && has('trim')) return { kind: 'trim', upTo: first + trimmed }
      const kind = draw.weighted({
        append: 6,
        truncate: has('truncate') ? 2 : 0,
        trim: has('trim') ? 2 : 0,
        readRange: has('readRange') ? 2 : 0,
      })
      if (kind === 'append' || entries.length === 0) {
        const start = anyFirstIndex && entries.length === 0 && { firstIndex: drawFirstIndex(draw, 0) }
        if (draw.reaches('many entries'))
          return { kind: 'append', entries: [valueRange(stepId, manyEntries, 100)], ...start }
        const more = draw.list(3, (at) => drawValue(draw, stepId, at + 1))
        const added = [drawValue(draw, stepId), ...more]
        if (start || draw.below(4) < 3) return { kind: 'append', entries: added, ...start }
        const concurrent = [drawValue(draw, stepId, 4)] as const
        const ticks = draw.below(4)
        return { kind: 'append', entries: added, concurrent, ...(ticks > 0 && { ticks }) }
      }
      const end = first + entries.length
      if (kind === 'readRange') return drawRangeRead(draw, first, end)
      // A store that still has trimmed entries is not empty, so it could not start again at another index.
      const keepsOne = !canBeEmptied || (anyFirstIndex && trimIsHint && state.trimmed.length > 0)
      return kind === 'truncate'
        ? { kind, from: draw.backFrom(end, maxRemoved(draw, entries.length - (keepsOne ? 1 : 0))) }
        : { kind, upTo: draw.between(first, first + maxRemoved(draw, entries.length - 1)) }
    },
    apply(state, call) {
      const { first, entries } = state
      if (call.kind === 'readRange')
        return readOnly(state, { entries: entries.slice(call.from - first, call.to - first) })
      if (call.kind === 'append') return durableWrite(withAppended(state, call, appendBatches(call).flat()))
      if (call.kind === 'truncate')
        return durableWrite({ ...state, entries: entries.slice(0, Math.max(0, call.from - first)) })
      return trimWrite(trimSequence(state, call.upTo), trimIsHint)
    },
    misplaces(call, visible, onDisk) {
      if (call.kind !== 'append') return false
      return call.firstIndex === undefined
        ? endIndex(onDisk) !== endIndex(visible)
        : onDisk.entries.length > 0
    },
    observe: (state) => ({
      ...Object.fromEntries(state.entries.map((name, at) => [`entry ${state.first + at}`, name])),
      ...bounds(state, anyFirstIndex),
    }),
    summarize: (state) => bounds(state, anyFirstIndex),
    bounds: ['firstIndex', 'nextIndex'],
    untrim: untrimSequence,
    trimIsHint,
    partialStates(state, call, durableParts = []) {
      const { first, entries } = state
      if (call.kind === 'readRange' || (call.kind !== 'append' && isAtomic)) return []
      if (call.kind === 'truncate')
        return partialTruncations(entries, Math.max(0, call.from - first)).map((partial) => ({
          ...state,
          entries: partial,
        }))
      if (call.kind === 'append')
        return partialAppends(call, isAtomic, durableParts).map((added) => withAppended(state, call, added))
      // A hint allows these states even after it has returned.
      if (trimIsHint) return []
      return entries
        .slice(1, Math.max(0, call.upTo - first))
        .map((_, at) => trimSequence(state, first + at + 1))
    },
  }),
  toInvocations(call) {
    if (call.kind === 'readRange') return [[call.kind, { from: call.from, to: call.to }]]
    if (call.kind === 'truncate') return [[call.kind, { from: call.from }]]
    if (call.kind === 'trim') return [[call.kind, { upTo: call.upTo }]]
    return appendBatches(call).map((names, at) => [
      'append',
      { entries: names, firstIndex: call.firstIndex },
      at * (call.ticks ?? 0),
    ])
  },
  toState: ({ entries, firstIndex = 0 }: FieldValues<typeof logCalls.read.returns>) => ({
    first: firstIndex,
    entries,
    trimmed: [],
  }),
}
