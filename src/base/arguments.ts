/** Argument validation shared by the public APIs. */
import { inspect } from 'node:util'
import { InvalidArgumentError } from './errors.ts'

/** @param expected A description of a valid value, such as "a function". */
export function invalidArgument(argument: string, expected: string, value: unknown): InvalidArgumentError {
  return new InvalidArgumentError(
    argument,
    `Invalid ${argument}: expected ${expected}, got ${formatValue(value)}`,
  )
}

/** @throws {InvalidArgumentError} If `value` is not a non-negative safe integer. */
export function checkIndex(argument: string, value: unknown): asserts value is number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return
  throw invalidArgument(argument, `an integer from 0 to ${Number.MAX_SAFE_INTEGER}`, value)
}

/** @throws {InvalidArgumentError} If `directory` is not a non-empty string without NUL characters. */
export function checkDirectory(directory: unknown): asserts directory is string {
  if (typeof directory === 'string' && directory !== '' && !directory.includes('\0')) return
  throw invalidArgument('directory', 'a path', directory)
}

/**
 * Checks that `value` is an object other than an array.
 *
 * @param expected A description of a valid value, for the error message.
 * @throws {InvalidArgumentError} If the check fails.
 */
export function checkObject(argument: string, value: unknown, expected: string): asserts value is object {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return
  throw invalidArgument(argument, expected, value)
}

/**
 * Formats a value for an error message. Strings are double-quoted and truncated. The properties of objects
 * are omitted, because they may be large or confidential.
 */
export function formatValue(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value.length > 40 ? `${value.slice(0, 40)}...` : value)
  return inspect(value, { depth: -1, customInspect: false })
}

/** Detects promises from other libraries and realms too, which `instanceof Promise` misses. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function'
}

/** @throws {InvalidArgumentError} If `value` is not a number above 0. */
export function checkPositive(argument: string, value: unknown): asserts value is number {
  if (typeof value === 'number' && value > 0) return
  throw invalidArgument(argument, 'a positive number', value)
}

/** @throws {InvalidArgumentError} If `value` is not a function. */
export function checkFunction(argument: string, value: unknown): void {
  if (typeof value !== 'function') throw invalidArgument(argument, 'a function', value)
}

/** @throws {InvalidArgumentError} If `cluster` is not a name that fits in a handshake. */
export function checkClusterName(cluster: unknown): void {
  if (typeof cluster === 'string' && cluster !== '' && cluster.length <= 255) return
  throw invalidArgument('cluster', 'a string of 1 to 255 characters', cluster)
}

/**
 * @throws {InvalidArgumentError} If `options` is not an object, or sets a property that is not in `names`.
 */
export function checkOptions(options: unknown, names: readonly string[]): void {
  checkObject('options', options, 'an object')
  for (const [name, value] of Object.entries(options))
    if (value !== undefined && !names.includes(name))
      throw new InvalidArgumentError(name, `Unknown option "${name}": expected one of ${names.join(', ')}`)
}
