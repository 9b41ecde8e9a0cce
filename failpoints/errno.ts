/** The system errors that a test can inject. */
import { constants } from 'node:os'

/** The C library of Windows has no `EDQUOT`, but a test may inject it. It gets Windows's own code for an exceeded quota. */
export const errnoValues: typeof constants.errno = Object.assign({ EDQUOT: 1295 }, constants.errno)

/** Returns whether `name` is that of a system error, such as `EIO`. */
export const isErrnoName = (name: unknown): boolean =>
  typeof name === 'string' && Object.hasOwn(errnoValues, name)
