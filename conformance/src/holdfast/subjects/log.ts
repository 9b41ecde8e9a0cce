/** Model and driver for the `LogStore` interface. */
import type { AuditFinding, DeferrableOp, LogOp, LogStore } from 'holdfast'
import type { FailpointRegistry } from 'holdfast/failpoints'
import type { Draw } from '../../core/draw.ts'
import {
  type Environment,
  type Model,
  type ObservedState,
  PendingResult,
  type StoreDriver,
  type Subject,
  type Transition,
} from '../../core/subject.ts'
import {
  consume,
  expandNames,
  identifyValue,
  lend,
  overwrite,
  valueName,
  valueRange,
  valueToBytes,
} from '../../core/values.ts'
import {
  applyOps,
  emptyModelLog,
  hasDurableEntries,
  type ModelLog,
  modelFirstIndex,
  modelNextIndex,
  movesAppend,
  type Op,
  observeModelLog,
  readLog,
  refusalOfRead,
} from './log-state.ts'

export type { ModelLog, Op } from './log-state.ts'

export type LogCall =
  | { readonly kind: 'commit' | 'write' | 'defer'; readonly ops: readonly Op[] }
  | { readonly kind: 'read'; readonly from: number; readonly to: number; readonly maxBytes?: number }
  | { readonly kind: 'get'; readonly index: number }
  | { readonly kind: 'entries'; readonly from: number; readonly to: number }
  | { readonly kind: 'flush' }
  | { readonly kind: 'stats' }
  /** Attempts a second open while the log is locked. */
  | { readonly kind: 'openAgain' }

/** Opens or creates a log in `directory`. */
export type OpenLog = (
  directory: string,
  options: Environment & { readonly failpoints: FailpointRegistry },
) => LogStore

/** Draws an index that is usually near the end of the log, and occasionally anywhere in it or past it. */
export function drawIndex(log: ModelLog, draw: Draw): number {
  const [first, next] = [modelFirstIndex(log), modelNextIndex(log)]
  const where = draw.weighted({ near: 9, anywhere: 2, beyond: 1 })
  if (where === 'anywhere') return draw.between(first, next)
  return where === 'near' ? Math.max(0, draw.backFrom(next, 4)) : next + 1 + draw.below(3)
}

/**
 * Draws the entries to append, if this step of a long history must. Other calls soon empty a log, so a few hundred
 * of them alternate with a thousand appends.
 */
export function drawGrowth(draw: Draw, stepId: number): string[] | undefined {
  if (!draw.isBulk || stepId % 1350 < 350) return undefined
  return [valueName(draw, stepId), ...draw.list(3, (at) => valueName(draw, stepId, at + 1))]
}

/** Occasionally starts a new log just below index 2^32, or with enough entries to overflow a cache. */
export function drawInitialOps(log: ModelLog, draw: Draw, stepId: number): Op[] {
  if (modelNextIndex(log) > 0) return []
  const scenario = draw.weighted({ plain: 70, far: 9, many: 1 })
  if (scenario === 'far') return [{ kind: 'setCompactedIndex', index: 2 ** 32 - 3 }]
  return scenario === 'many' ? [{ kind: 'append', entries: [valueRange(stepId, 3_000, 100)] }] : []
}

function drawTrimOrCompact(log: ModelLog, draw: Draw): Op {
  const [first, next] = [modelFirstIndex(log), modelNextIndex(log)]
  // Compacting beyond the end leaves a gap before the next entry.
  if (draw.below(6) === 5) return { kind: 'setCompactedIndex', index: next + 1 + draw.below(2) }
  const index = Math.max(0, draw.backFrom(next + 1, next - first + 2))
  return draw.below(3) < 2 ? { kind: 'trim', upTo: index } : { kind: 'setCompactedIndex', index }
}

const keys = ['a', 'b'] as const

function nextOp(log: ModelLog, draw: Draw, stepId: number, isDeferred: boolean): Op {
  const entries = () => draw.list(3, (at) => valueName(draw, stepId, at))
  const appendWeight = isDeferred ? 0 : 1
  const kind = draw.weighted({ append: 6 * appendWeight, meta: 3, shrink: 3, replace: 4 * appendWeight })
  if (kind === 'append') return { kind, entries: entries() }
  if (kind === 'replace') return { kind: 'replaceSuffix', from: drawIndex(log, draw), entries: entries() }
  if (kind === 'shrink') return drawTrimOrCompact(log, draw)
  const key = draw.pick(keys)
  return draw.below(5) === 4
    ? { kind: 'deleteMeta', key }
    : { kind: 'setMeta', key, value: valueName(draw, stepId, 9) }
}

