/** Argument validation shared by the public APIs. */
import { inspect } from 'node:util'
import { isUint8Array } from 'node:util/types'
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
 * Returns `items`, or a copy that ends with `undefined` at its first hole, which validation then refuses. Methods
 * such as `every` would skip the holes, and a sparse array can have billions.
 */
export function throughFirstHole<T>(items: readonly T[]): readonly T[] {
  for (let position = 0; position < items.length; position++)
    if (items[position] === undefined) return Array.from(items.slice(0, position + 1))
  return items
}

const maxQuotedLength = 40
const quotedBigintEnd = 10n ** BigInt(maxQuotedLength)

/**
 * Formats a bounded part of a value for an error message. Strings are double-quoted. The properties of objects
 * are omitted, because they may be large or confidential.
 */
export function formatValue(value: unknown): string {
  const truncate = (text: string, length: number): string =>
    text.length > length ? `${text.slice(0, length)}...` : text
  if (typeof value === 'string') return JSON.stringify(truncate(value, maxQuotedLength))
  // Even computing its first digits can take seconds.
  if (typeof value === 'bigint' && (value >= quotedBigintEnd || value <= -quotedBigintEnd))
    return `a bigint of more than ${maxQuotedLength} digits`
  return truncate(inspect(value, { depth: -1, customInspect: false }), 2 * maxQuotedLength)
}

/** Detects promises from other libraries and realms too, which `instanceof Promise` misses. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function'
}

/**
 * Returns the `result` of a callback that must be synchronous.
 * @throws {InvalidArgumentError} If it is a promise.
 */
