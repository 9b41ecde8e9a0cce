/** Interface for the storage kinds that third-party adapters implement, and code shared by their models. */
import type { Draw } from '../core/draw.ts'
import type { Model, Transition } from '../core/subject.ts'
import { identifyValue, valueName, valueToBytes } from '../subjects/values.ts'
import type { CallTable, Invocations } from './calls.ts'

interface Capabilities {
  /** Checks whether the adapter implements an optional method. */
  has(name: string): boolean
  /** Whether each call is crash-atomic. */
  readonly isAtomic: boolean
}

export interface StorageKind<S, C> {
  readonly calls: CallTable
  model(capabilities: Capabilities): Model<S, C>
  toInvocations(call: C): Invocations
  /** Converts the result of the adapter's `read` to a model state. */
  toState(read: never): S
}

/** Expands a value name to the string passed to the store. */
export const valueToText = (name: string): string => Buffer.from(valueToBytes(name)).toString('latin1')
export const identifyText = (text: string): string => identifyValue(Buffer.from(text, 'latin1'))

/** Draws a non-empty value. Many stores treat empty values as absent, which is not a crash safety bug. */
export const drawNonEmptyValue = (draw: Draw, stepId: number, at = 0): string =>
  valueName(draw, stepId, at) || `v${stepId}.${at}:16`

/** Returns the transition for a write that must be durable when it completes. */
export const durableWrite = <S>(state: S): Transition<S> => ({
  state,
  result: { returned: undefined },
  isDurable: true,
})

/** Lists the non-empty proper prefixes of `entries`, which an interrupted append may leave. */
export const properPrefixes = <T>(entries: readonly T[]): T[][] =>
  entries.slice(1).map((_, at) => entries.slice(0, at + 1))

/** Lists the intermediate states of a truncation to `count` entries that deletes from the end. */
export const partialTruncations = <T>(entries: readonly T[], count: number): T[][] =>
  entries.slice(count + 1).map((_, at) => entries.slice(0, count + 1 + at))
