/** The log and the hard state of one Raft node, called as an engine that keeps Raft's rules calls them. */
import { type HardState, type LogId, MemorySnapshotStore, type RaftEntry, RaftStorage } from 'holdfast/raft'
import type { Draw } from '../core/draw.ts'
import { type Applied, type Facts, type Model, Pending, type Storage, type Subject } from '../core/subject.ts'
import { auditFacts, named, type OpenLog, openOn } from './log.ts'
import { bytesOf, overwrite, valueName } from './values.ts'

interface Entry extends LogId {
  readonly value: string
}

interface RaftState {
  /** The place just before the first entry. */
  readonly boundary: LogId
  readonly entries: readonly Entry[]
  readonly hardState: HardState | undefined
}

type Call =
  | { readonly kind: 'append'; readonly entries: readonly Entry[] }
  | { readonly kind: 'save'; readonly state: HardState }
  /** `saveLater`: visible at once, and durable later. */
  | { readonly kind: 'saveWith' | 'saveLater'; readonly state: HardState; readonly entries: readonly Entry[] }
  | { readonly kind: 'truncate'; readonly from: number }
  | { readonly kind: 'purge' | 'installSnapshot'; readonly at: LogId }
  | { readonly kind: 'entries'; readonly low: number; readonly high: number; readonly maxBytes?: number }
  | { readonly kind: 'replaceSuffix'; readonly from: number; readonly entries: readonly Entry[] }
  | { readonly kind: 'match'; readonly at: LogId }
  | { readonly kind: 'term' | 'entry'; readonly index: number }
  | { readonly kind: 'flush' }

const nowhere: LogId = { index: 0, term: 0 }
const lastOf = ({ entries, boundary }: RaftState): LogId => entries.at(-1) ?? boundary
const termAt = ({ entries, boundary }: RaftState, index: number): number =>
  (entries.find((one) => one.index === index) ?? boundary).term

/** A new node may begin where terms and indexes no longer have 32 bits, or with more entries than a cache holds. */
function beginningOf({ hardState, ...raft }: RaftState, draw: Draw, number: number): Call | undefined {
  if (lastOf({ hardState, ...raft }).index > 0) return undefined
  if (hardState?.currentTerm === farTerm)
    return { kind: 'installSnapshot', at: { index: 2 ** 32 - 3, term: farTerm } }
  const how = draw.weighted({ plain: 70, far: 9, many: 1 })
  if (how === 'far')
    return { kind: 'save', state: { ...hardState, currentTerm: farTerm, votedFor: undefined } }
  const term = hardState?.currentTerm ?? 0
  const entries = (count: number) =>
    Array.from({ length: count }, (_, at) => ({ index: 1 + at, term, value: `v${number}.${at}:100` }))
  return how === 'many' ? { kind: 'append', entries: entries(2_000) } : undefined
}

const farTerm = 2 ** 32 + 5