export function checkSynchronous<T>(callback: string, result: T): T {
  if (!isThenable(result)) return result
  // The rest of the callback often fails because of this refusal, which must not end the process.
  Promise.resolve(result).catch(() => undefined)
  const message = `Invalid ${callback}: it returned a promise, which nothing awaits. Use a synchronous function`
  throw new InvalidArgumentError(callback, message)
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

/** @throws {InvalidArgumentError} If `value` is not a boolean. */
export function checkBoolean(argument: string, value: unknown): asserts value is boolean {
  if (typeof value !== 'boolean') throw invalidArgument(argument, 'a boolean', value)
}

/**
 * @throws {InvalidArgumentError} If `options` is not an object, or sets a property that is not in `names`.
 */
export function checkOptions(options: unknown, names: readonly string[]): void {
  checkObject('options', options, 'an object')
  const name = findUnknownField(options, names)
  if (name !== undefined)
    throw new InvalidArgumentError(
      name,
      `Unknown option ${formatValue(name)}: expected one of ${names.join(', ')}`,
    )
}

function hasMethod(name: string): (value: unknown) => boolean {
  return (value) => typeof (value as Record<string, unknown> | null)?.[name] === 'function'
}

/** Refuses what would hear nothing, such as a registry or a promise. A plain `{}` is deliberate. */
function isObserver(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false
  const methods = ['onOpen', 'onClose', 'onOperation', 'onFailure', 'onRemove']
    .map((name) => Reflect.get(value, name))
    .filter((method) => method !== undefined)
  if (methods.length > 0) return methods.every((method) => typeof method === 'function')
  // Count the prototypes, because an object from another realm has another `Object.prototype`.
  const isPlain = Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null
  return isPlain && findUnknownField(value, []) === undefined
}

/** The expected type of each option that several stores share. */
const storeOptionTypes: Readonly<Record<string, readonly [string, (value: unknown) => boolean]>> = {
  name: ['a non-empty string', (value) => typeof value === 'string' && value !== ''],
  create: ['a boolean', (value) => typeof value === 'boolean'],
  allowMissingSegments: ['a boolean', (value) => typeof value === 'boolean'],
  allowUnlocked: ['a boolean', (value) => typeof value === 'boolean'],
  observer: ['a StoreObserver, such as the result of createMetrics() or { onFailure }', isObserver],
  fileSystem: ['a FileSystem, such as nodeFileSystem or a SimulatedDisk', hasMethod('openSync')],
  failpoints: ['a FailpointRegistry', hasMethod('hit')],
}

/** Like {@link checkOptions}, and also checks the types of the options that stores share. */
export function checkStoreOptions(options: unknown, names: readonly string[]): void {
  checkOptions(options, names)
  for (const [name, [expected, isValid]] of Object.entries(storeOptionTypes)) {
    const value = (options as Record<string, unknown>)[name]
    if (value !== undefined && !isValid(value)) throw invalidArgument(name, expected, value)
  }
}

/** Returns the first property that `value` sets and `names` does not list. Allocates nothing. */
export function findUnknownField(value: object, names: readonly string[]): string | undefined {
  for (const name in value)
    if (!names.includes(name) && (value as Record<string, unknown>)[name] !== undefined) return name
  return undefined
}

/**
 * Rejects unknown fields, because a misspelled one would otherwise be acknowledged without being stored.
 *
 * @throws {InvalidArgumentError} If `value` is not an object, or sets a property that is not in `names`.
 */
export function checkFields(
  argument: string,
  value: unknown,
  names: readonly string[],
): asserts value is object {
  if (typeof value !== 'object' || value === null || Array.isArray(value) || isThenable(value))
    throw invalidArgument(argument, `{ ${names.join(', ')} }`, value)
  const unknown = findUnknownField(value, names)
  if (unknown === undefined) return
  throw new InvalidArgumentError(
    argument,
    `Unknown field ${formatValue(unknown)} in ${argument}: expected one of ${names.join(', ')}`,
  )
}

/** Checks the name of a log in a shared journal, or of a log or database in an LMDB environment. */
export function checkLogName(name: unknown): asserts name is string {
  if (typeof name === 'string' && /^[\w.:/-]{1,200}$/.test(name)) return
  throw new InvalidArgumentError(
    'name',
    `Invalid log name ${formatValue(name)}: expected 1 to 200 letters, digits or any of _ . : / -`,
  )
}

export function isDetached({ buffer }: Uint8Array): boolean {
  try {
    new Uint8Array(buffer, 0, 0)
    return false
  } catch {
    return true
  }
}

/** The number of bytes that a copy of an array takes, whatever its `length` property claims. */
export const lengthOf: (this: Uint8Array) => number = Object.getOwnPropertyDescriptor(
  Object.getPrototypeOf(Uint8Array.prototype),
  'length',
)?.get as (this: Uint8Array) => number

/**
 * Checks that the application has passed a Uint8Array, of any realm. It also refuses two kinds of array:
 *
 * - An array whose buffer has been transferred has the length 0, and would pass for an empty value.
 * - `getBinaryFast` of lmdb-js overrides the `length` of one large Buffer. A copy would also take the rest of
 *   that Buffer, which holds the results of earlier reads.
 *
 * @param expected A description of a valid value, for the error message.
 * @throws {InvalidArgumentError} If `value` is not a Uint8Array, is detached, or claims a false length.
 */
export function checkBytes(
  argument: string,
  value: unknown,
  expected = 'a Uint8Array',
): asserts value is Uint8Array {
  if (!isUint8Array(value)) throw invalidArgument(argument, expected, value)
  const length = lengthOf.call(value)
  if (length === 0 && isDetached(value)) throw detachedError(argument)
  if (value.length === length) return
  const message = `Invalid ${argument}: its length is overridden. Pass bytes.subarray(0, bytes.length)`
  throw new InvalidArgumentError(argument, message)
}

export function detachedError(argument: string): InvalidArgumentError {
  const message = `Invalid ${argument}: its buffer is detached. Copy the bytes before transferring the buffer`
  return new InvalidArgumentError(argument, message)
}

/** Returns a copy of a caller's bytes, with memory of its own. Throws like {@link checkBytes}. */
export function copyBytes(argument: string, value: unknown, expected?: string): Uint8Array {
  checkBytes(argument, value, expected)
  return new Uint8Array(value)
}
