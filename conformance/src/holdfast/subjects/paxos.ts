/** Model and driver for Paxos storage. Reuses the log model, with the Paxos state stored as metadata. */
import { bytesCodec } from 'holdfast'
import { type Ballot, type PaxosOp, PaxosStorage } from 'holdfast/paxos'
import type { Draw } from '../../core/draw.ts'
import {
  type Model,
  type ObservedState,
  PendingResult,
  type StoreDriver,
  type Subject,
  type Transition,
} from '../../core/subject.ts'
import { consume, expandNames, lend, valueName, valueToBytes } from '../../core/values.ts'
import {
  consumeValue,
  drawGrowth,
  drawIndex,
  drawInitialOps,
  type OpenLog,
  observeLog,
  openOnLog,
} from './log.ts'
import {
  applyOps,
  emptyModelLog,
  type ModelLog,
  modelFirstIndex,
  modelNextIndex,
  movesAppend,
  type Op,
  observeModelLog,
  readLog,
} from './log-state.ts'

type Write = PaxosOp<string, string>
type Call =
  | Write
  /** `batch` is a group commit: each operation is visible immediately and they share one flush. */
  | { readonly kind: 'writeAtomically' | 'batch'; readonly ops: readonly Write[] }
  | { readonly kind: 'getEntries'; readonly from: number; readonly to: number }
  | { readonly kind: 'getSuffix'; readonly from: number }
  | { readonly kind: 'flush' }

const deferred: readonly string[] = ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot']

const ballotOf = (n: number): Ballot => ({ configId: 1, n, priority: 0, pid: 1 })
const roundOf = ({ meta }: ModelLog, key: 'promise' | 'accepted round'): number =>
  meta[key] === undefined ? -1 : (JSON.parse(meta[key]) as Ballot).n
const decidedOf = ({ meta }: ModelLog): number => Number(meta['decided index'] ?? 0)

/** Draws the operations of one atomic write. Most are valid, and the others miss a bound by a little. */
function nextWrites(log: ModelLog, draw: Draw, stepId: number): Write[] {
  const entries = () => draw.list(3, (at) => valueName(draw, stepId, at))
  const around = (low: number, high: number): number =>
    draw.below(6) === 5 ? Math.max(0, draw.pick([low - 1, high + 1])) : draw.between(low, Math.max(low, high))
  const [promised, decided, next] = [roundOf(log, 'promise'), decidedOf(log), modelNextIndex(log)]
  const weights = { append: 6, round: 4, replace: 3, decide: 3, compact: 1, trim: 1, install: 2 }
  // A decided stop sign ends the log, and the rest of a long history would be rejected.
  switch (draw.weighted({ ...weights, snapshot: 1, stop: draw.isBulk ? 0 : 1 })) {
    case 'append':
      return draw.below(2) === 0
        ? [{ kind: 'appendEntry', entry: valueName(draw, stepId) }]
        : [{ kind: 'appendEntries', entries: entries() }]
    case 'round':
      return promised >= 0 && draw.below(2) === 1
        ? [{ kind: 'setAcceptedRound', ballot: ballotOf(around(promised, promised)) }]
        : [{ kind: 'setPromise', ballot: ballotOf(around(Math.max(promised, 1), promised + 2)) }]
    case 'replace':
      return [
        { kind: 'appendOnPrefix', from: around(Math.max(decided, log.floor), next), entries: entries() },
      ]
    case 'decide':
      return [{ kind: 'setDecidedIdx', index: around(decided, next) }]
    case 'compact':
      return [{ kind: 'setCompactedIdx', index: around(log.floor, decided) }]
    case 'trim':
      return [{ kind: 'trim', upTo: around(log.floor, decided) }]
    case 'install':
      return snapshotAt(around(log.floor, next + 2), valueName(draw, stepId, 8))
    case 'snapshot':
      return [{ kind: 'setSnapshot', snapshot: draw.below(2) === 1 ? undefined : valueName(draw, stepId, 8) }]
    default: {
      const nextConfig = { configurationId: stepId + 1, nodes: [1, 2] }
      return [{ kind: 'setStopsign', stopsign: draw.below(3) === 2 ? undefined : { nextConfig } }]
    }
  }
}

const snapshotAt = (index: number, snapshot: string): Write[] => [
  { kind: 'setSnapshot', snapshot },
  { kind: 'setCompactedIdx', index },
  { kind: 'trim', upTo: index },
]

