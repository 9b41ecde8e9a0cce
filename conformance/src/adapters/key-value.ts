/** Call table and model for key-value stores. */
import { partitionPoint } from 'holdfast/internal/disk'
import type { Draw } from '../core/draw.ts'
import type { CallTable, FieldValues } from './calls.ts'
import { type Capabilities, durableWrite, readOnly, type StorageKind } from './kind.ts'

export const keyValueCalls = {
  set: {
    description: 'Sets `key` to `value`. Calls for different keys may overlap.',
    params: { key: 'key', value: 'text' },
  },
  delete: {
    description: 'Deletes `key`, which is guaranteed to exist.',
    params: { key: 'key' },
    isOptional: true,
  },
  setAll: {
    description: 'Sets several keys atomically.',
    params: { values: 'values' },
    isOptional: true,
  },
  get: {
    description: 'Returns the value of `key`, which is guaranteed to exist.',
    params: { key: 'key' },
    returns: { value: 'text' },
    isOptional: true,
  },
  read: { description: 'Returns all keys and their values.', returns: { values: 'values' } },
} as const satisfies CallTable

type Values = Readonly<Record<string, string>>

/** Sorted by key. Each call copies the state, which takes milliseconds for an object with thousands of keys. */
type State = readonly (readonly [key: string, value: string])[]

const lookUp = (state: State, key: string): string | undefined => state.find((row) => row[0] === key)?.[1]

/** Quotes only a key that would be hard to see, because the patterns of a baseline match the text of the others. */
const quoteKey = (key: string): string => (/^[^\s\p{Cc}]+$/u.test(key) ? key : JSON.stringify(key))

function withRow(state: State, row: State[number]): State {
  const at = partitionPoint(state, ([key]) => key < row[0])
  return state.toSpliced(at, state[at]?.[0] === row[0] ? 1 : 0, row)
}

type Call =
  /** One concurrent `set` per key, started `ticks` event loop ticks apart. */
  | { readonly kind: 'set'; readonly values: Values; readonly ticks?: number }
  | { readonly kind: 'setAll'; readonly values: Values }
  | { readonly kind: 'delete'; readonly key: string }
  | { readonly kind: 'get'; readonly key: string }

/**
 * The keys differ only in a number. If a store keeps one file per key, all of those files then have the same
 * role (see `trace/file-roles.ts`).
 */
const keys = ['k1', 'k2', 'k3', 'k4', 'k5'] as const

function nextValues(draw: Draw, count: number, valueAt: (at: number) => string): Values {
  const from = draw.below(keys.length)
  const chosen = Array.from({ length: count }, (_, at) => keys[(from + at) % keys.length] ?? 'k1')
  return Object.fromEntries(chosen.map((key, at) => [key, valueAt(at)]))
}

/**
 * Adds, overwrites and deletes small values, and keeps replacing one large value. That fills a journal or a
 * memtable with megabytes, while the data stays small enough for a store that rewrites all of it every time.
 */
function nextBulkCall(
  values: State,
  draw: Draw,
  stepId: number,
  { has, drawValue }: Pick<Capabilities, 'has' | 'drawValue'>,
): Call {
  const kind = draw.weighted({ add: 10, large: 3, overwrite: 3, delete: has('delete') ? 3 : 0 })
  if (kind === 'large') return { kind: 'set', values: { k1: drawValue(draw, stepId, 0, 8000) } }
  const key = `k${kind === 'add' ? stepId : draw.between(1, stepId)}`
  if (kind === 'delete' && lookUp(values, key) !== undefined) return { kind, key }
  return { kind: 'set', values: { [key]: drawValue(draw, stepId, 0, 16) } }
}

export const keyValueKind: StorageKind<State, Call> = {
  calls: keyValueCalls,
  model: ({ has, drawValue }) => ({
    initial: [],
    next(values, draw, stepId) {
      if (draw.isBulk) return nextBulkCall(values, draw, stepId, { has, drawValue })
      const kind = draw.weighted({
        set: 6,
        setAll: has('setAll') ? 3 : 0,
        delete: has('delete') ? 2 : 0,
        get: has('get') ? 2 : 0,
      })
      const [first, ...others] = values.map(([key]) => key)
      if ((kind === 'delete' || kind === 'get') && first !== undefined)
        return { kind, key: draw.pick([first, ...others]) }
      const updates = nextValues(draw, 1 + draw.below(3), (at) => drawValue(draw, stepId, at))
      if (kind === 'setAll') return { kind, values: updates }
      const ticks = Object.keys(updates).length > 1 ? draw.below(4) : 0
      return { kind: 'set', values: updates, ...(ticks > 0 && { ticks }) }
    },
    apply(values, call) {
      if (call.kind === 'get') return readOnly(values, { value: lookUp(values, call.key) })
      if (call.kind === 'delete') return durableWrite(values.filter(([key]) => key !== call.key))
      return durableWrite(Object.entries(call.values).reduce(withRow, values))
    },
    observe: (values) => Object.fromEntries(values.map(([key, name]) => [`key ${quoteKey(key)}`, name])),
    restores: (call, removal) => removal.kind === 'delete' && 'values' in call && removal.key in call.values,
    /** Lists every subset of the concurrent `set` calls, because they may persist in any order. */
    partialStates(values, call, durableParts = []) {
      if (call.kind !== 'set') return []
      return Object.entries(call.values).reduce<State[]>(
        (states, row, part) => {
          const applied = states.map((state) => withRow(state, row))
          return durableParts.includes(part) ? applied : states.concat(applied)
        },
        [values],
      )
    },
  }),
  toInvocations(call) {
    if ('key' in call) return [[call.kind, { key: call.key }]]
    return call.kind === 'setAll'
      ? [['setAll', { values: call.values }]]
      : Object.entries(call.values).map(([key, value], at) => [
          'set',
          { key, value },
          at && (call.ticks ?? 0),
        ])
  },
  toState: ({ values }: FieldValues<typeof keyValueCalls.read.returns>) =>
    Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1)),
}
