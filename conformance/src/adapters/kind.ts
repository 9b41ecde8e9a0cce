/** Interface for the storage kinds that third-party adapters implement, and code shared by their models. */
import { bulkSteps, type Draw, finalTrimAt } from '../core/draw.ts'
import type { Model, ObservedState, Transition } from '../core/subject.ts'
import type { CallTable, Invocations } from './calls.ts'

export interface Capabilities {
  /** Checks whether the adapter implements an optional method. */
  has(name: string): boolean
  /** Whether each call is crash-atomic. */
  readonly isAtomic: boolean
  readonly anyFirstIndex: boolean
  readonly canBeEmptied: boolean
  readonly trimIsHint: boolean
  /** Draws the name of value number `at` of a step. `bulkBytes` is its size in a bulk step. */
  drawValue(draw: Draw, stepId: number, at?: number, bulkBytes?: number): string
}

export interface StorageKind<S, C> {
  readonly calls: CallTable
  model(capabilities: Capabilities): Model<S, C>
  toInvocations(call: C): Invocations
  /** Converts the result of the adapter's `read` to a model state. */
  toState(read: never): S
}

/** The size of a batch that overflows typical caches and index blocks. */
export const manyEntries = 2_000

/**
 * Returns the default size of a value in a bulk step. The megabytes that fill a log's segments come last, because
 * some stores rewrite all of their data in every call.
 */
export const bulkEntryBytes = (stepId: number): number => (stepId > bulkSteps - 100 ? 16_000 : 16)

/**
 * Returns how many of `count` entries the step trims, if it is the final trim of a long history. That trim removes
 * most of the large entries, so that a compaction has to move the half megabyte that remains.
 */
export const finalTrimCount = (draw: Draw, stepId: number, count: number): number =>
  draw.isBulk && stepId === finalTrimAt + 1 ? Math.max(0, count - 32) : 0

/** Returns how many of `count` entries a call may remove. Bulk steps let a log grow long first. */
export function maxRemoved(draw: Draw, count: number): number {
  if (!draw.isBulk || count > manyEntries + 100) return count
  return draw.below(8) === 0 ? Math.min(count, 3) : 0
}

/** Draws the first index of an empty log. High ones lie just below a power of two, so appends cross it. */
export const drawFirstIndex = (draw: Draw, lowest: number): number =>
  draw.reaches('high index') ? 2 ** 32 - 2 : draw.pick([lowest, lowest, 99_998, 2 ** 31 - 2, 2 ** 40 - 2])

/** Draws a read of up to four entries within the non-empty range `[first, end)`. */
export function drawRangeRead(draw: Draw, first: number, end: number) {
  const from = draw.backFrom(end - 1, end - 1 - first)
  return { kind: 'readRange', from, to: Math.min(end, from + 1 + draw.below(4)) } as const
}

export type RangeRead = ReturnType<typeof drawRangeRead>

/** Returns the transition for a call that changes nothing. */
export const readOnly = <S>(state: S, returned: unknown): Transition<S> => ({
  state,
  result: { returned },
  isDurable: false,
})

/** Returns the transition for a write that must be durable when it completes. */
export const durableWrite = <S>(state: S): Transition<S> => ({
  state,
  result: { returned: undefined },
  isDurable: true,
})

/** Returns the transition for a trim. A hint may be ignored, so it makes no earlier write durable either. */
export const trimWrite = <S>(state: S, trimIsHint: boolean): Transition<S> => ({
  ...durableWrite(state),
  isDurable: !trimIsHint,
})

/** Returns the last of the `trimmed` entries, which end before index `first`, for as far as `observed` has them. */
export function listReturned<T>(trimmed: readonly T[], first: number, observed: ObservedState): T[] {
  let count = 0
  while (count < trimmed.length && `entry ${first - count - 1}` in observed) count += 1
  return trimmed.slice(trimmed.length - count)
}

/** A log whose entries get their indexes from their positions. */
export interface Sequence {
  readonly first: number
  readonly entries: readonly string[]
  /** The entries that trims have removed, up to index `first`. */
  readonly trimmed: readonly string[]
}

export function trimSequence<S extends Sequence>(state: S, upTo: number): S {
  const { first, entries, trimmed } = state
  if (upTo <= first) return state
  const count = upTo - first
  return {
    ...state,
    first: upTo,
    entries: entries.slice(count),
    trimmed: trimmed.concat(entries.slice(0, count)),
  }
}

/** Implements {@link Model.untrim}. */
export function untrimSequence<S extends Sequence>(state: S, observed: ObservedState): S {
  const returned = listReturned(state.trimmed, state.first, observed)
  return { ...state, first: state.first - returned.length, entries: returned.concat(state.entries) }
}

/** Lists the non-empty proper prefixes of `entries`, which an interrupted append may leave. */
export const properPrefixes = <T>(entries: readonly T[]): T[][] =>
  entries.slice(1).map((_, at) => entries.slice(0, at + 1))

/** Lists the intermediate states of a truncation to `count` entries that deletes from the end. */
export const partialTruncations = <T>(entries: readonly T[], count: number): T[][] =>
  entries.slice(count + 1).map((_, at) => entries.slice(0, count + 1 + at))