/** Returns whether the atomic write that leads from `before` to `after` keeps an acceptor's invariants. */
function keepsInvariants(before: ModelLog, writes: readonly Write[], after: ModelLog): boolean {
  const has = (kind: Write['kind']): boolean => writes.some((write) => write.kind === kind)
  const [decided, next, accepted] = [
    decidedOf(before),
    modelNextIndex(before),
    roundOf(after, 'accepted round'),
  ]
  const hasSnapshot = after.meta['snapshot'] !== undefined
  let { floor } = before
  for (const write of writes) {
    if (write.kind === 'appendOnPrefix' && write.from < Math.min(decided, next)) return false
    if (write.kind === 'trim' && write.upTo > Math.max(after.floor, decidedOf(after))) return false
    if (write.kind !== 'setCompactedIdx') continue
    if (write.index < floor) return false
    floor = write.index
  }
  return [
    roundOf(after, 'promise') >= Math.max(roundOf(before, 'promise'), accepted),
    !has('setAcceptedRound') || accepted >= roundOf(before, 'promise'),
    decidedOf(after) >= decided,
    decidedOf(after) <= modelNextIndex(after) + Number('stop sign' in after.meta),
    decided <= next ||
      (modelNextIndex(after) === next && after.meta['stop sign'] === before.meta['stop sign']),
    after.floor <= Math.max(before.floor, decidedOf(after)) || (has('setSnapshot') && hasSnapshot),
    !has('setSnapshot') || !('snapshot' in before.meta) || keepsSnapshot(before, writes, after),
  ].every(Boolean)
}

/** Returns whether `writes` neither clear a needed snapshot, nor replace it with one whose index is too low. */
function keepsSnapshot(before: ModelLog, writes: readonly Write[], after: ModelLog): boolean {
  if ('snapshot' in after.meta)
    return after.floor >= modelFirstIndex(before) || !writes.some(({ kind }) => kind === 'setCompactedIdx')
  const trims = writes.some((write) => write.kind === 'trim' && write.upTo > 0)
  return modelFirstIndex(before) === 0 && after.floor === 0 && !trims
}

/** Returns the state after one atomic write, or the name of the error that rejects it. */
function applyWrites(log: ModelLog, writes: readonly Write[]): ModelLog | string {
  const state = applyOps(log, writes.map(toLogOp))
  return typeof state === 'string' || keepsInvariants(log, writes, state) ? state : 'InvalidArgumentError'
}

/** Like {@link applyWrites}, but each operation is a call of its own. */
function applyEach(log: ModelLog, writes: readonly Write[]): ModelLog | string {
  let state: ModelLog | string = log
  for (const write of writes) if (typeof state !== 'string') state = applyWrites(state, [write])
  return state
}

