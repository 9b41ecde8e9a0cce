/** Builds model entries, and converts between the model's strings and the state machine's bytes. */
import type { ApplyEntry, Command, KeyValueStore } from 'holdfast/kv'
import type { ModelCommand, ModelEntry, ModelView } from './state-machine-model.ts'
import { identifyValue, overwrite, valueToBytes } from './values.ts'

/** A command with an optional timestamp. */
export type CommandStep = ModelCommand | { readonly time: number; readonly command: ModelCommand }

export function put(key: string, value: string, ttlMs?: number): ModelCommand {
  return { kind: 'put', key, value, ...(ttlMs === undefined ? {} : { ttlMs }) }
}

export function remove(key: string): ModelCommand {
  return { kind: 'delete', key }
}

export function cas(key: string, expected: string | null, value: string, ttlMs?: number): ModelCommand {
  return { kind: 'cas', key, expected, value, ...(ttlMs === undefined ? {} : { ttlMs }) }
}

export function touch(key: string, ttlMs: number): ModelCommand {
  return { kind: 'touch', key, ttlMs }
}

export function config(membership: string): ModelCommand {
  return { kind: 'config', membership }
}

export const noop: ModelCommand = { kind: 'noop' }

export function at(time: number, command: ModelCommand): CommandStep {
  return { time, command }
}

/** Builds consecutive entries in one term, starting at index `from`. */
export function entriesFrom(from: number, steps: readonly CommandStep[], term = 1): ModelEntry[] {
  return steps.map((step, offset) => ({
    index: from + offset,
    term,
    ...('command' in step ? step : { command: step }),
  }))
}

/** Encodes a string as UTF-8, or expands it if it is a value name (see `values.ts`). */
export function bytes(text: string): Uint8Array {
  return /^v\d+\.\d+:\d+$/.test(text) ? valueToBytes(text) : new Uint8Array(Buffer.from(text))
}

/** Reverses {@link bytes}, then overwrites the buffer to expose aliasing bugs. */
export function text(value: Uint8Array): string {
  const name = identifyValue(value)
  const text = /^v\d+\.\d+:\d+$/.test(name) ? name : Buffer.from(value).toString()
  overwrite(value)
  return text
}

export function realEntry({ index, term, time, command }: ModelEntry): ApplyEntry {
  return { index, term, command: realCommand(command), ...(time === undefined ? {} : { time }) }
}

function realCommand(command: ModelCommand): Command {
  switch (command.kind) {
    case 'noop':
      return command
    case 'put':
      return { ...command, key: bytes(command.key), value: bytes(command.value) }
    case 'delete':
    case 'touch':
      return { ...command, key: bytes(command.key) }
    case 'cas': {
      const expected = command.expected === null ? null : bytes(command.expected)
      return { ...command, key: bytes(command.key), expected, value: bytes(command.value) }
    }
    case 'config':
      return { kind: 'config', membership: bytes(command.membership) }
    default:
      return command satisfies never
  }
}

/** Reads the entire visible state of a running state machine. */
export function readModelView(machine: KeyValueStore): ModelView {
  const { index, term, clock } = machine.applied()
  const membership = machine.membership()
  const { items } = machine.scan({ limit: Number.MAX_SAFE_INTEGER })
  return {
    index,
    term,
    clock,
    membership: membership && { ...membership.at, text: Buffer.from(membership.bytes).toString() },
    rows: items.map(([key, { value, createIndex, modIndex, expireAt }]) => ({
      key: text(key),
      value: text(value),
      createIndex,
      modIndex,
      expireAt,
    })),
  }
}
