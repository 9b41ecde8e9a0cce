/** Identifies the errors of system calls, in each form in which Node.js and the native modules deliver them. */
import { isNativeError } from 'node:util/types'
import { errnoValues } from '../../failpoints/index.ts'

const errnos: ReadonlyMap<unknown, number> = new Map(Object.entries(errnoValues))

/**
 * Returns the positive errno or the negative LMDB code of `error`, or `undefined` if it has neither.
 *
 * Node.js takes its codes from libuv, which has no name for `EDQUOT`, `ENOLCK`, `ESTALE` and others:
 *
 *     source                  code                           errno
 *     node:fs                 'ENOSPC'                       -28
 *     node:fs, without name   'UNKNOWN', or as in the next   -122
 *     the lock addon          'Unknown system error -37'
 *     lmdb                    28
 */
export function errnoOf(error: unknown): number | undefined {
  // Under Jest, the errors of Node's own modules belong to another realm and fail `instanceof Error`.
  if (!isNativeError(error)) return undefined
  const { code, errno, syscall } = error as { code?: unknown; errno?: unknown; syscall?: unknown }
  if (typeof code === 'number') return code
  if (errnos.has(code)) return errnos.get(code)
  if (typeof errno === 'number' && syscall !== undefined) return -errno
  const digits = typeof code === 'string' ? /^Unknown system error -(\d+)$/.exec(code)?.[1] : undefined
  return digits === undefined ? undefined : Number(digits)
}

/** Returns whether `error` is a system error with one of `codes`, such as `ENOENT`. */
export function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  const errno = errnoOf(error)
  return errno !== undefined && codes.some((code) => errnos.get(code) === errno)
}
