/** Model and driver for the log and hard state of a Raft node. */
import type { LogStore } from 'holdfast'
import { type HardState, type LogId, MemorySnapshotStore, type RaftEntry, RaftStorage } from 'holdfast/raft'
import type { Draw } from '../../core/draw.ts'
import {
  type Model,
  type ObservedState,
  PendingResult,
  type StoreDriver,
  type Subject,
  type Transition,
} from '../../core/subject.ts'
import { consume, lend, valueName, valueToBytes } from '../../core/values.ts'
import { consumeValue, drawGrowth, type OpenLog, observeAudit, openOnLog } from './log.ts'

interface Entry extends LogId {
  readonly value: string
}

interface RaftState {
  /** The index and term just before the first entry. */
  readonly boundary: LogId
  readonly entries: readonly Entry[]
  readonly hardState: HardState | undefined
}

type Call =
  | { readonly kind: 'append'; readonly entries: readonly Entry[] }
  /** `saveAsync` is visible immediately and becomes durable later. */
  | { readonly kind: 'save' | 'saveAsync'; readonly state: HardState; readonly entries: readonly Entry[] }
  | { readonly kind: 'truncate'; readonly from: number }
  | { readonly kind: 'purge' | 'installSnapshot'; readonly at: LogId }
  | { readonly kind: 'entries'; readonly low: number; readonly high: number; readonly maxBytes?: number }
  | { readonly kind: 'replaceSuffix'; readonly from: number; readonly entries: readonly Entry[] }
  | { readonly kind: 'match'; readonly at: LogId }
  | { readonly kind: 'term' | 'entry'; readonly index: number }
  | { readonly kind: 'flush' }

const zeroLogId: LogId = { index: 0, term: 0 }
const lastEntryId = ({ entries, boundary }: RaftState): LogId => entries.at(-1) ?? boundary
const termAt = ({ entries, boundary }: RaftState, index: number): number =>
  (entries.find((entry) => entry.index === index) ?? boundary).term

/** Occasionally starts a new node with terms and indexes near 2^32, or enough entries to overflow a cache. */
function drawInitialCall({ hardState, ...raft }: RaftState, draw: Draw, stepId: number): Call | undefined {
  if (lastEntryId({ hardState, ...raft }).index > 0) return undefined
  if (hardState?.currentTerm === largeTerm)
    return { kind: 'installSnapshot', at: { index: 2 ** 32 - 3, term: largeTerm } }
  const scenario = draw.weighted({ plain: 70, far: 9, many: 1 })
  if (scenario === 'far')
    return { kind: 'save', state: { ...hardState, currentTerm: largeTerm, votedFor: undefined }, entries: [] }
  const term = hardState?.currentTerm ?? 0
  const entries = (count: number) =>
    Array.from({ length: count }, (_, at) => ({ index: 1 + at, term, value: `v${stepId}.${at}:100` }))
  return scenario === 'many' ? { kind: 'append', entries: entries(2_000) } : undefined
}

const largeTerm = 2 ** 32 + 5

