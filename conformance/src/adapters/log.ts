/** Call table and model for logs that support appending, and optionally truncation and trimming. */
import { expandNames, valueRange } from '../subjects/values.ts'
import type { CallTable, FieldValues } from './calls.ts'
import {
  drawNonEmptyValue,
  durableWrite,
  identifyText,
  partialTruncations,
  properPrefixes,
  type StorageKind,
  valueToText,
} from './kind.ts'

export const logCalls = {
  append: {
    description: 'Appends `entries` in order. Calls may overlap and must take effect in call order.',
    params: { entries: 'texts' },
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
  read: {
    description: 'Returns all entries and the index of the first one.',
    returns: { entries: 'texts', firstIndex: 'index?' },
  },
} as const satisfies CallTable

interface State {
  readonly first: number
  readonly entries: readonly string[]
}

type Call =
  | {
      readonly kind: 'append'
      readonly entries: readonly string[]
      /** Entries for a second, overlapping append that starts `ticks` event loop ticks later. */
      readonly concurrent?: readonly string[]
      readonly ticks?: number
    }
  | { readonly kind: 'truncate'; readonly from: number }
  | { readonly kind: 'trim'; readonly upTo: number }

/** Returns the entries of each `append` invocation. */
const appendBatches = ({ entries, concurrent = [] }: Extract<Call, { kind: 'append' }>): string[][] =>
  [entries, concurrent].map(expandNames).filter(({ length }) => length > 0)

const summarize = ({ first, entries }: State) => ({ firstIndex: first, nextIndex: first + entries.length })

export const logKind: StorageKind<State, Call> = {
  calls: logCalls,
  model: ({ has, isAtomic }) => ({
    initial: { first: 0, entries: [] },
    next({ first, entries }, draw, stepId) {
      const kind = draw.weighted({ append: 6, truncate: has('truncate') ? 2 : 0, trim: has('trim') ? 2 : 0 })
      if (kind === 'append' || entries.length === 0) {
        // Occasionally write enough entries to overflow a cache.
        if (entries.length === 0 && draw.below(40) === 39)
          return { kind: 'append', entries: [valueRange(stepId, 2_000, 100)] }
        const more = draw.list(3, (at) => drawNonEmptyValue(draw, stepId, at + 1))
        const added = [drawNonEmptyValue(draw, stepId), ...more]
        if (draw.below(4) < 3) return { kind: 'append', entries: added }
        const concurrent = [drawNonEmptyValue(draw, stepId, 4)]
        const ticks = draw.below(4)
        return { kind: 'append', entries: added, concurrent, ...(ticks > 0 && { ticks }) }
      }
      const end = first + entries.length
      return kind === 'truncate'
        ? { kind, from: draw.backFrom(end, entries.length) }
        : { kind, upTo: draw.between(first, end - 1) }
    },
    apply({ first, entries }, call) {
      if (call.kind === 'append')
        return durableWrite({ first, entries: [...entries, ...appendBatches(call).flat()] })
      if (call.kind === 'truncate')
        return durableWrite({ first, entries: entries.slice(0, call.from - first) })
      return durableWrite({ first: call.upTo, entries: entries.slice(call.upTo - first) })
    },
    observe: (state) => ({
      // List entries first: only the first mismatch is reported, and a wrong entry is the most informative.
      ...Object.fromEntries(state.entries.map((name, at) => [`entry ${state.first + at}`, name])),
      ...summarize(state),
    }),
    summarize,
    partialStates({ first, entries }, call) {
      if (call.kind !== 'append' && isAtomic) return []
      if (call.kind === 'truncate')
        return partialTruncations(entries, call.from - first).map((partial) => ({ first, entries: partial }))
      if (call.kind === 'trim')
        return entries
          .slice(1, call.upTo - first)
          .map((_, at) => ({ first: first + at + 1, entries: entries.slice(at + 1) }))
      const [firstBatch = [], secondBatch = []] = appendBatches(call)
      // Either of two overlapping appends may succeed without the other.
      const parts = secondBatch.length > 0 ? [secondBatch, firstBatch] : []
      const partial = isAtomic ? parts : [...parts, ...properPrefixes([...firstBatch, ...secondBatch])]
      return partial.map((added) => ({ first, entries: [...entries, ...added] }))
    },
  }),
  toInvocations(call) {
    if (call.kind === 'truncate') return [[call.kind, { from: call.from }]]
    if (call.kind === 'trim') return [[call.kind, { upTo: call.upTo }]]
    return appendBatches(call).map((names, at) => [
      'append',
      { entries: names.map(valueToText) },
      at * (call.ticks ?? 0),
    ])
  },
  toState: ({ entries, firstIndex = 0 }: FieldValues<typeof logCalls.read.returns>) => ({
    first: firstIndex,
    entries: entries.map(identifyText),
  }),
}