function toLogOp(write: Write): Op {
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
      return { kind: 'setCompactedIndex', index: write.index }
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

export const paxosModel: Model<ModelLog, Call> = {
  initial: emptyModelLog,
  next(log, draw, stepId): Call {
    const entries = drawGrowth(draw, stepId)
    if (entries !== undefined) return { kind: 'appendEntries', entries }
    const [initial] = drawInitialOps(log, draw, stepId)
    if (initial?.kind === 'append') return { kind: 'appendEntries', entries: initial.entries }
    if (initial?.kind === 'setCompactedIndex')
      return { kind: 'writeAtomically', ops: snapshotAt(initial.index, valueName(draw, stepId)) }
    const kind = draw.weighted({
      one: 12,
      writeAtomically: 3,
      batch: 4,
      getEntries: 2,
      getSuffix: 1,
      flush: 1,
    })
    if (kind === 'one') {
      const ops = nextWrites(log, draw, stepId)
      return ops.length === 1 ? (ops[0] as Write) : { kind: 'writeAtomically', ops }
    }
    if (kind === 'flush') return { kind }
    if (kind === 'getSuffix') return { kind, from: drawIndex(log, draw) }
    if (kind === 'getEntries') {
      const from = drawIndex(log, draw)
      return { kind, from, to: from + draw.below(4) }
    }
    const ops: Write[] = []
    for (let remaining = draw.below(4); remaining > 0; remaining--) {
      const after = applyOps(log, ops.map(toLogOp))
      ops.push(...nextWrites(typeof after === 'string' ? log : after, draw, stepId * 10 + remaining))
    }
    // Avoid invalid batches, because an engine is discarded once a call in its batch is rejected.
    if (kind === 'batch' && typeof applyEach(log, ops) !== 'string') return { kind, ops }
    return { kind: 'writeAtomically', ops }
  },
  apply(log, call): Transition<ModelLog> {
    const read = (returned: unknown) => ({ state: log, result: { returned }, isDurable: false })
    if (call.kind === 'flush') return { ...read(undefined), isDurable: true }
    if (call.kind === 'getEntries') return read(readLog(log, call.from, call.to))
    if (call.kind === 'getSuffix') {
      const suffix = log.entries.filter(({ index }) => index >= call.from).map(({ value }) => value)
      if (call.from + suffix.length >= modelNextIndex(log)) return read(suffix)
      return { state: log, result: { threw: 'CompactedError' }, isDurable: false }
    }
    const writes = 'ops' in call ? call.ops : [call]
    const state = call.kind === 'batch' ? applyEach(log, writes) : applyWrites(log, writes)
    // A write that the log rejects may also break an invariant, which is checked first.
    if (typeof state === 'string')
      return { state: log, result: { threw: state, orThrew: 'InvalidArgumentError' }, isDurable: false }
    const returned = call.kind.startsWith('append') ? modelNextIndex(state) - state.floor : undefined
    // Deferred writes at the end of a batch may stay deferred, unless it stores a snapshot.
    const deciding = call.kind === 'batch' ? writes.slice(-1) : writes
    const flushesSnapshot = call.kind === 'batch' && writes.some(({ kind }) => kind === 'setSnapshot')
    const isDeferred = !flushesSnapshot && deciding.every(({ kind }) => deferred.includes(kind))
    return { state, result: { returned }, isDurable: !isDeferred && writes.length > 0 }
  },
  misplaces: (call, visible, onDisk) => 'ops' in call && movesAppend(call.ops.map(toLogOp), visible, onDisk),
  observe: observeModelLog,
  bounds: ['firstIndex', 'nextIndex'],
  partialStates(log, call) {
    if (call.kind !== 'batch') return []
    const states = call.ops.map((_, at) => applyOps(log, call.ops.slice(0, at).map(toLogOp)))
    return states.filter((state) => typeof state !== 'string')
  },
}

type Paxos = PaxosStorage<Uint8Array, Uint8Array>

export function paxosSubject(openLog: OpenLog): Subject<ModelLog, Call> {
  const codecs = { entryCodec: bytesCodec, snapshotCodec: bytesCodec }
  return {
    ...paxosModel,
    open(directory, failpoints, environment) {
      const open = () => openLog(directory, { failpoints, ...environment })
      return createDriver(openOnLog(open, (log) => new PaxosStorage({ log }, codecs)))
    },
  }
}

function createDriver(storage: Paxos): StoreDriver<Call> {
  const write = (op: Write): unknown => {
    // `kind` is the method name, and the remaining fields are its arguments in order.
    const { kind, ...fields } = withBytes(op)
    const method = storage[kind] as (...parameters: unknown[]) => unknown
    return lend(Object.values(fields), (parameters) => method.apply(storage, parameters))
  }
  return {
    perform(call) {
      if (call.kind === 'getEntries') return storage.getEntries(call.from, call.to).map(consumeValue)
      if (call.kind === 'getSuffix') return storage.getSuffix(call.from).map(consumeValue)
      if (call.kind === 'flush') return storage.flushSync()
      if (!('ops' in call)) return write(call)
      if (call.kind === 'writeAtomically')
        return lend(call.ops.map(withBytes), (ops) => storage.writeAtomically(ops))
      let isComplete = true
      const durable = storage.batch(() => {
        for (const op of call.ops)
          try {
            write(op)
          } catch {
            // An engine may log the error, and handle its next message.
            isComplete = false
          }
      })
      // An engine sees a rejected write at once, so it never continues as if the whole batch were pending.
      return isComplete ? new PendingResult(durable) : durable.catch(throwInDoubt)
    },
    observe: () => ({ ...observeLog(storage.logStore), ...observePaxosState(storage) }),
    close: () => storage.close(),
    simulateCrash: () => storage.abort(),
  }
}

/** Drops `inDoubt: false`, because the writes before the rejected one in a batch do take effect. */
function throwInDoubt(cause: Error & { readonly reason?: string }): never {
  throw Object.assign(new Error(cause.message, { cause }), { name: cause.name, reason: cause.reason })
}

function withBytes(write: Write): PaxosOp<Uint8Array, Uint8Array> {
  if (write.kind === 'appendEntry') return { ...write, entry: valueToBytes(write.entry) }
  if (write.kind === 'setSnapshot')
    return { ...write, snapshot: write.snapshot === undefined ? undefined : valueToBytes(write.snapshot) }
  return 'entries' in write
    ? { ...write, entries: expandNames(write.entries).map(valueToBytes) }
    : structuredClone(write)
}

function observePaxosState(storage: Paxos): ObservedState {
  const found = {
    promise: consume(storage.getPromise()),
    'accepted round': consume(storage.getAcceptedRound()),
    'decided index': storage.getDecidedIdx() || undefined,
    snapshot: consumeValue(storage.getSnapshot()),
    'stop sign': consume(storage.getStopsign()),
  }
  return Object.fromEntries(
    Object.entries(found).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, typeof value === 'string' ? value : JSON.stringify(value)]],
    ),
  )
}
