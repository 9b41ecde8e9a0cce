/** Call table and model for the persistent state of a Multi-Paxos node. Names follow OmniPaxos. */
import { expandNames, valueRange } from '../core/values.ts'
import type { CallTable, FieldValues } from './calls.ts'
import {
  durableWrite,
  finalTrimCount,
  manyEntries,
  maxRemoved,
  partialTruncations,
  properPrefixes,
  type Sequence,
  type StorageKind,
  trimSequence,
  trimWrite,
  untrimSequence,
} from './kind.ts'

export const paxosCalls = {
  appendEntries: { description: 'Appends `entries` in order.', params: { entries: 'texts' } },
  appendOnPrefix: {
    description: 'Replaces all entries at or after index `from` with `entries`.',
    params: { from: 'index', entries: 'texts' },
  },
  setPromise: { description: 'Stores the promised ballot.', params: { ballot: 'ballot' } },
  setAcceptedRound: {
    description: 'Stores the most recently accepted ballot.',
    params: { ballot: 'ballot' },
  },
  setDecidedIdx: {
    description:
      'Stores the number of decided entries. Durability may be deferred until the next write or `close`.',
    params: { index: 'index' },
  },
  trim: {
    description:
      'Removes all entries before index `upTo`. At least one entry remains, and indexes do not change.',
    params: { upTo: 'index' },
    isOptional: true,
  },
  read: {
    description: 'Returns the entire state. A ballot that was never set is `null`.',
    returns: {
      entries: 'texts',
      firstIndex: 'index?',
      decidedIdx: 'index',
      promise: 'ballot',
      acceptedRound: 'ballot',
    },
  },
} as const satisfies CallTable

type Ballot = FieldValues<typeof paxosCalls.setPromise.params>['ballot']

interface State extends Sequence {
  readonly promise: Ballot
  readonly acceptedRound: Ballot
  readonly decidedIdx: number
}

type Call =
  | { readonly kind: 'appendEntries'; readonly entries: readonly string[] }
  | { readonly kind: 'appendOnPrefix'; readonly from: number; readonly entries: readonly string[] }
  | { readonly kind: 'setPromise' | 'setAcceptedRound'; readonly ballot: Ballot }
  | { readonly kind: 'setDecidedIdx'; readonly index: number }
  | { readonly kind: 'trim'; readonly upTo: number }

const endIndex = ({ first, entries }: State): number => first + entries.length

/** Replaces the entries at or after index `from` with `added`. */
const withSuffix = (state: State, from: number, added: readonly string[]): State => ({
  ...state,
  entries: [...state.entries.slice(0, from - state.first), ...added],
})

export const paxosKind: StorageKind<State, Call> = {
  calls: paxosCalls,
  model: ({ has, isAtomic, trimIsHint, drawValue }) => ({
    initial: { promise: null, acceptedRound: null, decidedIdx: 0, first: 0, entries: [], trimmed: [] },
    next(state, draw, stepId) {
      const { first, entries, decidedIdx } = state
      const trimmed = finalTrimCount(draw, stepId, entries.length)
      if (trimmed > 0 && has('trim')) return { kind: 'trim', upTo: first + trimmed }
      const kind = draw.weighted({
        appendEntries: 6,
        setPromise: 3,
        setAcceptedRound: 2,
        appendOnPrefix: 3,
        setDecidedIdx: 2,
        trim: has('trim') && entries.length > 0 ? 2 : 0,
      })
      const end = endIndex(state)
      // Rounds only increase. Occasionally start above 2^32 to catch integer truncation.
      const rounds = [state.promise, state.acceptedRound].flatMap((ballot) => ballot?.n ?? [])
      const lastRound = rounds.length > 0 ? Math.max(...rounds) : draw.below(8) === 7 ? 2 ** 32 : 0
      const ballot = { configId: 1, n: lastRound + 1, priority: 0, pid: draw.between(1, 3) }
      if (kind === 'setDecidedIdx')
        return { kind, index: draw.between(decidedIdx, Math.max(decidedIdx, end)) }
      if (kind === 'trim')
        return { kind, upTo: draw.between(first, first + maxRemoved(draw, entries.length - 1)) }
      if (kind !== 'appendEntries' && kind !== 'appendOnPrefix') return { kind, ballot }
      const more = draw.list(2, (at) => drawValue(draw, stepId, at + 1))
      const added = [drawValue(draw, stepId), ...more]
      if (draw.reaches('many entries'))
        return { kind: 'appendEntries', entries: expandNames([valueRange(stepId, manyEntries, 100)]) }
      if (kind === 'appendEntries') return { kind, entries: added }
      return { kind, from: draw.backFrom(end, maxRemoved(draw, entries.length)), entries: added }
    },
    apply(state, call) {
      switch (call.kind) {
        case 'appendEntries':
          return durableWrite(withSuffix(state, endIndex(state), call.entries))
        case 'appendOnPrefix':
          return durableWrite(withSuffix(state, call.from, call.entries))
        case 'setPromise':
          return durableWrite({ ...state, promise: call.ballot })
        case 'setAcceptedRound':
          return durableWrite({ ...state, acceptedRound: call.ballot })
        case 'setDecidedIdx':
          return { ...durableWrite({ ...state, decidedIdx: call.index }), isDurable: false }
        case 'trim':
          return trimWrite(trimSequence(state, call.upTo), trimIsHint)
        default:
          return call satisfies never
      }
    },
    misplaces(call, visible, onDisk) {
      if (call.kind === 'appendEntries') return endIndex(onDisk) !== endIndex(visible)
      return call.kind === 'appendOnPrefix' && (call.from < onDisk.first || call.from > endIndex(onDisk))
    },
    observe: (state) => ({
      promise: formatBallot(state.promise),
      'accepted round': formatBallot(state.acceptedRound),
      ...Object.fromEntries(state.entries.map((name, at) => [`entry ${state.first + at}`, name])),
      'decided index': state.decidedIdx,
      firstIndex: state.first,
      nextIndex: endIndex(state),
    }),
    summarize: (state) => ({ nextIndex: endIndex(state) }),
    bounds: ['firstIndex', 'nextIndex'],
    untrim: untrimSequence,
    trimIsHint,
    partialStates(state, call) {
      if (isAtomic || !('entries' in call)) return []
      const from = call.kind === 'appendOnPrefix' ? call.from : endIndex(state)
      return [
        ...partialTruncations(state.entries, from - state.first).map((entries) => ({ ...state, entries })),
        ...[[], ...properPrefixes(call.entries)].map((partial) => withSuffix(state, from, partial)),
      ]
    },
  }),
  toInvocations: ({ kind, ...args }) => [[kind, args]],
  toState({ entries, firstIndex = 0, ...others }: FieldValues<typeof paxosCalls.read.returns>) {
    return { ...others, first: firstIndex, entries, trimmed: [] }
  },
}

const formatBallot = (ballot: Ballot): string =>
  ballot === null ? 'none' : `${ballot.n} of ${ballot.pid} in configuration ${ballot.configId}`
