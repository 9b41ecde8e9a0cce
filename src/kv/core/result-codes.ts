/**
 * Result codes of applied entries. Add new codes only at the end, because their positions are stored and feed
 * the rolling checksum. `DUPLICATE` and `SESSION_EXPIRED` are reserved for exactly-once sessions.
 */
export const resultCodes = [
  'OK',
  'CAS_MISMATCH',
  'NOT_FOUND',
  'ALREADY_APPLIED',
  'DUPLICATE',
  'SESSION_EXPIRED',
  'KEY_EMPTY',
  'KEY_TOO_LONG',
  'VALUE_TOO_LARGE',
  'TTL_INVALID',
  'TTL_DISABLED',
] as const

export type ResultCode = (typeof resultCodes)[number]
