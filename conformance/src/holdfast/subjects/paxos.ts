/** Model and driver for Paxos storage. Reuses the log model, with the Paxos state stored as metadata. */
import { bytesCodec } from 'holdfast'
import { type Ballot, type PaxosOp, PaxosStorage } from 'holdfast/paxos'
import type { Draw } from '../../core/draw.ts'
import {
  type CallResult,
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
type Read =
  | { readonly kind: 'getEntries'; readonly from: number; readonly to: number }
  | { readonly kind: 'getSuffix'; readonly from: number }
export type PaxosCall =
  | Write
  /** `batch` is a group commit: each operation is visible immediately and they share one flush. */
  | { readonly kind: 'writeAtomically' | 'batch'; readonly ops: readonly Write[] }
  | Read
  | { readonly kind: 'flush' }

interface PaxosMode {
  /** The option of `PaxosStorage`. If false, the model has no guards, and a read of a gap is empty. Default: true. */
  readonly strict?: boolean
}

/** What a write leads to: the next state, or the name of the error that rejects it. */
type Outcome = ModelLog | string

const deferred: readonly string[] = ['setDecidedIdx', 'setCompactedIdx', 'trim', 'setSnapshot']

const ballotOf = (n: number): Ballot => ({ configId: 1, n, priority: 0, pid: 1 })
const roundOf = ({ meta }: ModelLog, key: 'promise' | 'accepted round'): number =>
  meta[key] === undefined ? -1 : (JSON.parse(meta[key]) as Ballot).n
const decidedOf = ({ meta }: ModelLog): number => Number(meta['decided index'] ?? 0)

const valueAt = ({ entries }: ModelLog, at: number): string | undefined =>
  entries.findLast(({ index }) => index === at)?.value
/** A stop sign is accepted and decided like an entry. */
const lengthOf = (log: ModelLog): number => modelNextIndex(log) + Number('stop sign' in log.meta)
/** Returns whether the node has promised a higher round than the one that it has accepted. */
const isOutbid = (log: ModelLog): boolean =>
  'accepted round' in log.meta && roundOf(log, 'promise') > roundOf(log, 'accepted round')

/** The index of a snapshot that neither a compaction nor a trim has used yet. */
const unused = Number.MAX_SAFE_INTEGER
const coveredOf = ({ meta }: ModelLog): number => Number(meta['snapshot index'] ?? 0)

const promise = (n: number): Write => ({ kind: 'setPromise', ballot: ballotOf(n) })
const accept = (n: number): Write => ({ kind: 'setAcceptedRound', ballot: ballotOf(n) })

/** Returns what must accompany new entries in their write. */
const joinRound = (log: ModelLog): Write[] => (isOutbid(log) ? [accept(roundOf(log, 'promise'))] : [])

/** Draws the operations of one atomic write. Most are valid, and the others miss a bound by a little. */
function nextWrites(log: ModelLog, draw: Draw, stepId: number): Write[] {
  const entries = () => draw.list(3, (at) => valueName(draw, stepId, at))
  /** Draws entries that repeat those of the log, for as far as it has any. */
  const repeated = (from: number) => entries().map((entry, at) => valueAt(log, from + at) ?? entry)
  const snapshot = () => valueName(draw, stepId, 8)
  const around = (low: number, high: number): number =>
    draw.below(6) === 5 ? Math.max(0, draw.pick([low - 1, high + 1])) : draw.between(low, Math.max(low, high))
  const [promised, accepted] = [roundOf(log, 'promise'), roundOf(log, 'accepted round')]
  const [decided, next] = [decidedOf(log), modelNextIndex(log)]
  const undecided = Math.max(decided, log.floor)
  const messages = { append: 9, round: 4, sync: 2, resend: 3, catchUp: isOutbid(log) ? 4 : 1, decide: 4 }
  // A decided stop sign ends the log, and the rest of a long history would be rejected.
  const others = { compact: 1, trim: 3, install: 3, snapshot: 1, stop: draw.isBulk ? 0 : 1 }
  switch (draw.weighted({ ...messages, ...others })) {
    case 'append': {
      const append: Write =
        draw.below(2) === 0
          ? { kind: 'appendEntry', entry: valueName(draw, stepId) }
          : { kind: 'appendEntries', entries: entries() }
      return draw.below(4) === 3 ? [append] : [...joinRound(log), append]
    }
    case 'round':
      return promised >= 0 && draw.below(3) === 2
        ? [accept(around(promised, promised))]
        : [promise(around(Math.max(promised, 1), promised + 2))]
    // The leader of a new round replaces the undecided entries.
    case 'sync': {
      const suffix: Write = { kind: 'appendOnPrefix', from: around(undecided, next), entries: entries() }
      const round = Math.max(accepted + 1, promised, 1)
      return round > promised ? [promise(round), accept(round), suffix] : [accept(round), suffix]
    }
    // An accept message is repeated, comes after a higher promise, or overtakes an earlier one.
    case 'resend': {
      const from = around(Math.max(undecided, next - 2), next)
      const suffix: Write = { kind: 'appendOnPrefix', from, entries: repeated(from) }
      if (accepted < 0 || draw.below(2) === 0) return [suffix]
      return [accept(draw.below(4) === 3 ? Math.max(0, accepted - 1) : accepted), suffix]
    }
    // A peer sends a piece of its decided entries, which may contradict the accepted ones.
    case 'catchUp': {
      const piece = draw.below(2) === 0 ? entries() : repeated(undecided)
      const end = undecided + piece.length
      return [
        { kind: 'appendOnPrefix', from: undecided, entries: piece },
        { kind: 'setDecidedIdx', index: around(end, end) },
      ]
    }
    case 'decide':
      return [{ kind: 'setDecidedIdx', index: around(decided, next) }]
    case 'compact':
      return [{ kind: 'setCompactedIdx', index: around(log.floor, decided) }]
    case 'trim': {
      const trim: Write = { kind: 'trim', upTo: around(log.floor, decided) }
      const needsSnapshot = trim.upTo > coveredOf(log) && draw.below(3) < 2
      return needsSnapshot ? [{ kind: 'setSnapshot', snapshot: snapshot() }, trim] : [trim]
    }
    case 'install': {
      const index = around(log.floor, next + 2)
      const form = draw.weighted({ whole: 4, untrimmed: 1, bare: 1 })
      if (form !== 'bare') return snapshotAt(index, snapshot()).slice(0, form === 'whole' ? 3 : 2)
      // The leader's index, without its snapshot.
      return [
        { kind: 'setDecidedIdx', index },
        { kind: 'setCompactedIdx', index },
      ]
    }
    case 'snapshot':
      return [{ kind: 'setSnapshot', snapshot: draw.below(2) === 1 ? undefined : snapshot() }]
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
    decidedOf(after) <= lengthOf(after),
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

/** One operation of an atomic write, with the state that the earlier operations have left. */
interface Step {
  readonly write: Write
  readonly log: ModelLog
}

/** Returns whether the write keeps what the node has told the leaders about its accepted round. */
function keepsRound(before: ModelLog, steps: readonly Step[], after: ModelLog): boolean {
  const round = roundOf(before, 'accepted round')
  if (round < 0 || roundOf(after, 'accepted round') > round) return true
  const isDecided = decidedOf(after) >= lengthOf(after)
  const last = steps.findLast(({ write }) => addsEntries(before, write))
  const isLate = last !== undefined && roundOf(last.log, 'promise') > round
  if (isLate && !isDecided) return false
  if (lengthOf(after) >= lengthOf(before)) return true
  // If a later round has decided another entry, those after it were never chosen.
  const isContradicted = steps.some(({ write }) =>
    write.kind === 'setStopsign' ? 'stop sign' in after.meta : contradicts(before, write),
  )
  return isDecided && isOutbid(after) && isContradicted
}

function addsEntries(log: ModelLog, write: Write): boolean {
  if (write.kind === 'setStopsign')
    return write.stopsign !== undefined && JSON.stringify(write.stopsign) !== log.meta['stop sign']
  return 'entries' in write ? write.entries.length > 0 : write.kind === 'appendEntry'
}

const contradicts = (log: ModelLog, write: Write): boolean =>
  write.kind === 'appendOnPrefix' &&
  expandNames(write.entries).some((entry, at) => (valueAt(log, write.from + at) ?? entry) !== entry)

/** Returns whether a write starts beyond the end. A stop sign that stays counts as the last entry. */
function leavesGap(before: ModelLog, steps: readonly Step[], after: ModelLog): boolean {
  const afterStopSign = 'stop sign' in before.meta && 'stop sign' in after.meta ? lengthOf(before) : undefined
  return steps.some(
    ({ write, log }) =>
      write.kind === 'appendOnPrefix' && write.from > modelNextIndex(log) && write.from !== afterStopSign,
  )
}

/**
 * Records the index of the snapshot in `after`, or refuses the write if it trims or skips entries beyond that index.
 * A snapshot gets its index from the first write that raises the compacted index or trims, or that stores it
 * together with a compacted index.
 */
function cover(before: ModelLog, steps: readonly Step[], after: ModelLog): Outcome {
  let covered = coveredOf(before)
  let [trimmed, skipped] = [0, 0]
  for (const { write, log } of steps) {
    const next = modelNextIndex(log)
    if (write.kind === 'setSnapshot') covered = write.snapshot === undefined ? 0 : unused
    if (write.kind === 'trim') trimmed = Math.max(trimmed, Math.min(write.upTo, next))
    if (write.kind === 'setCompactedIdx' && write.index > next) skipped = write.index
  }
  if (trimmed <= modelFirstIndex(before)) trimmed = 0
  const has = (kind: Write['kind']): boolean => steps.some(({ write }) => write.kind === kind)
  const isUsed = has('trim') || after.floor > before.floor || (has('setSnapshot') && has('setCompactedIdx'))
  if (covered === unused && isUsed)
    covered = Math.max(modelFirstIndex(before), after.floor, has('setCompactedIdx') ? 0 : trimmed)
  if (Math.max(trimmed, skipped) > covered) return 'PurgeRefusedError'
  const { 'snapshot index': _, ...meta } = after.meta
  return { ...after, meta: 'snapshot' in meta ? { ...meta, 'snapshot index': String(covered) } : meta }
}

/** Applies one atomic write without the guards. */
const applyUnguarded = (log: ModelLog, writes: readonly Write[]): Outcome =>
  applyOps(log, writes.map(toLogOp))

/** Applies one atomic write with the guards. */
function applyGuarded(before: ModelLog, writes: readonly Write[]): Outcome {
  const steps: Step[] = []
  let after = before
  for (const write of writes) {
    steps.push({ write, log: after })
    const outcome = applyUnguarded(after, [write])
    if (typeof outcome === 'string') return outcome
    after = outcome
  }
  if (leavesGap(before, steps, after)) return 'LogGapError'
  if (!keepsInvariants(before, writes, after) || !keepsRound(before, steps, after))
    return 'InvalidArgumentError'
  return cover(before, steps, after)
}

/** Returns the errors of the guards that may precede `error`, for a write that is invalid in several ways. */
function earlierErrors(error: string, writes: readonly Write[]): string[] {
  if (error !== 'CompactedError' && error !== 'LogGapError') return []
  const isSingle = writes.length === 1
  return isSingle ? ['InvalidArgumentError'] : ['InvalidArgumentError', 'LogGapError', 'PurgeRefusedError']
}

/** Reads `[from, to)` with the guards. */
function readGuarded(log: ModelLog, from: number, to: number): CallResult {
  if (from > to) return { threw: 'InvalidArgumentError' }
  // A compacted index beyond the decided index, or beyond a gap, is that of a leader's snapshot. The entries below
  // it may then differ from the decided ones.
  const isReplaced = log.floor > decidedOf(log) || valueAt(log, log.floor - 1) === undefined
  if (from < Math.max(modelFirstIndex(log), isReplaced ? log.floor : 0)) return { threw: 'CompactedError' }
  if (to > modelNextIndex(log)) return { threw: 'UnavailableError' }
  const returned = readLog(log, from, to)
  return returned.length === to - from ? { returned } : { threw: 'CompactedError' }
}

function read(log: ModelLog, call: Read, strict: boolean): CallResult {
  const { from } = call
  if (call.kind === 'getEntries')
    return strict ? readGuarded(log, from, call.to) : { returned: readLog(log, from, call.to) }
  if (strict && from < modelNextIndex(log)) return readGuarded(log, from, modelNextIndex(log))
  return { returned: log.entries.filter(({ index }) => index >= from).map(({ value }) => value) }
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

const asCall = (ops: readonly Write[]): PaxosCall =>
  ops.length === 1 ? (ops[0] as Write) : { kind: 'writeAtomically', ops }

function paxosModel(strict: boolean): Model<ModelLog, PaxosCall> {
  const applyWrites = strict ? applyGuarded : applyUnguarded
  /** Like `applyWrites`, but each operation is a call of its own. */
  const applyEach = (log: ModelLog, writes: readonly Write[]): Outcome =>
    writes.reduce<Outcome>(
      (state, write) => (typeof state === 'string' ? state : applyWrites(state, [write])),
      log,
    )
  return {
    initial: emptyModelLog,
    next(log, draw, stepId): PaxosCall {
      const append = (entries: readonly string[]) =>
        asCall([...joinRound(log), { kind: 'appendEntries', entries }])
      const entries = drawGrowth(draw, stepId)
      if (entries !== undefined) return append(entries)
      const [initial] = drawInitialOps(log, draw, stepId)
      if (initial?.kind === 'append') return append(initial.entries)
      if (initial?.kind === 'setCompactedIndex')
        return asCall(snapshotAt(initial.index, valueName(draw, stepId)))
      const kind = draw.weighted({
        one: 12,
        writeAtomically: 3,
        batch: 4,
        getEntries: 2,
        getSuffix: 1,
        flush: 1,
      })
      if (kind === 'one') return asCall(nextWrites(log, draw, stepId))
      if (kind === 'flush') return { kind }
      if (kind === 'getSuffix') return { kind, from: drawIndex(log, draw) }
      if (kind === 'getEntries') {
        const from = drawIndex(log, draw)
        const to = from + draw.below(4)
        return { kind, from, to: draw.below(3) === 2 ? to : Math.min(to, modelNextIndex(log)) }
      }
      const ops: Write[] = []
      for (let remaining = draw.below(4); remaining > 0; remaining--) {
        const after = applyUnguarded(log, ops)
        ops.push(...nextWrites(typeof after === 'string' ? log : after, draw, stepId * 10 + remaining))
      }
      // Avoid invalid batches, because an engine is discarded once a call in its batch is rejected.
      if (kind === 'batch' && typeof applyEach(log, ops) !== 'string') return { kind, ops }
      return { kind: 'writeAtomically', ops }
    },
    apply(log, call): Transition<ModelLog> {
      const unchanged = (result: CallResult) => ({ state: log, result, isDurable: false })
      if (call.kind === 'flush') return { state: log, result: { returned: undefined }, isDurable: true }
      if (call.kind === 'getEntries' || call.kind === 'getSuffix') return unchanged(read(log, call, strict))
      const writes = 'ops' in call ? call.ops : [call]
      const state = call.kind === 'batch' ? applyEach(log, writes) : applyWrites(log, writes)
      if (typeof state === 'string')
        return unchanged({ threw: state, orThrew: strict ? earlierErrors(state, writes) : [] })
      const returned = call.kind.startsWith('append') ? modelNextIndex(state) - state.floor : undefined
      // Deferred writes at the end of a batch may stay deferred, unless it stores a snapshot.
      const deciding = call.kind === 'batch' ? writes.slice(-1) : writes
      const flushesSnapshot = call.kind === 'batch' && writes.some(({ kind }) => kind === 'setSnapshot')
      const isDeferred = !flushesSnapshot && deciding.every(({ kind }) => deferred.includes(kind))
      return { state, result: { returned }, isDurable: !isDeferred && writes.length > 0 }
    },
    misplaces: (call, visible, onDisk) =>
      'ops' in call && movesAppend(call.ops.map(toLogOp), visible, onDisk),
    observe: observeModelLog,
    bounds: ['firstIndex', 'nextIndex'],
    partialStates(log, call) {
      if (call.kind !== 'batch') return []
      const states = call.ops.map((_, at) => applyEach(log, call.ops.slice(0, at)))
      return states.filter((state) => typeof state !== 'string')
    },
  }
}

type Paxos = PaxosStorage<Uint8Array, Uint8Array>

export function paxosSubject(
  openLog: OpenLog,
  { strict = true }: PaxosMode = {},
): Subject<ModelLog, PaxosCall> {
  const options = { entryCodec: bytesCodec, snapshotCodec: bytesCodec, strict }
  return {
    ...paxosModel(strict),
    open(directory, failpoints, environment) {
      const open = () => openLog(directory, { failpoints, ...environment })
      return createDriver(openOnLog(open, (log) => new PaxosStorage({ log }, options)))
    },
  }
}

function createDriver(storage: Paxos): StoreDriver<PaxosCall> {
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
  const snapshot = consumeValue(storage.getSnapshot())
  // No call returns this index, but it decides which trims are allowed, so a crash must keep it with its snapshot.
  const index = storage.logStore.getMeta('holdfast.paxos.snapshot_idx')
  const found = {
    promise: consume(storage.getPromise()),
    'accepted round': consume(storage.getAcceptedRound()),
    'decided index': storage.getDecidedIdx() || undefined,
    snapshot,
    'snapshot index': index && String(Buffer.from(index).readBigUInt64BE()),
    'stop sign': consume(storage.getStopsign()),
  }
  return Object.fromEntries(
    Object.entries(found).flatMap(([name, value]) =>
      value === undefined ? [] : [[name, typeof value === 'string' ? value : JSON.stringify(value)]],
    ),
  )
}