function logModel(): Model<ModelLog, LogCall> {
  return {
    initial: emptyModelLog,
    next(log, draw, stepId): LogCall {
      const entries = drawGrowth(draw, stepId)
      if (entries !== undefined) return { kind: 'commit', ops: [{ kind: 'append', entries }] }
      const initial = drawInitialOps(log, draw, stepId)
      if (initial.length > 0) return { kind: 'commit', ops: initial }
      const kind = draw.weighted({
        commit: 6,
        write: 4,
        defer: 4,
        read: 3,
        get: 1,
        entries: 4,
        stats: 1,
        flush: 1,
        openAgain: 1,
      })
      if (kind === 'flush' || kind === 'openAgain' || kind === 'stats') return { kind }
      // The newest entries, as an apply loop reads them.
      if (kind === 'entries')
        return { kind, from: Math.max(0, draw.backFrom(modelNextIndex(log) - 1, 2)), to: modelNextIndex(log) }
      if (kind === 'get') return { kind, index: drawIndex(log, draw) }
      if (kind === 'read') {
        const from = drawIndex(log, draw)
        const to = draw.below(8) === 7 ? modelNextIndex(log) : from + draw.below(4)
        return { kind, from, to, ...(draw.below(3) === 2 && { maxBytes: 16 * (1 + draw.below(2)) }) }
      }
      // Draw each operation against the state left by the earlier operations in the batch.
      const ops: Op[] = []
      for (let remaining = draw.below(3); remaining >= 0; remaining--) {
        const after = applyOps(log, ops)
        ops.push(
          nextOp(typeof after === 'string' ? log : after, draw, stepId * 10 + remaining, kind === 'defer'),
        )
      }
      return { kind, ops }
    },
    apply(log, call): Transition<ModelLog> {
      const unchanged = (returned: unknown) => ({ state: log, result: { returned }, isDurable: false })
      if (call.kind === 'flush') return { ...unchanged(undefined), isDurable: true }
      if (call.kind === 'openAgain') return { ...unchanged(undefined), result: { threw: 'LogLockedError' } }
      if (call.kind === 'stats') return unchanged(log.entries.length)
      if (call.kind === 'get') return unchanged(readLog(log, call.index, call.index + 1)[0])
      if (call.kind === 'entries' || call.kind === 'read') {
        const threw = refusalOfRead(log, call.from, call.to)
        if (threw !== undefined) return { state: log, result: { threw }, isDurable: false }
        return call.kind === 'read'
          ? unchanged(readLog(log, call.from, call.to, call.maxBytes))
          : unchanged(log.entries.filter(({ index }) => index >= call.from && index < call.to))
      }
      const state = applyOps(log, call.ops)
      if (typeof state === 'string') return { state: log, result: { threw: state }, isDurable: false }
      return { state, result: { returned: undefined }, isDurable: call.kind !== 'defer' }
    },
    misplaces: (call, visible, onDisk) => 'ops' in call && movesAppend(call.ops, visible, onDisk),
    observe: observeModelLog,
    bounds: ['firstIndex', 'nextIndex'],
    canRecoverTo: hasDurableEntries,
  }
}

export function logSubject(open: OpenLog): Subject<ModelLog, LogCall> {
  return {
    ...logModel(),
    open(directory, failpoints, environment) {
      const openOne = () => open(directory, { failpoints, ...environment })
      return createDriver(openOne(), openOne)
    },
  }
}

function createDriver(log: LogStore, openAgain: () => LogStore): StoreDriver<LogCall> {
  return {
    perform(call) {
      if (call.kind === 'flush') return log.flushSync()
      if (call.kind === 'openAgain') return openAgain().close()
      if (call.kind === 'stats') return consume(log.stats()).entries
      if (call.kind === 'entries')
        return Array.from(log.entries(call.from, call.to), ({ index, value }) => ({
          index,
          value: consumeValue(value),
        }))
      if (call.kind === 'get') return consumeValue(log.get(call.index))
      if (call.kind === 'read')
        return log.read(call.from, call.to, { maxBytes: call.maxBytes }).map(consumeValue)
      return lend(call.ops.map(toLogOp), (ops) => {
        if (call.kind === 'commit') return log.writeSync(ops)
        if (call.kind === 'defer') return log.defer(ops as DeferrableOp[])
        log.stage(ops)
        return new PendingResult(log.flush())
      })
    },
    observe: () => ({ ...observeLog(log), ...observeMetadata(keys, (key) => log.getMeta(key)) }),
    durable: () => log.durableIndex,
    close: () => log.close(),
    simulateCrash: () => log.abort(),
  }
}

function toLogOp(op: Op): LogOp {
  if (op.kind === 'setMeta') return { ...op, value: valueToBytes(op.value) }
  return 'entries' in op ? { ...op, entries: expandNames(op.entries).map(valueToBytes) } : { ...op }
}

/** Identifies a value returned by the store, then overwrites its buffer to expose aliasing bugs. */
export function consumeValue<T extends Uint8Array | undefined>(bytes: T): string | (T & undefined) {
  if (bytes === undefined) return bytes as T & undefined
  const name = identifyValue(bytes)
  overwrite(bytes)
  return name
}

function observeMetadata(
  names: readonly string[],
  read: (name: string) => Uint8Array | undefined,
): ObservedState {
  const found = names.map((name) => [name, consumeValue(read(name))] as const)
  return Object.fromEntries(found.filter((pair): pair is [string, string] => pair[1] !== undefined))
}

/** Reads the entire log except its metadata, whose keys only the caller knows. */
export function observeLog(log: LogStore): ObservedState {
  const { firstIndex, nextIndex, compactedIndex } = log
  return {
    firstIndex,
    nextIndex,
    compactedIndex,
    ...Object.fromEntries(
      Array.from(log.entries(), ({ index, value }) => [`entry ${index}`, consumeValue(value)]),
    ),
    ...observeAudit(log.audit()),
  }
}

export function observeAudit(findings: readonly AuditFinding[]): ObservedState {
  return Object.fromEntries(findings.map((finding) => [`audit finding ${JSON.stringify(finding)}`, 'found']))
}

/** Opens a log and builds a layer on top of it. Releases the log if `make` throws. */
export function openOnLog<T>(open: () => LogStore, make: (log: LogStore) => T): T {
  const log = open()
  try {
    return make(log)
  } catch (error) {
    log.abort()
    throw error
  }
}
