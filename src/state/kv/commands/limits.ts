/**
 * Limits of format version 1. They are not configurable, because all replicas must agree on whether a
 * committed command is valid. They are well within the limits of every backend, so a valid command can always
 * be stored.
 */

/** Maximum key length. The minimum is one byte. */
export const maxKeyBytes = 1024
/** Maximum size of a stored value: 8 MiB. */
export const maxValueBytes: number = 8 * 1024 * 1024
/** Maximum TTL, about 285 years. */
export const maxTtlMs = 9_000_000_000_000
/** Upper bound of the replicated clock and of expiry times. */
export const maxClockMs: number = Number.MAX_SAFE_INTEGER
