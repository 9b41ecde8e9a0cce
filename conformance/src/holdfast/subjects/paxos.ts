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
  drawIndex,
  drawInitialOps,
  drawTrimOrCompact,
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

function promisedBallot({ meta }: ModelLog): Ballot | undefined {
  return meta['promise'] === undefined ? undefined : (JSON.parse(meta['promise']) as Ballot)
}

/** Draws a write that a correct Paxos engine could make in this state. */
function nextWrite(log: ModelLog, draw: Draw, stepId: number): Write {
  const kind = draw.weighted({ append: 6, round: 4, replace: 3, shrink: 3, decided: 2, snapshot: 2, stop: 1 })
  const entries = () => draw.list(3, (at) => valueName(draw, stepId, at))
  const promised = promisedBallot(log)
  const decided = Math.min(Number(log.meta['decided index'] ?? 0), modelNextIndex(log))
  if (kind === 'append')
    return draw.below(2) === 0
      ? { kind: 'appendEntry', entry: valueName(draw, stepId) }
      : { kind: 'appendEntries', entries: entries() }
  if (kind === 'round') {
    if (promised !== undefined && draw.below(2) === 1) return { kind: 'setAcceptedRound', ballot: promised }
    return { kind: 'setPromise', ballot: { configId: 1, n: (promised?.n ?? 0) + 1, priority: 0, pid: 1 } }
  }
  if (kind === 'replace') {
    const from = Math.max(drawIndex(log, draw), decided, log.floor, modelFirstIndex(log))
    return { kind: 'appendOnPrefix', from, entries: entries() }
  }
  if (kind === 'decided') return { kind: 'setDecidedIdx', index: draw.between(decided, modelNextIndex(log)) }
  if (kind === 'snapshot')
    return { kind: 'setSnapshot', snapshot: draw.below(4) === 3 ? undefined : valueName(draw, stepId, 8) }
  if (kind === 'stop') {
    const nextConfig = { configurationId: stepId + 1, nodes: [1, 2] }
    return { kind: 'setStopsign', stopsign: draw.below(3) === 2 ? undefined : { nextConfig } }
  }
  const op = drawTrimOrCompact(log, draw)
  // Decided entries must remain either in the log or in the snapshot below the floor.
  return toPaxosWrite(op.kind === 'compact' ? { ...op, index: Math.max(op.index, decided) } : op)
}

/** Converts a log operation to the equivalent Paxos write. */
function toPaxosWrite(op: Op): Write {
  if (op.kind === 'compact') return { kind: 'setCompactedIdx', index: op.index }
  if (op.kind === 'append') return { kind: 'appendEntries', entries: op.entries }
  return op as Extract<Write, { kind: 'trim' }>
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

export const paxosModel: Model<ModelLog, Call> = {
  initial: emptyModelLog,
  next(log, draw, stepId): Call {
    const initial = drawInitialOps(log, draw, stepId)
    if (initial.length > 0) return { kind: 'writeAtomically', ops: initial.map(toPaxosWrite) }
    const kind = draw.weighted({
      one: 12,
      writeAtomically: 3,
      batch: 4,
      getEntries: 2,
      getSuffix: 1,
      flush: 1,
    })
    if (kind === 'one') return nextWrite(log, draw, stepId)
    if (kind === 'flush') return { kind }
    if (kind === 'getSuffix') return { kind, from: drawIndex(log, draw) }
    if (kind === 'getEntries') {
      const from = drawIndex(log, draw)
      return { kind, from, to: from + draw.below(4) }
    }
    const ops: Write[] = []
    for (let remaining = draw.below(4); remaining > 0; remaining--) {
      const after = applyOps(log, ops.map(toLogOp))
      ops.push(nextWrite(typeof after === 'string' ? log : after, draw, stepId * 10 + remaining))
    }
    // Avoid invalid batches, because an engine is discarded once a call in its batch is rejected.
    if (kind === 'batch' && typeof applyOps(log, ops.map(toLogOp)) === 'string') return { kind: 'flush' }
    return { kind, ops }
  },
  apply(log, call): Transition<ModelLog> {
    const read = (returned: unknown) => ({ state: log, result: { returned }, isDurable: false })
    if (call.kind === 'flush') return { ...read(undefined), isDurable: true }
    if (call.kind === 'getEntries') return read(readLog(log, call.from, call.to))
    if (call.kind === 'getSuffix')
      return read(log.entries.filter(({ index }) => index >= call.from).map(({ value }) => value))
    const writes = 'ops' in call ? call.ops : [call]
    const state = applyOps(log, writes.map(toLogOp))
    if (typeof state === 'string') {
      // The writes after a rejected one have no state to continue, so they may also break an invariant.
      const continuesAfterRejection = typeof applyOps(log, writes.slice(0, -1).map(toLogOp)) === 'string'
      const orThrew = continuesAfterRejection ? 'InvalidArgumentError' : undefined
      return { state: log, result: { threw: state, orThrew }, isDurable: false }
    }
    const returned = call.kind.startsWith('append') ? modelNextIndex(state) - state.floor : undefined
    // Deferred writes at the end of a batch may stay deferred.
    const deciding = call.kind === 'batch' ? writes.slice(-1) : writes
    const isDeferred = deciding.every(({ kind }) => deferred.includes(kind))
    return { state, result: { returned }, isDurable: !isDeferred && writes.length > 0 }
  },
  misplaces: (call, visible, onDisk) => 'ops' in call && movesAppend(call.ops.map(toLogOp), visible, onDisk),
  observe: observeModelLog,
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
      return createDriver(openOnLog(open, (log) => new PaxosStorage(log, { ...codecs, failpoints })))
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
      let isComplete = false
      const durable = storage.batch(() => {
        call.ops.forEach(write)
        isComplete = true
      })
      // An engine sees a rejected write at once, so it never continues as if the whole batch were pending.
      return isComplete ? new PendingResult(durable) : durable.catch(throwInDoubt)
    },
    observe: () => ({ ...observeLog(storage.logStore), ...observePaxosState(storage) }),
    close: () => storage.close(),
    simulateCrash: () => storage.logStore.simulateCrash(),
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
