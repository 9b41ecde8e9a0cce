/** A log of Holdfast's port, called in every way that the port has. */
import type { AuditFinding, DeferrableOp, LogOp, LogStore } from 'holdfast'
import type { FailpointRegistry } from 'holdfast/failpoints'
import type { Draw } from '../core/draw.ts'
import {
  type Applied,
  type Environment,
  type Facts,
  type Model,
  Pending,
  type Storage,
  type Subject,
} from '../core/subject.ts'
import {
  applyOps,
  blankLog,
  firstIndexOf,
  keepsEntries,
  type LogState,
  logFacts,
  nextIndexOf,
  type Op,
  readLog,
} from './log-state.ts'
import { bytesOf, eachName, manyValues, nameOf, overwrite, valueName } from './values.ts'

export type { LogState, Op } from './log-state.ts'

export type Call =
  | { readonly kind: 'commit' | 'write' | 'defer'; readonly ops: readonly Op[] }
  | { readonly kind: 'read'; readonly from: number; readonly to: number; readonly maxBytes?: number }
  | { readonly kind: 'get'; readonly index: number }
  | { readonly kind: 'entries'; readonly from: number; readonly to: number }
  | { readonly kind: 'flush' }
  | { readonly kind: 'stats' }
  /** Somebody else tries to open the log. */
  | { readonly kind: 'openAgain' }

/** Opens a log in `directory`, and creates it where nothing is. */
export type OpenLog = (
  directory: string,
  options: Environment & { readonly failpoints: FailpointRegistry },
) => LogStore

/** Mostly near the end; now and then anywhere, or beyond. */
export function placeIn(log: LogState, draw: Draw): number {
  const [first, next] = [firstIndexOf(log), nextIndexOf(log)]
  const where = draw.weighted({ near: 9, anywhere: 2, beyond: 1 })
  if (where === 'anywhere') return draw.between(first, next)
  return where === 'near' ? Math.max(0, draw.backFrom(next, 4)) : next + 1 + draw.below(3)
}

/** A new log may begin where indexes no longer have 32 bits, or with more entries than a cache holds. */
export function beginningOf(log: LogState, draw: Draw, number: number): Op[] {
  if (nextIndexOf(log) > 0) return []
  const how = draw.weighted({ plain: 70, far: 9, many: 1 })
  if (how === 'far') return [{ kind: 'compact', index: 2 ** 32 - 3 }]
  return how === 'many' ? [{ kind: 'append', entries: [manyValues(number, 3_000, 100)] }] : []
}

export function shrinkingOp(log: LogState, draw: Draw): Op {
  const [first, next] = [firstIndexOf(log), nextIndexOf(log)]
  // A floor beyond the end leaves a hole before the next entry.
  if (draw.below(6) === 5) return { kind: 'compact', index: next + 1 + draw.below(2) }
  const index = Math.max(0, draw.backFrom(next + 1, next - first + 2))
  return draw.below(3) < 2 ? { kind: 'trim', upTo: index } : { kind: 'compact', index }
}

const keys = ['a', 'b'] as const

function nextOp(log: LogState, draw: Draw, number: number, isDeferred: boolean): Op {
  const entries = () => draw.list(3, (at) => valueName(draw, number, at))
  const more = isDeferred ? 0 : 1
  const kind = draw.weighted({ append: 6 * more, meta: 3, shrink: 3, replace: 4 * more })
  if (kind === 'append') return { kind, entries: entries() }
  if (kind === 'replace') return { kind: 'replaceSuffix', from: placeIn(log, draw), entries: entries() }
  if (kind === 'shrink') return shrinkingOp(log, draw)
  const key = draw.pick(keys)
  return draw.below(5) === 4
    ? { kind: 'deleteMeta', key }
    : { kind: 'setMeta', key, value: valueName(draw, number, 9) }
}

