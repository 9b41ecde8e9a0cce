/** Validates the values that a state machine returns. */
import { isUint8Array } from 'node:util/types'
import { checkBytes, copyBytes, formatValue, isThenable, SourceReader } from 'holdfast/internal'
import type { MachineSnapshot, Position, StateMachine } from 'holdfast/state-machine'
import { findFatalCause, isRecoverable, MachineSnapshotError, toMachineFailure } from './errors.ts'
import type { BatchMachine, MachineImage } from './machine.ts'

/** Returns the output of `applyBatch`, or throws `TypeError` unless it holds `count` finished results. */
export function checkBatchResults(results: readonly unknown[], count: number): readonly unknown[] {
  if (results?.length !== count) throw new TypeError(`applyBatch must return an array of ${count} results`)
  // Reject promises, because only the proposing member would await them. The work behind a promise could then
  // overlap later batches, or run on that member only.
  if (results.some(isThenable))
    throw new TypeError('applyBatch must await each result, but it returned an array with a promise')
  return results
}

/**
 * Calls the machine's `snapshot`. Fails like {@link readImage}. Unless the result has `isPinned`, no batch may be
 * applied until it has been read.
 */
export async function takeImage(
  machine: BatchMachine<unknown, unknown>,
  at: Position,
): Promise<MachineImage> {
  let image: MachineImage | undefined
  try {
    image = await machine.snapshot(at)
    return pinIfPossible(image)
  } catch (error) {
    await Promise.allSettled([image && releaseImage(image, at.index)])
    throw toSnapshotFailure(at.index, error)
  }
}

/** Copies bytes and arrays, which may be part of the live state. What is invalid is left to {@link readImage}. */
export function pinIfPossible(image: MachineImage): MachineImage {
  const { data, isPinned, isRepeatable } = Object(image) as MachineImage
  // Take the chunks that an array has now, because a forgotten `await` can add more while it is read.
  const chunks = Array.isArray(data) ? [...data] : isUint8Array(data) ? [data] : data
  const release = () => image?.release?.()
  if (isPinned === true || isRepeatable === true)
    return { data: chunks, isPinned: true, isRepeatable, release }
  if (!Array.isArray(chunks) || !chunks.every(isUint8Array)) return { data: chunks, release }
  return { data: chunks.map((chunk) => copyBytes('snapshot data', chunk)), isPinned: true, release }
}

/**
 * Yields the data of an image from {@link takeImage}.
 *
 * @throws {MachineSnapshotError} If the machine throws or yields something other than bytes.
 * @throws {MachineFailedError} If it finds its state to be corrupt, or its disk fails.
 */
export async function* readImage(
  image: MachineSnapshot,
  index: number,
): AsyncGenerator<Uint8Array, undefined> {
  let source: SourceReader | undefined
  try {
    const data = Object(image.data)
    if (!(Symbol.iterator in data || Symbol.asyncIterator in data))
      throw new TypeError(
        'save must return an iterable of Uint8Array chunks, or snapshot must return one as { data }, ' +
          `but the data is ${formatValue(image.data)}`,
      )
    // The reader would copy an array again. One with chunks needs none of its checks.
    if (!Array.isArray(data) || data.length === 0) source = new SourceReader(data)
    for await (const chunk of source ?? data) {
      checkBytes('snapshot data', chunk, 'Uint8Array chunks')
      yield chunk
    }
    source?.assertNotUsedUp()
  } catch (error) {
    throw toSnapshotFailure(index, error)
  } finally {
    source?.release()
  }
}

/** Frees the output of `snapshot`. Fails like {@link readImage}. */
export async function releaseImage(image: MachineSnapshot, index: number): Promise<void> {
  try {
    await image.release?.()
  } catch (error) {
    throw toSnapshotFailure(index, error)
  }
}

function toSnapshotFailure(index: number, error: unknown): unknown {
  if (isRecoverable(error)) return error
  return findFatalCause(error) ? toMachineFailure(index, error) : new MachineSnapshotError(index, error)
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
