/** Paxos storage on a log: the log's own model, with names for what is kept beside the entries. */
import { bytesCodec } from 'holdfast'
import { type Ballot, type PaxosOp, PaxosStorage } from 'holdfast/paxos'
import type { Draw } from '../core/draw.ts'
import { type Applied, type Facts, type Model, Pending, type Storage, type Subject } from '../core/subject.ts'
import { beginningOf, lookAtLog, named, type OpenLog, openOn, placeIn, shrinkingOp } from './log.ts'
import {
  applyOps,
  blankLog,
  firstIndexOf,
  type LogState,
  logFacts,
  nextIndexOf,
  type Op,
  readLog,
} from './log-state.ts'
import { bytesOf, eachName, valueName } from './values.ts'

type Write = PaxosOp<string, string>
type Call =
  | Write
  /** `gather`: one call after the other, visible at once, and durable together later. */
  | { readonly kind: 'writeAtomically' | 'gather'; readonly ops: readonly Write[] }
  | { readonly kind: 'getEntries'; readonly from: number; readonly to: number }
  | { readonly kind: 'getSuffix'; readonly from: number }
  | { readonly kind: 'flush' }

const deferred: readonly string[] = ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot']

function ballotOf({ meta }: LogState): Ballot | undefined {
  return meta['promise'] === undefined ? undefined : (JSON.parse(meta['promise']) as Ballot)
}

/** What an engine that keeps the rules of Paxos may write now. */
function nextWrite(log: LogState, draw: Draw, number: number): Write {
  const kind = draw.weighted({ append: 6, round: 4, replace: 3, shrink: 3, decided: 2, snapshot: 2, stop: 1 })
  const entries = () => draw.list(3, (at) => valueName(draw, number, at))
  const promised = ballotOf(log)
  const decided = Math.min(Number(log.meta['decided index'] ?? 0), nextIndexOf(log))
  if (kind === 'append')
    return draw.below(2) === 0
      ? { kind: 'appendEntry', entry: valueName(draw, number) }
      : { kind: 'appendEntries', entries: entries() }
  if (kind === 'round') {
    if (promised !== undefined && draw.below(2) === 1) return { kind: 'setAcceptedRound', ballot: promised }
    return { kind: 'setPromise', ballot: { configId: 1, n: (promised?.n ?? 0) + 1, priority: 0, pid: 1 } }
  }
  if (kind === 'replace') {
    const from = Math.max(placeIn(log, draw), decided, log.floor, firstIndexOf(log))
    return { kind: 'appendOnPrefix', from, entries: entries() }
  }
  if (kind === 'decided') return { kind: 'setDecidedIdx', index: draw.between(decided, nextIndexOf(log)) }
  if (kind === 'snapshot')
    return { kind: 'setSnapshot', snapshot: draw.below(4) === 3 ? undefined : valueName(draw, number, 8) }
  if (kind === 'stop') {
    const nextConfig = { configurationId: number + 1, nodes: [1, 2] }
    return { kind: 'setStopsign', stopsign: draw.below(3) === 2 ? undefined : { nextConfig } }
  }
  const op = shrinkingOp(log, draw)
  // What is decided stays: here, or in the snapshot below the floor.
  return writeOf(op.kind === 'compact' ? { ...op, index: Math.max(op.index, decided) } : op)
}

/** An operation of the log, as Paxos storage calls it. */
function writeOf(op: Op): Write {
  if (op.kind === 'compact') return { kind: 'setCompactedIdx', index: op.index }
  if (op.kind === 'append') return { kind: 'appendEntries', entries: op.entries }
  return op as Extract<Write, { kind: 'trim' }>
}

function opOf(write: Write): Op {
  const set = (key: string, value: unknown): Op =>
    value === undefined
      ? { kind: 'deleteMeta', key }
      : { kind: 'setMeta', key, value: typeof value === 'string' ? value : JSON.stringify(value) }
  switch (write.kind) {
    case 'appendEntry':
      return { kind: 'append', entries: [write.entry] }
    case 'appendEntries':
      return { kind: 'append', entries: write.entries }
    case 'appendOnPrefix':
      return { kind: 'replaceSuffix', from: write.from, entries: write.entries }
    case 'setCompactedIdx':
      return { kind: 'compact', index: write.index }
    case 'trim':
      return write
    case 'setPromise':
      return set('promise', write.ballot)
    case 'setAcceptedRound':
      return set('accepted round', write.ballot)
    case 'setDecidedIdx':
      return set('decided index', write.index === 0 ? undefined : String(write.index))
    case 'setSnapshot':
      return set('snapshot', write.snapshot)
    case 'setStopsign':
      return set('stop sign', write.stopsign)
    default:
      return write satisfies never
  }
}

