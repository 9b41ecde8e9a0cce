/** Entries for a state machine, and what it shows, as texts. */
import type { ApplyEntry, Command, StateMachine } from 'holdfast/kv'
import type { ModelCommand, ModelEntry, ModelView } from './state-machine-model.ts'
import { bytesOf, nameOf, overwrite } from './values.ts'

/** A command, or a command with its time. */
export type Step = ModelCommand | { readonly time: number; readonly command: ModelCommand }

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

export function at(time: number, command: ModelCommand): Step {
  return { time, command }
}

/** Entries from `from` on, of one term. */
export function entriesFrom(from: number, steps: readonly Step[], term = 1): ModelEntry[] {
  return steps.map((step, offset) => ({
    index: from + offset,
    term,
    ...('command' in step ? step : { command: step }),
  }))
}

/** Of a text; of a name as in `values.ts`, the value that it names. */
export function bytes(text: string): Uint8Array {
  return /^v\d+\.\d+:\d+$/.test(text) ? bytesOf(text) : new Uint8Array(Buffer.from(text))
}

/** What {@link bytes} made them of. The bytes may be used for something else then. */
export function text(value: Uint8Array): string {
  const name = nameOf(value)
  const text = /^v\d+\.\d+:\d+$/.test(name) ? name : Buffer.from(value).toString()
  overwrite(value)
  return text
}

export function realEntry({ index, term, time, command }: ModelEntry): ApplyEntry {
  return { index, term, command: realCommand(command), ...(time === undefined ? {} : { time }) }
}

export function realCommand(command: ModelCommand): Command {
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

/** Everything that can be seen of a state machine that serves. */
export function viewOf(machine: StateMachine): ModelView {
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
