/** Recognizes the errors with which LMDB reports damage to its own page structure. */
import { CorruptionError, classifyWriteFailure, messageOf, WriteFailedError } from '../../base/index.ts'

/** Converts an LMDB error that means a corrupt data file, and returns other errors unchanged. */
export function toCorruptionError(log: string, error: unknown): unknown {
  const cause = error instanceof WriteFailedError ? error.cause : error
  if (classifyWriteFailure(cause)?.reason !== 'corrupt' && !isInvalidLength(cause)) return error
  return new CorruptionError({ log }, `LMDB found an invalid page (${messageOf(cause)})`, { cause })
}

/** Calls `read`, and converts what it throws with {@link toCorruptionError}. */
export function withCorruptionErrors<T>(log: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    throw toCorruptionError(log, error)
  }
}

/** lmdb-js reports an impossible length of a key or value without a code. */
export function isInvalidLength(error: unknown): boolean {
  return /^Invalid (key size|typed array length)/.test(messageOf(error))
}
