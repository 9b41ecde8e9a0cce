import { InvalidArgumentError } from '../base/index.ts'
import type { Position, StateMachine } from './state-machine.ts'

/**
 * Passes the chunks of a snapshot to `machine.restore`, and makes sure that the machine has received them all.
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
  let pendingReads = 0
  async function read(): Promise<IteratorResult<Uint8Array>> {
    pendingReads += 1
    try {
      return await next()
    } catch (error) {
      failure ??= { error }
      throw error
    } finally {
      pendingReads -= 1
    }
  }

  try {
    await machine.restore({ [Symbol.asyncIterator]: () => ({ next: read }) }, at)
  } catch (error) {
    failure ??= { error }
  }
  if (failure) throw failure.error
  // A machine that knows the length of its state need not have asked for the end.
  if (pendingReads === 0 && (await next()).done) return
  // With a forgotten `await`, the machine would go on loading while the next commands are applied.
  throw new InvalidArgumentError(
    'machine.restore',
    'Invalid machine.restore: it returned before it had read its data to the end. Await all of the data',
  )
}
