import { CorruptionError, LogNotFoundError, messageOf, toRecoverableError } from '../../base/index.ts'
import type { StateBackend, StateBuilder } from '../backend.ts'
import { type AppliedState, initialAppliedState, positionFields, type StatePosition } from '../core/values.ts'
import { importImage } from '../lmdb/lmdb-images.ts'
import { ChunkReader, invalidImageError, readSignature, readState } from './decode-state.ts'

/**
 * Builds a state from an image in either format. The result is complete and durable, but the current state
 * stays active until the builder is published. See `KeyValueStore.restore` for errors.
 */
export async function buildState(
  backend: StateBackend,
  data: AsyncIterable<Uint8Array>,
  at: StatePosition,
): Promise<StateBuilder> {
  const reader = new ChunkReader(data)
  const isNative = (await readSignature(reader, backend.name)) === 'native'
  let builder: StateBuilder | undefined
  try {
    const loaded = isNative ? await backend.native?.load(reader.remaining()) : undefined
    builder = loaded?.builder ?? (await backend.build())
    const applied =
      loaded?.applied ??
      (await (isNative ? importImage(backend, reader.remaining(), builder) : readState(reader, builder)))
    checkSamePosition(applied, at)
    await builder.finish(applied)
    return builder
  } catch (cause) {
    await builder?.discard()
    if (cause instanceof CorruptionError || cause instanceof LogNotFoundError)
      throw invalidImageError('corrupt', messageOf(cause), { cause })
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