function nextCall(raft: RaftState, draw: Draw, number: number): Call {
  const beginning = beginningOf(raft, draw, number)
  if (beginning !== undefined) return beginning
  const { boundary, hardState = { currentTerm: 0, votedFor: undefined } } = raft
  const { currentTerm: term, votedFor, commit = 0 } = hardState
  const last = lastOf(raft).index
  const committed = Math.max(commit, boundary.index)
  const entries = (from: number, of: number): Entry[] =>
    draw.list(3, (at) => ({ index: from + at, term: of, value: valueName(draw, number, at) }))
  const kind = draw.weighted({
    ...{ append: 6, vote: 3, leader: 3, saveLater: 5, commit: 2, purge: 2, read: 3 },
    ...{ again: 1, truncate: 1, install: 1, flush: 1, wrong: 1, replaceSuffix: 1, match: 1, entry: 2 },
  })
  switch (kind) {
    case 'append':
    case 'saveLater': {
      // From where the log ends, or over what another leader has written and nobody has committed.
      const from = draw.backFrom(last + 1, last - committed)
      const first = from <= last && termAt(raft, from) < term ? from : last + 1
      const fresh = entries(first, term)
      return kind === 'append' ? { kind, entries: fresh } : { kind, state: hardState, entries: fresh }
    }
    case 'again': {
      // A message that comes late: the log has all of it, and may have more.
      const to = draw.backFrom(raft.entries.length, 3)
      return { kind: 'append', entries: raft.entries.slice(Math.max(0, to - 2), to) }
    }
    case 'vote': {
      const currentTerm = votedFor === undefined ? term : term + 1
      return { kind: 'save', state: { ...hardState, currentTerm, votedFor: draw.pick([1, 2, 'three']) } }
    }
    case 'leader': {
      const state = { ...hardState, currentTerm: term + 1, votedFor: undefined }
      return {
        kind: 'saveWith',
        state,
        entries: entries(draw.backFrom(last + 1, last - committed), term + 1),
      }
    }
    case 'commit':
      return { kind: 'save', state: { ...hardState, commit: draw.backFrom(last, last - committed) } }
    case 'purge': {
      const index = draw.backFrom(committed, committed - boundary.index)
      return { kind, at: { index, term: termAt(raft, index) } }
    }
    case 'install': {
      const index = draw.backFrom(last + 2, last + 1 - committed)
      // Of what the log has there, or of a leader whose entries are to take its place.
      const isKnown = index === committed || (index <= last && draw.below(2) === 0)
      return { kind: 'installSnapshot', at: { index, term: isKnown ? termAt(raft, index) : term } }
    }
    case 'truncate':
      return { kind, from: draw.backFrom(last + 1, last - committed) }
    case 'replaceSuffix': {
      const from = draw.backFrom(last + 1, last - committed)
      return { kind, from, entries: entries(from, term) }
    }
    case 'match':
      return { kind, at: { index: Math.max(1, draw.backFrom(last + 1, 4)), term } }
    case 'entry':
      return { kind, index: Math.max(1, draw.backFrom(last, 2)) }
    case 'read': {
      const isOld = draw.below(3) === 2
      const low = isOld ? draw.between(boundary.index, last) : Math.max(1, draw.backFrom(last + 2, 4))
      if (draw.below(2) === 0) return { kind: 'term', index: Math.max(0, low - 1) }
      return {
        kind: 'entries',
        low: Math.max(1, low),
        high: Math.max(1, low) + draw.below(4),
        ...(draw.below(4) === 3 && { maxBytes: 1 }),
      }
    }
    case 'flush':
      return { kind }
    case 'wrong':
      return draw.below(2) === 0
        ? { kind: 'save', state: { ...hardState, votedFor: 'another' } }
        : { kind: 'append', entries: [{ index: last + 3, term, value: '' }] }
    default:
      return kind satisfies never
  }
}

function apply(raft: RaftState, call: Call): Applied<RaftState> {
  const { boundary, entries, hardState } = raft
  const last = lastOf(raft)
  const done = (change: Partial<RaftState>, isDurable: boolean, answer?: unknown) => ({
    ...{ state: { ...raft, ...change }, answer: { done: answer }, isDurable },
  })
  const read = (answer: unknown) => ({ state: raft, answer: { done: answer }, isDurable: false })
  const threw = (error: string) => ({ state: raft, answer: { threw: error }, isDurable: false })
  switch (call.kind) {
    case 'append': {
      const [first] = call.entries
      if (first !== undefined && first.index > last.index + 1) return threw('LogGapError')
      const changed = appended(raft, call.entries)
      return done({ entries: changed }, changed !== entries)
    }
    case 'save':
    case 'saveWith':
    case 'saveLater': {
      const { currentTerm, votedFor } = call.state
      const isSameTerm = currentTerm === hardState?.currentTerm
      if (isSameTerm && hardState.votedFor !== undefined && hardState.votedFor !== votedFor)
        return threw('HardStateRegressionError')
      const isVoteSame = isSameTerm && hardState.votedFor === votedFor
      const changed = call.kind === 'save' ? entries : appended(raft, call.entries)
      return done({ entries: changed, hardState: call.state }, !isVoteSame || changed !== entries)
    }
    case 'truncate':
      return done({ entries: entries.filter(({ index }) => index < call.from) }, call.from <= last.index)
    case 'purge':
    case 'installSnapshot': {
      const { at } = call
      if (at.index <= boundary.index) return done({}, false)
      const isThere = entries.some(({ index, term }) => index === at.index && term === at.term)
      const rest = isThere ? entries.filter(({ index }) => index > at.index) : []
      return done({ boundary: at, entries: rest }, call.kind === 'installSnapshot')
    }
    case 'entries': {
      const { low, high, maxBytes } = call
      if (low <= boundary.index) return threw('CompactedError')
      if (high > last.index + 1) return threw('UnavailableError')
      const found = entries.filter(({ index }) => index >= low && index < high).map(say)
      return read(maxBytes === undefined ? found : found.slice(0, 1))
    }
    case 'replaceSuffix': {
      const kept = entries.filter(({ index }) => index < call.from)
      return done({ entries: [...kept, ...call.entries] }, call.from <= last.index || call.entries.length > 0)
    }
    case 'match':
      if (call.at.index < boundary.index) return read('purged')
      if (call.at.index > last.index) return read('beyond')
      return read(termAt(raft, call.at.index) === call.at.term ? 'same' : 'conflict')
    case 'entry':
      return apply(raft, { kind: 'entries', low: call.index, high: call.index + 1 })
    case 'term':
      if (call.index < boundary.index) return threw('CompactedError')
      return call.index > last.index ? threw('UnavailableError') : read(termAt(raft, call.index))
    case 'flush':
      return done({}, true)
    default:
      return call satisfies never
  }
}

