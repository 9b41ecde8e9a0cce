/** Recognizes the errors with which LMDB reports damage to its own page structure. */
import { CorruptionError, messageOf, WriteFailedError } from '../../base/index.ts'

/** Error codes from lmdb.h. */
const corruptionCodes: readonly unknown[] = [
  -30797, // MDB_PAGE_NOTFOUND
  -30796, // MDB_CORRUPTED
  -30794, // MDB_VERSION_MISMATCH, after `readDataFile` has accepted the version
  -30793, // MDB_INVALID
  -30787, // MDB_CURSOR_FULL, for a tree with a cycle
  -30786, // MDB_PAGE_FULL
  -30784, // MDB_INCOMPATIBLE, for the flags of a database
  -30782, // MDB_BAD_TXN, from every call that follows one of these errors in a transaction
  -30781, // MDB_BAD_VALSIZE
  -30780, // MDB_BAD_DBI, for a database whose name is no longer found
  -30779, // MDB_PROBLEM
]

/** Converts an LMDB error that means a corrupt data file, and returns other errors unchanged. */
export function toCorruptionError(log: string, error: unknown): unknown {
  const cause = error instanceof WriteFailedError ? error.cause : error
  const { code } = Object(cause) as { readonly code?: unknown }
  // lmdb-js reports an impossible length of a key or value without a code.
  const hasInvalidLength = /^Invalid (key size|typed array length)/.test(messageOf(cause))
  if (!corruptionCodes.includes(code) && !hasInvalidLength) return error
  return new CorruptionError({ log }, `LMDB found an invalid page (${messageOf(cause)})`, { cause })
}
