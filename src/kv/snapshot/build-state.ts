import { CorruptionError, messageOf, toRecoverableError } from '../../base/index.ts'
import type { StateBackend, StateBuilder } from '../backend.ts'
import { type AppliedState, initialAppliedState, positionFields, type StatePosition } from '../core/values.ts'
import { invalidImageError, readState } from './decode-state.ts'

/**
 * Builds a state from a canonical stream. The result is complete and durable, but the current state
 * stays active until the builder is published. See `KeyValueStore.restore` for errors.
 */
export async function buildState(
  backend: StateBackend,
  data: AsyncIterable<Uint8Array>,
  at: StatePosition,
): Promise<StateBuilder> {
  let builder: StateBuilder | undefined
  try {
    builder = await backend.build()
    const applied = await readState(backend.name, data, builder)
    checkSamePosition(applied, at)
    await builder.finish(applied)
    return builder
  } catch (cause) {
    await builder?.discard()
    if (cause instanceof CorruptionError) throw invalidImageError('corrupt', messageOf(cause), { cause })
    throw toRecoverableError({ log: backend.name, operation: 'restore' }, cause)
  }
}

/** Builds a durable empty state, without publishing it. */
export async function buildEmptyState(backend: StateBackend): Promise<StateBuilder> {
  const builder = await backend.build()
  try {
    await builder.finish(initialAppliedState)
    return builder
  } catch (error) {
    await builder.discard()
    throw error
  }
}

function checkSamePosition(found: AppliedState, expected: StatePosition): void {
  const field = positionFields.find((name) => found[name] !== expected[name])
  if (field)
    throw invalidImageError('mismatch', `it has ${field} ${found[field]}, expected ${expected[field]}`)
}