/** What is there already with the same term stays; from the first one on that is not, all is replaced. */
function appended({ entries }: RaftState, given: readonly Entry[]): readonly Entry[] {
  const terms = new Map(entries.map(({ index, term }) => [index, term]))
  const at = given.findIndex(({ index, term }) => terms.get(index) !== term)
  const from = given[at]?.index
  return from === undefined ? entries : [...entries.filter(({ index }) => index < from), ...given.slice(at)]
}

const say = ({ term, value }: Omit<Entry, 'index'>): string => `${term}: ${value}`

/** Everything that a node shows, but for what an audit finds. */
function factsOf({ boundary, entries, hardState }: RaftState): Facts {
  const last = entries.at(-1) ?? boundary
  return {
    ...{ boundary: `${boundary.index} of term ${boundary.term}`, last: `${last.index} of term ${last.term}` },
    ...(hardState && { vote: `${hardState.votedFor ?? 'none'} in term ${hardState.currentTerm}` }),
    ...(hardState?.commit !== undefined && { commit: hardState.commit }),
    ...Object.fromEntries(entries.map((entry) => [`entry ${entry.index}`, say(entry)])),
  }
}

export const raftModel: Model<RaftState, Call> = {
  blank: { boundary: nowhere, entries: [], hardState: undefined },
  next: nextCall,
  apply,
  facts: factsOf,
}

export function raftSubject(openLog: OpenLog): Subject<RaftState, Call> {
  return {
    ...raftModel,
    open(directory, failpoints, environment) {
      const options = { failpoints }
      const snapshots = new MemorySnapshotStore()
      const open = () => openLog(directory, { ...options, ...environment })
      return storageOf(openOn(open, (log) => new RaftStorage({ log, snapshots }, options)))
    },
  }
}

function storageOf(storage: RaftStorage): Storage<Call> {
  const { log, hardState } = storage
  // It has all that is purged.
  storage.state = { durableApplied: () => ({ index: Number.MAX_SAFE_INTEGER, term: 0 }) }
  return {
    perform(call) {
      switch (call.kind) {
        case 'append':
          return lending(call.entries, (entries) => log.append(entries))
        case 'save':
          return hardState.save(call.state)
        case 'saveWith':
          return lending(call.entries, (entries) => hardState.saveWith(call.state, entries))
        case 'saveLater':
          return lending(
            call.entries,
            (entries) => new Pending(storage.save({ hardState: call.state, entries })),
          )
        case 'truncate':
          return log.truncate(call.from)
        case 'entries':
          return log.entries(call.low, call.high, { maxBytes: call.maxBytes }).map(entryOf).map(say)
        case 'replaceSuffix':
          return lending(call.entries, (entries) => log.replaceSuffix(call.from, entries))
        case 'match':
          return log.match(call.at).kind
        case 'entry':
          return [say(entryOf(log.entry(call.index)))]
        case 'term':
          return log.term(call.index)
        case 'flush':
          return log.flush()
        default:
          return log[call.kind](call.at)
      }
    },
    look() {
      const { firstIndex, lastIndex, purgeBoundary: boundary, lastLogId } = log
      const entries = log.entries(firstIndex, lastIndex + 1).map(entryOf)
      const facts = factsOf({ boundary, entries, hardState: hardState.load() })
      return {
        ...facts,
        last: `${lastLogId.index} of term ${lastLogId.term}`,
        ...auditFacts(log.log.audit()),
      }
    },
    close: () => log.close(),
    abandon: () => log.log.abandon(),
  }
}

const entryOf = ({ index, term, data }: RaftEntry): Entry => ({ index, term, value: named(data) })

function lending<T>(entries: readonly Entry[], use: (entries: RaftEntry[]) => T): T {
  const lent = entries.map(
    ({ index, term, value }) => ({ index, term, kind: 'command', data: bytesOf(value) }) as const,
  )
  try {
    return use(lent)
  } finally {
    for (const { data } of lent) overwrite(data)
  }
}
