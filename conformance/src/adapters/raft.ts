/** Call table and model for the persistent state of a Raft node: its log, term and vote. */
import type { ObservedState } from '../core/subject.ts'
import { expandNames, valueRange } from '../core/values.ts'
import type { AdapterRaftEntry, CallTable, FieldValues } from './calls.ts'
import {
  drawFirstIndex,
  drawRangeRead,
  durableWrite,
  finalTrimCount,
  listReturned,
  manyEntries,
  maxRemoved,
  partialTruncations,
  properPrefixes,
  type RangeRead,
  readOnly,
  type StorageKind,
  trimWrite,
} from './kind.ts'

export const raftCalls = {
  append: {
    description:
      'Writes consecutive `entries`, replacing any existing entries at or after the index of the first.',
    params: { entries: 'entries' },
  },
  save: {
    description:
      'Stores the term and vote. Unless `isAtomic` is set, a crash may leave the new term without a vote.',
    params: { currentTerm: 'index', votedFor: 'server' },
  },
  saveWith: {
    description: 'Performs `save` and `append` atomically.',
    params: { currentTerm: 'index', votedFor: 'server', entries: 'entries' },
    isOptional: true,
  },
  truncate: {
    description: 'Removes all entries at or after index `from`.',
    params: { from: 'index' },
    isOptional: true,
  },
  purge: {
    description:
      'Removes all entries up to and including `index`, which a snapshot covers. Durability may be deferred until the next write or `close`.',
    params: { index: 'index', term: 'index' },
    isOptional: true,
  },
  trim: {
    description:
      'Removes all entries before index `upTo`, for stores that keep no record of a purge. At least one entry remains.',
    params: { upTo: 'index' },
    isOptional: true,
  },
  readRange: {
    description: 'Returns the entries from index `from` up to but excluding `to`, all of which exist.',
    params: { from: 'index', to: 'index' },
    returns: { entries: 'entries' },
    isOptional: true,
  },
  read: {
    description:
      'Returns all entries, the term and the vote. With `purge`, also the index and term of the last purged entry.',
    returns: {
      entries: 'entries',
      currentTerm: 'index',
      votedFor: 'server',
      purgedIndex: 'index?',
      purgedTerm: 'index?',
    },
  },
} as const satisfies CallTable

interface State {
  readonly currentTerm: number
  readonly votedFor: number | null
  /** Index and term of the last entry that was purged. */
  readonly purged: EntryId
  /** Entries whose `data` is a value name rather than the value itself. */
  readonly entries: readonly AdapterRaftEntry[]
  /** The entries that trims have removed, up to the first of `entries`. */
  readonly trimmed: readonly AdapterRaftEntry[]
}

type EntryId = Pick<AdapterRaftEntry, 'index' | 'term'>
type Vote = Pick<State, 'currentTerm' | 'votedFor'>

type Call =
  | RangeRead
  | { readonly kind: 'trim'; readonly upTo: number }
  | { readonly kind: 'append'; readonly entries: readonly AdapterRaftEntry[] }
  | ({ readonly kind: 'save' } & Vote)
  | ({ readonly kind: 'saveWith'; readonly entries: readonly AdapterRaftEntry[] } & Vote)
  | { readonly kind: 'truncate'; readonly from: number }
  | ({ readonly kind: 'purge' } & EntryId)

const lastEntryId = ({ entries, purged }: State): EntryId => entries.at(-1) ?? purged

/** Replaces the log suffix starting at the first index in `added`. */
function withSuffix(state: State, added: readonly AdapterRaftEntry[]): State {
  const [first] = added
  if (first === undefined) return state
  const entries = [...state.entries.filter(({ index }) => index < first.index), ...added]
  // An empty log may start again at any index.
  return { ...state, entries, trimmed: state.entries.length > 0 ? state.trimmed : [] }
}

const withTrim = (state: State, upTo: number): State => ({
  ...state,
  entries: state.entries.filter(({ index }) => index >= upTo),
  trimmed: state.trimmed.concat(state.entries.filter(({ index }) => index < upTo)),
})

function observeEntries(entries: readonly AdapterRaftEntry[]): ObservedState {
  const observed: Record<string, string> = {}
  for (const { index, term, data } of entries) {
    const name = `entry ${index}`
    observed[name in observed ? `${name} (repeated)` : name] = `${data} of term ${term}`
  }
  return observed
}

