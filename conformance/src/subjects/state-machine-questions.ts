/** What can be asked of a state machine beside its whole state, and what the model says to that. */
import type { ReadValue, ScanOptions, StateMachine } from 'holdfast/kv'
import { keys } from './state-machine-calls.ts'
import { bytes, text } from './state-machine-entries.ts'
import type { ModelRow, ModelView } from './state-machine-model.ts'

const asked = [...keys, 'absent', ''].reverse()
const noLimit = Number.MAX_SAFE_INTEGER
/** More than any history needs. */
const pagesMax = 10_000

/** Scans, from page to page, with the keys that each has to show. */
const scans: readonly (readonly [options: ScanOptions, has: (key: string) => boolean])[] = [
  [{ limit: 2 }, () => true],
  [{ limit: 2, reverse: true }, () => true],
  [{ limit: 1, gte: bytes('ab'), lt: bytes('b') }, (key) => key >= 'ab' && key < 'b'],
  [{ limit: 9, prefix: bytes('b') }, (key) => key.startsWith('b')],
]

type Answers = Readonly<Record<string, unknown>>

export function answersOf({ index, rows }: ModelView): Answers {
  const leased = rows.filter(({ expireAt }) => expireAt !== undefined)
  const sizes = rows.map(({ key, value }) => bytes(key).length + bytes(value).length)
  const rowOf = (key: string) => rows.find((row) => row.key === key)
  return {
    get: asked.map((key) => sayRow(rowOf(key))),
    getMulti: [index, ...asked.map((key) => sayRow(rowOf(key)))],
    scans: scans.map(([{ reverse }, has]) => {
      const found = rows.map(({ key }) => key).filter(has)
      return reverse ? found.reverse() : found
    }),
    size: [rows.length, leased.length, sizes.reduce((sum, size) => sum + size, 0)],
    leases: [leased.length, Math.min(...leased.map(({ expireAt = 0 }) => expireAt))],
    expireAt: asked.map((key) => rowOf(key)?.expireAt),
    'expired and visible': [],
  }
}

export function ask(machine: StateMachine): Answers {
  const { leases } = machine
  const { values, at } = machine.getMulti(asked.map(bytes))
  const { keys: count, leases: leased, bytes: size } = machine.size()
  const expired = leases.expired(noLimit).map(text)
  return {
    get: asked.map((key) => sayRead(machine.get(bytes(key)))),
    getMulti: [at.index, ...values.map(sayRead)],
    scans: scans.map(([options]) => allPages(machine, options)),
    size: [count, leased, size],
    leases: [leases.size, leases.nextExpiry() ?? Number.POSITIVE_INFINITY],
    expireAt: asked.map((key) => leases.expireAt(bytes(key))),
    // Which expired keys are still stored is its own affair. It has to be of one mind about it.
    'expired and visible': [
      ...expired.filter((key) => machine.get(bytes(key)) !== undefined),
      ...asked.filter((key) => leases.isExpired(bytes(key)) !== expired.includes(key)),
      ...(leases.mayHaveExpired() === expired.length > 0 ? [] : ['mayHaveExpired() says otherwise']),
    ],
  }
}

function allPages(machine: StateMachine, options: ScanOptions): string[] {
  const seen: string[] = []
  for (let next: Uint8Array | undefined, page = 0; page < pagesMax; page++) {
    const from = next && (options.reverse ? { lt: next } : { gte: next })
    const found = machine.scan({ ...options, ...from })
    seen.push(...found.items.slice(0, options.limit).map(([key]) => text(key)))
    next = found.next
    if (next === undefined) return seen
  }
  return [...seen, 'and no end']
}

const sayRow = (row: ModelRow | undefined) => row && [row.value, row.createIndex, row.modIndex, row.expireAt]

const sayRead = (read: ReadValue | undefined) =>
  read && [text(read.value), read.createIndex, read.modIndex, read.expireAt]