function nextCall(raft: RaftState, draw: Draw, stepId: number): Call {
  const initial = drawInitialCall(raft, draw, stepId)
  if (initial !== undefined) return initial
  const { boundary, hardState = { currentTerm: 0, votedFor: undefined } } = raft
  const { currentTerm: term, votedFor, commit = 0 } = hardState
  const last = lastEntryId(raft).index
  const growth = drawGrowth(draw, stepId)?.map((value, at) => ({ index: last + 1 + at, term, value }))
  if (growth !== undefined) return { kind: 'append', entries: growth }
  const committed = Math.max(commit, boundary.index)
  const entries = (from: number, entryTerm: number): Entry[] =>
    draw.list(3, (at) => ({ index: from + at, term: entryTerm, value: valueName(draw, stepId, at) }))
  const kind = draw.weighted({
    append: 6,
    vote: 3,
    leader: 3,
    saveAsync: 5,
    commit: 2,
    purge: 2,
    read: 3,
    duplicate: 1,
    truncate: 1,
    install: 1,
    flush: 1,
    invalid: 1,
    replaceSuffix: 1,
    match: 1,
    entry: 2,
  })
  switch (kind) {
    case 'append':
    case 'saveAsync': {
      // Append at the end, or overwrite uncommitted entries from an earlier term.
      const from = draw.backFrom(last + 1, last - committed)
      const first = from <= last && termAt(raft, from) < term ? from : last + 1
      const fresh = entries(first, term)
      return kind === 'append' ? { kind, entries: fresh } : { kind, state: hardState, entries: fresh }
    }
    case 'duplicate': {
      // Simulate a delayed message whose entries are already in the log, or were purged.
      const to = draw.backFrom(raft.entries.length, 3)
      const known = raft.entries.slice(Math.max(0, to - 2), to)
      const purged = to <= 2 && boundary.index > 0 ? [{ ...boundary, value: '' }] : []
      return { kind: 'append', entries: [...purged, ...known] }
    }
    case 'vote': {
      const currentTerm = votedFor === undefined ? term : term + 1
      return {
        kind: 'save',
        state: { ...hardState, currentTerm, votedFor: draw.pick([1, 2, 'three']) },
        entries: [],
      }
    }
    case 'leader': {
      const state = { ...hardState, currentTerm: term + 1, votedFor: undefined }
      return {
        kind: 'save',
        state,
        entries: entries(draw.backFrom(last + 1, last - committed), term + 1),
      }
    }
    case 'commit':
      return {
        kind: 'save',
        state: { ...hardState, commit: draw.backFrom(last, last - committed) },
        entries: [],
      }
    case 'purge': {
      const index = draw.backFrom(committed, committed - boundary.index)
      return { kind, at: { index, term: termAt(raft, index) } }
    }
    case 'install': {
      const index = draw.backFrom(last + 2, last + 1 - committed)
      // The snapshot either matches the log or comes from a leader whose entries supersede it.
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
    case 'invalid':
      return draw.below(2) === 0
        ? { kind: 'save', state: { ...hardState, votedFor: 'another' }, entries: [] }
        : { kind: 'append', entries: [{ index: last + 3, term, value: '' }] }
    default:
      return kind satisfies never
  }
}

function apply(raft: RaftState, call: Call): Transition<RaftState> {
  const { boundary, entries, hardState } = raft
  const last = lastEntryId(raft)
  const succeeded = (change: Partial<RaftState>, isDurable: boolean, result?: unknown) => ({
    state: { ...raft, ...change },
    result: { returned: result },
    isDurable,
  })
  const read = (result: unknown) => ({ state: raft, result: { returned: result }, isDurable: false })
  const threw = (error: string) => ({ state: raft, result: { threw: error }, isDurable: false })
  switch (call.kind) {
    case 'append': {
      const [first] = call.entries
      if (first !== undefined && first.index > last.index + 1) return threw('LogGapError')
      const changed = mergeEntries(raft, call.entries)
      return succeeded({ entries: changed }, changed !== entries)
    }
    case 'save':
    case 'saveAsync': {
      const { currentTerm, votedFor } = call.state
      const isSameTerm = currentTerm === hardState?.currentTerm
      if (isSameTerm && hardState.votedFor !== undefined && hardState.votedFor !== votedFor)
        return threw('HardStateRegressionError')
      const isVoteSame = isSameTerm && hardState.votedFor === votedFor
      const changed = mergeEntries(raft, call.entries)
      return succeeded({ entries: changed, hardState: call.state }, !isVoteSame || changed !== entries)
    }
    case 'truncate':
      return succeeded({ entries: entries.filter(({ index }) => index < call.from) }, call.from <= last.index)
    case 'purge':
    case 'installSnapshot': {
      const { at } = call
      if (at.index <= boundary.index) return succeeded({}, false)
      const matchesLog = entries.some(({ index, term }) => index === at.index && term === at.term)
      const rest = matchesLog ? entries.filter(({ index }) => index > at.index) : []
      return succeeded({ boundary: at, entries: rest }, call.kind === 'installSnapshot')
    }
    case 'entries': {
      const { low, high, maxBytes } = call
      if (low <= boundary.index) return threw('CompactedError')
      if (high > last.index + 1) return threw('UnavailableError')
      const found = entries.filter(({ index }) => index >= low && index < high).map(formatEntry)
      return read(maxBytes === undefined ? found : found.slice(0, 1))
    }
    case 'replaceSuffix': {
      const kept = entries.filter(({ index }) => index < call.from)
      return succeeded(
        { entries: [...kept, ...call.entries] },
        call.from <= last.index || call.entries.length > 0,
      )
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
      return succeeded({}, true)
    default:
      return call satisfies never
  }
}

/** Skips entries that were purged or exist with the same term, and replaces the log from the first mismatch. */
function mergeEntries({ entries, boundary }: RaftState, batch: readonly Entry[]): readonly Entry[] {
  const incoming = batch.filter(({ index }) => index > boundary.index)
  const terms = new Map(entries.map(({ index, term }) => [index, term]))
  const at = incoming.findIndex(({ index, term }) => terms.get(index) !== term)
  const from = incoming[at]?.index
  return from === undefined
    ? entries
    : [...entries.filter(({ index }) => index < from), ...incoming.slice(at)]
}

const formatEntry = ({ term, value }: Omit<Entry, 'index'>): string => `${term}: ${value}`

/** Flattens the state for comparison. The driver adds any audit findings. */
function observeRaftState({ boundary, entries, hardState }: RaftState): ObservedState {
  const last = entries.at(-1) ?? boundary
  return {
    boundary: `${boundary.index} of term ${boundary.term}`,
    last: `${last.index} of term ${last.term}`,
    ...(hardState && { vote: `${hardState.votedFor ?? 'none'} in term ${hardState.currentTerm}` }),
    ...(hardState?.commit !== undefined && { commit: hardState.commit }),
    ...Object.fromEntries(entries.map((entry) => [`entry ${entry.index}`, formatEntry(entry)])),
  }
}

export const raftModel: Model<RaftState, Call> = {
  initial: { boundary: zeroLogId, entries: [], hardState: undefined },
  next: nextCall,
  apply,
  observe: observeRaftState,
  bounds: ['boundary', 'last'],
}

export function raftSubject(openLog: OpenLog): Subject<RaftState, Call> {
  return {
    ...raftModel,
    open(directory, failpoints, environment) {
      const open = () => openLog(directory, { failpoints, ...environment })
      return createDriver(openOnLog(open, assemble))
    },
  }
}

function assemble(log: LogStore): RaftStorage {
  const storage = new RaftStorage({ log, snapshots: new MemorySnapshotStore() })
  // Pretend that the state machine has applied every entry, so that any purge is allowed.
  storage.attachStateMachine({ durableApplied: () => ({ index: Number.MAX_SAFE_INTEGER, term: 0 }) })
  return storage
}

function perform(storage: RaftStorage, call: Call): unknown {
  const { log } = storage
  switch (call.kind) {
    case 'append':
      return lend(toRaftEntries(call), (entries) => log.appendSync(entries))
    case 'save':
      return lend(toRaftSave(call), (changes) => storage.saveSync(changes))
    case 'saveAsync':
      return pendingUnlessRejected(lend(toRaftSave(call), (changes) => storage.save(changes)))
    case 'truncate':
      return log.truncateSync(call.from)
    case 'entries':
      return log.entries(call.low, call.high, { maxBytes: call.maxBytes }).map(toModelEntry).map(formatEntry)
    case 'replaceSuffix':
      return lend(toRaftEntries(call), (entries) => log.replaceSuffixSync(call.from, entries))
    case 'match':
      return consume(lend({ ...call.at }, (at) => log.match(at))).kind
    case 'entry':
      return [formatEntry(toModelEntry(log.entry(call.index)))]
    case 'term':
      return log.term(call.index)
    case 'flush':
      return storage.flushSync()
    default:
      return lend({ ...call.at }, (at) =>
        call.kind === 'purge' ? log.purge(at) : storage.saveSync({ snapshot: at }),
      )
  }
}

/** Returns the first index that `call` writes, if it writes any. */
function firstWrittenIndex(call: Call): number | undefined {
  if (call.kind === 'installSnapshot') return call.at.index
  return 'entries' in call ? call.entries[0]?.index : undefined
}

function createDriver(opened: RaftStorage): StoreDriver<Call> {
  let storage = opened
  /** Where the last write began, until it is known to be accepted. */
  let unacceptedFrom: number | undefined
  return {
    perform(call) {
      // After a rejected replacement, the storage insists on that write. But the model goes on from the stored log,
      // like an engine that has restarted.
      if (unacceptedFrom !== undefined && unacceptedFrom <= storage.log.lastIndex)
        storage = assemble(storage.logStore)
      unacceptedFrom = firstWrittenIndex(call)
      const accept = (result: unknown): unknown => {
        unacceptedFrom = undefined
        return result
      }
      const result = perform(storage, call)
      return result instanceof Promise ? result.then(accept) : accept(result)
    },
    observe() {
      const { log } = storage
      const { firstIndex, lastIndex } = log
      const [boundary, lastLogId] = consume([log.purgeBoundary, log.lastLogId, storage.durable] as const)
      const entries = log.entries(firstIndex, lastIndex + 1).map(toModelEntry)
      const observed = observeRaftState({ boundary, entries, hardState: consume(storage.hardState) })
      return {
        ...observed,
        last: `${lastLogId.index} of term ${lastLogId.term}`,
        ...observeAudit(storage.logStore.audit()),
      }
    },
    close: () => storage.close(),
    simulateCrash: () => storage.logStore.abort(),
  }
}

const toModelEntry = ({ index, term, data }: RaftEntry): Entry => ({
  index,
  term,
  value: consumeValue(data) ?? 'no data',
})

function toRaftEntries({ entries }: { readonly entries: readonly Entry[] }): RaftEntry[] {
  return entries.map(({ index, term, value }) => ({
    index,
    term,
    kind: 'command',
    data: valueToBytes(value),
  }))
}

function toRaftSave(call: { readonly state: HardState; readonly entries: readonly Entry[] }) {
  return { hardState: { ...call.state }, entries: toRaftEntries(call) }
}

/** `save` validates before it returns, so the promise of a rejected call has already settled. */
async function pendingUnlessRejected(saved: Promise<void>): Promise<PendingResult> {
  await Promise.race([saved, Promise.resolve()])
  return new PendingResult(saved)
}