export const raftKind: StorageKind<State, Call> = {
  calls: raftCalls,
  model: ({ has, isAtomic, anyFirstIndex, canBeEmptied, trimIsHint, drawValue }) => ({
    initial: { currentTerm: 0, votedFor: null, purged: { index: 0, term: 0 }, entries: [], trimmed: [] },
    next(state, draw, stepId) {
      const { currentTerm, votedFor, entries } = state
      const last = lastEntryId(state).index
      const trimmed = entries[finalTrimCount(draw, stepId, entries.length) - 1]
      if (trimmed && has('trim')) return { kind: 'trim', upTo: trimmed.index + 1 }
      if (trimmed && has('purge')) return { kind: 'purge', index: trimmed.index, term: trimmed.term }
      const kind = draw.weighted({
        append: 6,
        save: 4,
        saveWith: has('saveWith') ? 3 : 0,
        truncate: has('truncate') ? 1 : 0,
        purge: has('purge') ? 2 : 0,
        trim: has('trim') ? 2 : 0,
        readRange: has('readRange') ? 2 : 0,
      })
      // After a trim, only the first entry records where the log starts. A store that still has trimmed entries
      // could not start again at another index either.
      const canStartAnywhere = anyFirstIndex && !(trimIsHint && state.trimmed.length > 0)
      const knowsStart = canStartAnywhere || entries[0]?.index === state.purged.index + 1
      const removable = entries.slice(canBeEmptied && knowsStart ? 0 : 1)
      const newEntries = (term: number) => {
        // Append at the end, or overwrite entries from an earlier term.
        const stale = removable.filter((entry) => entry.term < term)
        const from = draw.backFrom(last + 1, maxRemoved(draw, stale.length))
        const overwrites = entries.some((entry) => entry.index === from && entry.term < term)
        const first = overwrites ? from : last === 0 && anyFirstIndex ? drawFirstIndex(draw, 1) : last + 1
        if (draw.reaches('many entries'))
          return expandNames([valueRange(stepId, manyEntries, 100)]).map((data, at) => ({
            index: first + at,
            term,
            data,
          }))
        const more = draw.list(2, (at) => at + 1)
        return [0, ...more].map((at) => ({
          index: first + at,
          term,
          data: drawValue(draw, stepId, at),
        }))
      }
      if (kind === 'saveWith')
        return { kind, currentTerm: currentTerm + 1, votedFor: null, entries: newEntries(currentTerm + 1) }
      if (currentTerm === 0) {
        // Occasionally start above 2^32 to catch integer truncation.
        const first = draw.below(8) === 7 ? 2 ** 32 + 5 : 1
        return { kind: 'save', currentTerm: first, votedFor: draw.between(1, 3) }
      }
      if (kind === 'save') {
        const isNewTerm = votedFor !== null
        return { kind, currentTerm: currentTerm + (isNewTerm ? 1 : 0), votedFor: draw.between(1, 3) }
      }
      const [oldest, ...others] = entries
      if (kind === 'append' || oldest === undefined || removable.length === 0)
        return { kind: 'append', entries: newEntries(currentTerm) }
      if (kind === 'truncate')
        return { kind, from: draw.backFrom(last, maxRemoved(draw, removable.length - 1)) }
      if (kind === 'readRange') return drawRangeRead(draw, oldest.index, last + 1)
      const { index, term } = draw.pick([oldest, ...others.slice(0, maxRemoved(draw, others.length))])
      return kind === 'trim' ? { kind, upTo: index } : { kind, index, term }
    },
    apply(state, call) {
      if (call.kind === 'readRange')
        return readOnly(state, {
          entries: state.entries.filter(({ index }) => index >= call.from && index < call.to),
        })
      if (call.kind === 'trim') return trimWrite(withTrim(state, call.upTo), trimIsHint)
      if (call.kind === 'append') return durableWrite(withSuffix(state, call.entries))
      if (call.kind === 'truncate')
        return durableWrite({ ...state, entries: state.entries.filter(({ index }) => index < call.from) })
      if (call.kind === 'purge') {
        const { index, term } = call.index > state.purged.index ? call : state.purged
        const entries = state.entries.filter((entry) => entry.index > index)
        return {
          ...durableWrite({ ...state, purged: { index, term }, entries, trimmed: [] }),
          isDurable: false,
        }
      }
      const { currentTerm, votedFor } = call
      return durableWrite({
        ...withSuffix(state, call.kind === 'save' ? [] : call.entries),
        currentTerm,
        votedFor,
      })
    },
    misplaces(call, _visible, onDisk) {
      const from = 'entries' in call ? call.entries[0]?.index : undefined
      if (from === undefined) return false
      if (from <= onDisk.purged.index) return true
      return from > lastEntryId(onDisk).index + 1 && !(anyFirstIndex && onDisk.entries.length === 0)
    },
    observe: ({ currentTerm, votedFor, purged, entries }) => ({
      ...(votedFor !== null && { vote: `${votedFor} in term ${currentTerm}` }),
      term: currentTerm,
      purged: `${purged.index} of term ${purged.term}`,
      ...observeEntries(entries),
      'entry count': entries.length,
    }),
    summarize: ({ entries }) => ({ 'entry count': entries.length }),
    bounds: ['purged', 'entry count'],
    untrim(state, observed) {
      const first = (state.trimmed.at(-1)?.index ?? 0) + 1
      return { ...state, entries: listReturned(state.trimmed, first, observed).concat(state.entries) }
    },
    trimIsHint,
    partialStates(state, call) {
      if (isAtomic) return []
      if (call.kind === 'save') return [{ ...state, currentTerm: call.currentTerm, votedFor: null }]
      // A hint allows these states even after it has returned.
      if (call.kind === 'trim' && !trimIsHint)
        return state.entries
          .filter(({ index }) => index < call.upTo)
          .map(({ index }) => withTrim(state, index))
      if (call.kind !== 'append' && call.kind !== 'truncate') return []
      const from = call.kind === 'truncate' ? call.from : (call.entries[0]?.index ?? 0)
      const kept = state.entries.filter(({ index }) => index < from)
      const truncated = partialTruncations(state.entries, kept.length).map((entries) => ({
        ...state,
        entries,
      }))
      if (call.kind === 'truncate') return truncated
      return [
        ...truncated,
        { ...state, entries: kept },
        ...properPrefixes(call.entries).map((partial) => withSuffix(state, partial)),
      ]
    },
  }),
  toInvocations: ({ kind, ...args }) => [[kind, args]],
  toState: ({
    entries,
    currentTerm,
    votedFor,
    purgedIndex = 0,
    purgedTerm = 0,
  }: FieldValues<typeof raftCalls.read.returns>) => ({
    currentTerm,
    votedFor,
    purged: { index: purgedIndex, term: purgedTerm },
    entries,
    trimmed: [],
  }),
}
