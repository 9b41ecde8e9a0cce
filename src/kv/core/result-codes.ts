/**
 * Result codes of commands. Add new codes only at the end, because their positions are stored and feed
 * the rolling checksum.
 */
export const resultCodes = [
  'OK',
  'CAS_MISMATCH',
  'NOT_FOUND',
  'KEY_EMPTY',
  'KEY_TOO_LONG',
  'VALUE_TOO_LARGE',
  'TTL_INVALID',
  'MALFORMED',
  'QUOTA_EXCEEDED',
] as const
Object.freeze(resultCodes)

/** The outcome of a command. It is the same on every replica. */
export type ResultCode = (typeof resultCodes)[number]
