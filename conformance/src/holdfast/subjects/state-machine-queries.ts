/** Exercises the state machine's read API and computes the expected results from the model. */
import type { KeyValueStore, ReadValue, ScanOptions } from 'holdfast/kv'
import { keys } from './state-machine-calls.ts'
import { bytes, text } from './state-machine-entries.ts'
import { type ModelRow, type ModelView, sizeOf } from './state-machine-model.ts'

const queriedKeys = [...keys, 'absent', ''].reverse()
const noLimit = Number.MAX_SAFE_INTEGER
/** A guard against endless pagination. No history needs this many pages. */
const maxPages = 10_000

/** Paginated scans, each with a predicate for the keys that it must return. */
const scans: readonly (readonly [options: ScanOptions, has: (key: string) => boolean])[] = [
  [{ limit: 2 }, () => true],
  [{ limit: 2, reverse: true }, () => true],
  [{ limit: 1, gte: bytes('ab'), lt: bytes('b') }, (key) => key >= 'ab' && key < 'b'],
  [{ limit: 500, maxBytes: 2000 }, () => true],
  [{ limit: 9, maxBytes: 20, reverse: true, lt: bytes('c') }, (key) => key < 'c'],
  [{ limit: 9, prefix: bytes('b') }, (key) => key.startsWith('b')],
]

type QueryResults = Readonly<Record<string, unknown>>

export function queryModel(view: ModelView): QueryResults {
  const { index, rows, quotaBytes } = view
  const expiring = rows.filter(({ expireAt }) => expireAt !== undefined)
  const findRow = (key: string) => rows.find((row) => row.key === key)
  return {
    get: queriedKeys.map((key) => rowToTuple(findRow(key))),
    getMulti: [index, ...queriedKeys.map((key) => rowToTuple(findRow(key)))],
    scans: scans.map(([{ reverse }, has]) => {
      const found = rows.map(({ key }) => key).filter(has)
      return reverse ? found.reverse() : found
    }),
    size: [rows.length, expiring.length, sizeOf(view), quotaBytes],
    expiries: [expiring.length, Math.min(...expiring.map(({ expireAt = 0 }) => expireAt))],
    expireAt: queriedKeys.map((key) => findRow(key)?.expireAt),
    'expired and visible': [],
  }
}

export function queryMachine(machine: KeyValueStore): QueryResults {
  const { expiries } = machine
  const { values, at } = machine.getMulti(queriedKeys.map(bytes))
  const { keys: count, expiringKeys: expiring, bytes: size, quotaBytes } = machine.size()
  const expired = expiries.expired(noLimit).map(text)
  return {
    get: queriedKeys.map((key) => readToTuple(machine.get(bytes(key)))),
    getMulti: [at.index, ...values.map(readToTuple)],
    scans: scans.map(([options]) => scanAllPages(machine, options)),
    size: [count, expiring, size, quotaBytes],
    expiries: [expiries.size, machine.nextDeadline() ?? Number.POSITIVE_INFINITY],
    expireAt: queriedKeys.map((key) => expiries.expireAt(bytes(key))),
    // The store may collect expired keys at any time, but its methods must agree with each other.
    'expired and visible': [
      ...expired.filter((key) => machine.get(bytes(key)) !== undefined),
      ...queriedKeys.filter((key) => expiries.isExpired(bytes(key)) !== expired.includes(key)),
      ...(expiries.mayHaveExpired() === expired.length > 0
        ? []
        : ['mayHaveExpired() disagrees with expired()']),
    ],
  }
}

function scanAllPages(machine: KeyValueStore, options: ScanOptions): string[] {
  const seen: string[] = []
  for (let next: Uint8Array | undefined, page = 0; page < maxPages; page++) {
    const from = next && (options.reverse ? { lt: next } : { gte: next })
    // Pass a Buffer, because its `slice` does not copy.
    const prefix = options.prefix && { prefix: Buffer.from(options.prefix) }
    const found = machine.scan({ ...options, ...prefix, ...from })
    const size = found.items.reduce((sum, [key, { value }]) => sum + key.length + value.length, 0)
    if (found.items.length > 1 && size > (options.maxBytes ?? size)) return [`a page of ${size} bytes`]
    seen.push(...found.items.slice(0, options.limit).map(([key]) => text(key)))
    next = found.next
    if (next === undefined) return seen
  }
  return [...seen, 'pagination did not terminate']
}

const rowToTuple = (row: ModelRow | undefined) =>
  row && [row.value, row.createRevision, row.modRevision, row.expireAt]

const readToTuple = (read: ReadValue | undefined) =>
  read && [text(read.value), read.createRevision, read.modRevision, read.expireAt]
