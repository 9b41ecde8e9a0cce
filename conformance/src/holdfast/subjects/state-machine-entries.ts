/** Builds model entries, and converts between the model's strings and the state machine's bytes. */
import type { ApplyResult, BatchCommand, Command, KeyValueStore } from 'holdfast/kv'
import { identifyValue, overwrite, valueToBytes } from '../../core/values.ts'
import { isValueName, type ModelCommand, type ModelEntry, type ModelView } from './state-machine-model.ts'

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
  return isValueName(text) ? valueToBytes(text) : new Uint8Array(Buffer.from(text))
}

/** Reverses {@link bytes}, then overwrites the buffer to expose aliasing bugs. */
export function text(value: Uint8Array): string {
  const name = identifyValue(value)
  const text = isValueName(name) ? name : Buffer.from(value).toString()
  overwrite(value)
  return text
}

/** Applies a non-empty batch, then overwrites its buffers to expose aliasing bugs. */
export async function applyModelEntries(
  machine: KeyValueStore,
  entries: readonly ModelEntry[],
): Promise<readonly ApplyResult[]> {
  const batch = entries.map(({ index, term, time = 0, command }) => ({
    index,
    term,
    time,
    revision: index,
    command: realCommand(command),
  }))
  const results = await machine.applyBatch(batch, batch.at(-1) as BatchCommand)
  for (const { command } of batch)
    for (const part of Object.values(command)) if (part instanceof Uint8Array) part.fill(0xee)
  return results
}

function realCommand({ kind, ...fields }: ModelCommand): Command {
  const encoded = Object.entries(fields).map(([name, field]) => [
    name,
    typeof field === 'string' ? bytes(field) : field,
  ])
  return { kind, ...Object.fromEntries(encoded) }
}

/** Scan options that return everything in one page. */
const wholeState = { limit: Number.MAX_SAFE_INTEGER, maxBytes: Number.MAX_SAFE_INTEGER }

/** Reads the entire visible state of a running state machine. */
export function readModelView(machine: KeyValueStore): ModelView {
  const { index, term, time: clock, quotaBytes } = machine.applied()
  const { items } = machine.scan(wholeState)
  return {
    index,
    term,
    clock,
    quotaBytes,
    rows: items.map(([key, { value, createRevision, modRevision, expireAt }]) => ({
      key: text(key),
      value: text(value),
      createRevision,
      modRevision,
      expireAt,
    })),
  }
}