export function logModel(): Model<LogState, Call> {
  return {
    blank: blankLog,
    next(log, draw, number): Call {
      const beginning = beginningOf(log, draw, number)
      if (beginning.length > 0) return { kind: 'commit', ops: beginning }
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
        return { kind, from: Math.max(0, draw.backFrom(nextIndexOf(log) - 1, 2)), to: nextIndexOf(log) }
      if (kind === 'get') return { kind, index: placeIn(log, draw) }
      if (kind === 'read') {
        const from = placeIn(log, draw)
        const to = draw.below(8) === 7 ? nextIndexOf(log) : from + draw.below(4)
        return { kind, from, to, ...(draw.below(3) === 2 && { maxBytes: 16 * (1 + draw.below(2)) }) }
      }
      // In a batch the later ones are made for a log that the earlier ones have changed.
      const ops: Op[] = []
      for (let left = draw.below(3); left >= 0; left--) {
        const after = applyOps(log, ops)
        ops.push(nextOp(typeof after === 'string' ? log : after, draw, number * 10 + left, kind === 'defer'))
      }
      return { kind, ops }
    },
    apply(log, call): Applied<LogState> {
      const answered = (done: unknown) => ({ state: log, answer: { done }, isDurable: false })
      if (call.kind === 'flush') return { ...answered(undefined), isDurable: true }
      if (call.kind === 'openAgain') return { ...answered(undefined), answer: { threw: 'LogLockedError' } }
      if (call.kind === 'stats') return answered(log.entries.length)
      if (call.kind === 'entries')
        return answered(log.entries.filter(({ index }) => index >= call.from && index < call.to))
      if (call.kind === 'get') return answered(readLog(log, call.index, call.index + 1)[0])
      if (call.kind === 'read') return answered(readLog(log, call.from, call.to, call.maxBytes))
      const state = applyOps(log, call.ops)
      if (typeof state === 'string') return { state: log, answer: { threw: state }, isDurable: false }
      return { state, answer: { done: undefined }, isDurable: call.kind !== 'defer' }
    },
    facts: logFacts,
    keeps: keepsEntries,
  }
}

export function logSubject(open: OpenLog): Subject<LogState, Call> {
  return {
    ...logModel(),
    open(directory, failpoints, environment) {
      const openOne = () => open(directory, { failpoints, ...environment })
      return storageOf(openOne(), openOne)
    },
  }
}

function storageOf(log: LogStore, openAgain: () => LogStore): Storage<Call> {
  return {
    perform(call) {
      if (call.kind === 'flush') return log.flush()
      if (call.kind === 'openAgain') return openAgain().close()
      if (call.kind === 'stats') return log.stats().entries
      if (call.kind === 'entries')
        return Array.from(log.entries(call.from, call.to), ({ index, value }) => ({
          index,
          value: named(value),
        }))
      if (call.kind === 'get') return named(log.get(call.index))
      if (call.kind === 'read') return log.read(call.from, call.to, { maxBytes: call.maxBytes }).map(named)
      return lending(call.ops, (ops) => {
        if (call.kind === 'write') return new Pending(log.write(ops))
        return call.kind === 'commit' ? log.commit(ops) : log.defer(ops as DeferrableOp[])
      })
    },
    look: () => ({ ...lookAtLog(log), ...metaFacts(keys, (key) => log.getMeta(key)) }),
    durable: () => log.durableIndex,
    close: () => log.close(),
    abandon: () => log.abandon(),
  }
}

function lending<T>(ops: readonly Op[], use: (ops: LogOp[]) => T): T {
  const lent: Uint8Array[] = []
  const lend = (name: string) => {
    const bytes = bytesOf(name)
    lent.push(bytes)
    return bytes
  }
  const real = ops.map((op): LogOp => {
    if (op.kind === 'setMeta') return { ...op, value: lend(op.value) }
    return 'entries' in op ? { ...op, entries: eachName(op.entries).map(lend) } : op
  })
  try {
    return use(real)
  } finally {
    lent.forEach(overwrite)
  }
}

/** The name of a value that was handed out. */
export function named<T extends Uint8Array | undefined>(bytes: T): string | (T & undefined) {
  if (bytes === undefined) return bytes as T & undefined
  const name = nameOf(bytes)
  overwrite(bytes)
  return name
}

export function metaFacts(names: readonly string[], read: (name: string) => Uint8Array | undefined): Facts {
  const found = names.map((name) => [name, named(read(name))] as const)
  return Object.fromEntries(found.filter((one): one is [string, string] => one[1] !== undefined))
}

/** All but the metadata, whose names only their user knows. */
export function lookAtLog(log: LogStore): Facts {
  const { firstIndex, nextIndex, compactedIndex } = log
  return {
    ...{ firstIndex, nextIndex, compactedIndex },
    ...Object.fromEntries(Array.from(log.entries(), ({ index, value }) => [`entry ${index}`, named(value)])),
    ...auditFacts(log.audit()),
  }
}

export function auditFacts(findings: readonly AuditFinding[]): Facts {
  return Object.fromEntries(findings.map((finding) => [`the audit: ${JSON.stringify(finding)}`, 'found']))
}

/** What stands on a log: where it cannot, the log is let go of. */
export function openOn<T>(open: () => LogStore, make: (log: LogStore) => T): T {
  const log = open()
  try {
    return make(log)
  } catch (error) {
    log.abandon()
    throw error
  }
}
