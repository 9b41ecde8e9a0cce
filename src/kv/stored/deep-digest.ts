import { createHash } from 'node:crypto'
import type { StateReader } from '../backend.ts'
import { encodeStateAsync } from '../canonical/encode-state.ts'
import type { StateFormat } from '../core/values.ts'

/** Computes the SHA-256 of the canonical stream, yielding to the event loop every few milliseconds. */
export async function deepDigest(state: StateReader, format: StateFormat): Promise<string> {
  const hash = createHash('sha256')
  for await (const chunk of encodeStateAsync(state, format)) hash.update(chunk)
  return hash.digest('hex')
}
