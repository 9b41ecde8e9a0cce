import type { LogView } from '../../log/index.ts'
import { isIntegrityError, tryRead } from './store.ts'

/** Decodes a metadata value. Treats a corrupt one as absent, because the store reports it separately. */
export function readMeta<T>(view: LogView, key: string, decode: (bytes: Uint8Array) => T): T | undefined {
  const bytes = tryRead(() => view.getMeta(key))
  return bytes === undefined || isIntegrityError(bytes) ? undefined : decode(bytes)
}