export const paxosModel: Model<LogState, Call> = {
  blank: blankLog,
  next(log, draw, number): Call {
    const beginning = beginningOf(log, draw, number)
    if (beginning.length > 0) return { kind: 'writeAtomically', ops: beginning.map(writeOf) }
    const kind = draw.weighted({
      ...{ one: 12, writeAtomically: 3, gather: 4, getEntries: 2, getSuffix: 1, flush: 1 },
    })
    if (kind === 'one') return nextWrite(log, draw, number)
    if (kind === 'flush') return { kind }
    if (kind === 'getSuffix') return { kind, from: placeIn(log, draw) }
    if (kind === 'getEntries') {
      const from = placeIn(log, draw)
      return { kind, from, to: from + draw.below(4) }
    }
    const ops: Write[] = []
    for (let left = draw.below(4); left > 0; left--) {
      const after = applyOps(log, ops.map(opOf))
      ops.push(nextWrite(typeof after === 'string' ? log : after, draw, number * 10 + left))
    }
    // An engine whose call is refused while others are gathered is dropped.
    if (kind === 'gather' && typeof applyOps(log, ops.map(opOf)) === 'string') return { kind: 'flush' }
    return { kind, ops }
  },
  apply(log, call): Applied<LogState> {
    const read = (done: unknown) => ({ state: log, answer: { done }, isDurable: false })
    if (call.kind === 'flush') return { ...read(undefined), isDurable: true }
    if (call.kind === 'getEntries') return read(readLog(log, call.from, call.to))
    if (call.kind === 'getSuffix')
      return read(log.entries.filter(({ index }) => index >= call.from).map(({ value }) => value))
    const writes = 'ops' in call ? call.ops : [call]
    const state = applyOps(log, writes.map(opOf))
    if (typeof state === 'string') return { state: log, answer: { threw: state }, isDurable: false }
    const done = call.kind.startsWith('append') ? nextIndexOf(state) - state.floor : undefined
    const isDeferred = call.kind !== 'gather' && writes.every(({ kind }) => deferred.includes(kind))
    return { state, answer: { done }, isDurable: !isDeferred && writes.length > 0 }
  },
  facts: logFacts,
  halfway(log, call) {
    if (call.kind !== 'gather') return []
    const states = call.ops.map((_, at) => applyOps(log, call.ops.slice(0, at).map(opOf)))
    return states.filter((state) => typeof state !== 'string')
  },
}

type Paxos = PaxosStorage<Uint8Array, Uint8Array>

export function paxosSubject(openLog: OpenLog): Subject<LogState, Call> {
  const codecs = { entryCodec: bytesCodec, snapshotCodec: bytesCodec }
  return {
    ...paxosModel,
    open(directory, failpoints, environment) {
      const open = () => openLog(directory, { failpoints, ...environment })
      return storageOf(openOn(open, (log) => new PaxosStorage(log, { ...codecs, failpoints })))
    },
  }
}

function storageOf(storage: Paxos): Storage<Call> {
  const write = (op: Write): unknown => {
    // One method for each kind of call, with its fields for parameters, in their order.
    const { kind, ...fields } = withBytes(op)
    return (storage[kind] as (...parameters: unknown[]) => unknown)(...Object.values(fields))
  }
  return {
    perform(call) {
      if (call.kind === 'getEntries') return storage.getEntries(call.from, call.to).map(named)
      if (call.kind === 'getSuffix') return storage.getSuffix(call.from).map(named)
      if (call.kind === 'flush') return storage.flush()
      if (!('ops' in call)) return write(call)
      if (call.kind === 'writeAtomically') return storage.writeAtomically(call.ops.map(withBytes))
      return new Pending(storage.gather(() => call.ops.forEach(write)))
    },
    look: () => ({ ...lookAtLog(storage.log), ...metaOf(storage) }),
    close: () => storage.close(),
    abandon: () => storage.log.abandon(),
  }
}

function withBytes(write: Write): PaxosOp<Uint8Array, Uint8Array> {
  if (write.kind === 'appendEntry') return { ...write, entry: bytesOf(write.entry) }
  if (write.kind === 'setSnapshot')
    return { ...write, snapshot: write.snapshot === undefined ? undefined : bytesOf(write.snapshot) }
  return 'entries' in write ? { ...write, entries: eachName(write.entries).map(bytesOf) } : write
}

function metaOf(storage: Paxos): Facts {
  const found = {
    promise: storage.getPromise(),
    'accepted round': storage.getAcceptedRound(),
    'decided index': storage.getDecidedIdx() || undefined,
    snapshot: named(storage.getSnapshot()),
    'stop sign': storage.getStopsign(),
  }
  return Object.fromEntries(
    Object.entries(found).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, typeof value === 'string' ? value : JSON.stringify(value)]],
    ),
  )
}
