import { InvalidArgumentError } from '../base/index.ts'
import type { Position, StateMachine } from './state-machine.ts'

/**
 * Passes the chunks of a snapshot to `machine.restore`, and makes sure that the machine has received them
 * all.
 *
 * @param next Returns the next chunk. It fails instead of returning the last one if the snapshot is corrupt.
 * @throws The error of `next`, even if the machine has swallowed it.
 */
export async function restoreMachine(
  machine: Pick<StateMachine<unknown, unknown>, 'restore'>,
  next: () => Promise<IteratorResult<Uint8Array>>,
  at: Position,
): Promise<void> {
  let failure: { readonly error: unknown } | undefined
  let isReading = false
  const chunks: AsyncIterator<Uint8Array> = {
    async next() {
      isReading = true
      try {
        const result = await next()
        if (result.done) isReading = false
        return result
      } catch (error) {
        failure ??= { error }
        throw error
      }
    },
    // A machine that knows the length of its state may leave its loop after the last byte.
    async return() {
      isReading = false
      return { done: true, value: undefined }
    },
  }

  try {
    await machine.restore({ [Symbol.asyncIterator]: () => chunks }, at)
  } catch (error) {
    failure ??= { error }
  }
  if (failure) throw failure.error
  if (!isReading && (await next()).done) return
  // With a forgotten `await`, the machine would go on loading while the next commands are applied.
  throw new InvalidArgumentError(
    'machine.restore',
    'Invalid machine.restore: it returned before it had read its data to the end. Await all of the data',
  )
}
