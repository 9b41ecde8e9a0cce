/** Validates the values that a state machine returns. */
import { formatValue, isThenable } from '../base/index.ts'
import { toMachineFailure } from './errors.ts'
import type { MachineSnapshot, StateMachine } from './state-machine.ts'

/** Returns the output of `applyBatch`, or throws `TypeError` unless it holds `count` finished results. */
export function checkBatchResults(results: readonly unknown[], count: number): readonly unknown[] {
  if (results?.length !== count) throw new TypeError(`applyBatch must return an array of ${count} results`)
  // Only the proposer would await a promise, so its work would overlap later batches or run on one member.
  if (results.some(isThenable))
    throw new TypeError('applyBatch must await each result, but it returned an array with a promise')
  return results
}

/** Returns the data of the output of `snapshot`, or throws `TypeError` unless it is iterable. */
export function checkSnapshotData(image: MachineSnapshot): MachineSnapshot['data'] {
  const data = Object(image?.data)
  if (Symbol.iterator in data || Symbol.asyncIterator in data) return data
  throw new TypeError(
    'save must return an iterable of Uint8Array chunks, or snapshot must return one as { data }, ' +
      `but the data is ${formatValue(image?.data)}`,
  )
}

/** @throws {MachineFailedError} If `nextDeadline` throws or returns something other than a time. */
export function readDeadline(machine: StateMachine<unknown, unknown>, index: number): number | undefined {
  try {
    const deadline = machine.nextDeadline?.() ?? undefined
    if (deadline === undefined || (typeof deadline === 'number' && !Number.isNaN(deadline))) return deadline
    throw new TypeError(`nextDeadline must return a number or undefined, got ${formatValue(deadline)}`)
  } catch (error) {
    throw toMachineFailure(index, error)
  }
}
