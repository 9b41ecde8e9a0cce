/** Call table and model for key-value stores. */
import type { Draw } from '../core/draw.ts'
import type { CallTable, FieldValues } from './calls.ts'
import { drawNonEmptyValue, durableWrite, identifyText, type StorageKind, valueToText } from './kind.ts'

export const keyValueCalls = {
  set: {
    description: 'Sets `key` to `value`. Calls for different keys may overlap.',
    params: { key: 'text', value: 'text' },
  },
  delete: {
    description: 'Deletes `key`, which is guaranteed to exist.',
    params: { key: 'text' },
    isOptional: true,
  },
  setAll: {
    description: 'Sets several keys atomically.',
    params: { values: 'values' },
    isOptional: true,
  },
  read: { description: 'Returns all keys and their values.', returns: { values: 'values' } },
} as const satisfies CallTable

type State = Readonly<Record<string, string>>

type Call =
  /** One concurrent `set` per key, started `ticks` event loop ticks apart. */
  | { readonly kind: 'set'; readonly values: State; readonly ticks?: number }
  | { readonly kind: 'setAll'; readonly values: State }
  | { readonly kind: 'delete'; readonly key: string }

const keys = ['a', 'b', 'c', 'd', 'e'] as const

function nextValues(draw: Draw, stepId: number, count: number): State {
  const from = draw.below(keys.length)
  const chosen = Array.from({ length: count }, (_, at) => keys[(from + at) % keys.length] ?? 'a')
  return Object.fromEntries(chosen.map((key, at) => [key, drawNonEmptyValue(draw, stepId, at)]))
}

export const keyValueKind: StorageKind<State, Call> = {
  calls: keyValueCalls,
  model: ({ has }) => ({
    initial: {},
    next(values, draw, stepId) {
      const kind = draw.weighted({ set: 6, setAll: has('setAll') ? 3 : 0, delete: has('delete') ? 2 : 0 })
      const [first, ...others] = Object.keys(values)
      if (kind === 'delete' && first !== undefined) return { kind, key: draw.pick([first, ...others]) }
      const updates = nextValues(draw, stepId, 1 + draw.below(3))
      if (kind === 'setAll') return { kind, values: updates }
      const ticks = Object.keys(updates).length > 1 ? draw.below(4) : 0
      return { kind: 'set', values: updates, ...(ticks > 0 && { ticks }) }
    },
    apply(values, call) {
      if (call.kind !== 'delete') return durableWrite({ ...values, ...call.values })
      const { [call.key]: _, ...others } = values
      return durableWrite(others)
    },
    observe: (values) =>
      Object.fromEntries(Object.entries(values).map(([key, name]) => [`key ${key}`, name])),
    /** Lists every subset of the concurrent `set` calls, because they may persist in any order. */
    partialStates(values, call) {
      if (call.kind !== 'set') return []
      return Object.entries(call.values).reduce<State[]>(
        (states, [key, value]) => states.concat(states.map((state) => ({ ...state, [key]: value }))),
        [values],
      )
    },
  }),
  toInvocations(call) {
    if (call.kind === 'delete') return [['delete', { key: call.key }]]
    const pairs = Object.entries(call.values).map(([key, name]) => [key, valueToText(name)] as const)
    return call.kind === 'setAll'
      ? [['setAll', { values: Object.fromEntries(pairs) }]]
      : pairs.map(([key, value], at) => ['set', { key, value }, at && (call.ticks ?? 0)])
  },
  toState: ({ values }: FieldValues<typeof keyValueCalls.read.returns>) =>
    Object.fromEntries(Object.entries(values).map(([key, text]) => [key, identifyText(text)])),
}
