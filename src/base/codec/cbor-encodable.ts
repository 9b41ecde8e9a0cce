/** Validation before encoding. Rejects values that the encoder would silently alter. */
import { isDate, isMap, isSet, isUint8Array } from 'node:util/types'
import { copyBytes, lengthOf } from '../index.ts'
import { cborLimits } from './cbor-limits.ts'

const tooDeep = `nesting deeper than ${cborLimits.depth}`
const bigintEnd = 256n ** BigInt(cborLimits.bigintBytes)

/**
 * Counts a lower bound on the encoded size. A value that is small in memory can be huge when it is encoded, if it
 * is a sparse array or holds the same part many times.
 */
class Size {
  #bytes = 0

  add(bytes: number): void {
    this.#bytes += bytes
    if (this.#bytes > cborLimits.encodedBytes)
      throw new Error(`Cannot encode more than ${cborLimits.encodedBytes} bytes as CBOR. Split the value`)
  }
}

/**
 * Returns `value`, or a copy of it if it has parts from another realm, as under Jest. cbor-x recognizes only the
 * classes of its own realm.
 *
 * @throws If a part of it would not survive a round trip, or if it is too large.
 */
export function toEncodable(value: unknown): unknown {
  if (findUnencodable(value, 0, new Size()) === undefined) return value
  const copy = copyToThisRealm(value, 0, new Map())
  const found = findUnencodable(copy, 0, new Size())
  if (found !== undefined) throw new Error(`Cannot encode ${found} as CBOR`)
  return copy
}

/** @param copies Lets the copy share each part that `value` shares. */
function copyToThisRealm(value: unknown, depth: number, copies: Map<object, unknown>): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (!copies.has(value)) copies.set(value, copyObject(value, depth, copies))
  return copies.get(value)
}

function copyObject(value: object, depth: number, copies: Map<object, unknown>): unknown {
  if (depth >= cborLimits.depth) throw new Error(`Cannot encode ${tooDeep} as CBOR`)
  if (isUint8Array(value)) return value instanceof Uint8Array ? value : copyBytes('value', value)
  const copy = (item: unknown): unknown => copyToThisRealm(item, depth + 1, copies)
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === null || isObjectPrototype(prototype))
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, copy(item)]))
  // An instance of a subclass is left to be refused.
  if (!isObjectPrototype(Object.getPrototypeOf(prototype) ?? prototype)) return value
  if (Array.isArray(value)) {
    new Size().add(value.length)
    return Array.from(value, copy)
  }
  if (isMap(value)) return new Map(Array.from(value, ([key, item]) => [copy(key), copy(item)]))
  if (isSet(value)) return new Set(Array.from(value, copy))
  return isDate(value) ? new Date(value) : value
}

/**
 * Describes the first part of `value` that would not survive a round trip, or returns `undefined`. Throws
 * only if `value` is too large, or a getter on it throws.
 */
function findUnencodable(value: unknown, depth: number, size: Size): string | undefined {
  switch (typeof value) {
    case 'undefined':
    case 'boolean':
    case 'number':
      return undefined
    case 'string':
      size.add(value.length)
      return value.isWellFormed() ? undefined : 'a string with a lone surrogate'
    case 'bigint':
      return value < bigintEnd && value >= -bigintEnd
        ? undefined
        : `a bigint of more than ${cborLimits.bigintBytes} bytes`
    case 'object':
      return value === null ? undefined : findInObject(value, depth, size)
    default:
      return `a ${typeof value}`
  }
}

function findInObject(value: object, depth: number, size: Size): string | undefined {
  // Tags count as nesting levels, to match the validation before decoding.
  if (depth >= cborLimits.depth) return tooDeep
  const prototype: unknown = Object.getPrototypeOf(value)
  if (prototype === null || isObjectPrototype(prototype)) return findInProperties(value, depth, size)
  if (value instanceof Uint8Array) {
    size.add(value.length)
    return value.length === lengthOf.call(value) ? undefined : 'a Uint8Array whose length is overridden'
  }
  switch (prototype) {
    case Array.prototype:
      size.add((value as unknown[]).length)
      return findInItems(value as unknown[], depth, size)
    case Map.prototype:
      size.add(2 * (value as Map<unknown, unknown>).size)
      return (
        findInItems((value as Map<unknown, unknown>).keys(), depth + 1, size) ??
        findInItems((value as Map<unknown, unknown>).values(), depth + 1, size)
      )
    case Set.prototype:
      size.add((value as Set<unknown>).size)
      return findInItems(value as Set<unknown>, depth + 1, size)
    case Date.prototype:
      return roundTripsExactly(value as Date)
        ? undefined
        : 'a date too distant to store with millisecond precision'
    default:
      return `an instance of ${value.constructor?.name ?? 'a class'}`
  }
}

/** Recognizes `Object.prototype` from any realm. */
function isObjectPrototype(prototype: unknown): boolean {
  return Object.getPrototypeOf(prototype) === null && Object.hasOwn(prototype as object, 'isPrototypeOf')
}

function findInItems(items: Iterable<unknown>, depth: number, size: Size): string | undefined {
  for (const item of items) {
    const found = findUnencodable(item, depth + 1, size)
    if (found !== undefined) return found
  }
  return undefined
}

function findInProperties(value: object, depth: number, size: Size): string | undefined {
  const keys = Object.keys(value)
  if (keys.length > cborLimits.properties)
    return `an object with more than ${cborLimits.properties} properties`
  for (const key of keys) {
    size.add(key.length + 2)
    // The decoder renames this key to prevent prototype pollution.
    if (key === '__proto__') return 'a property called __proto__'
    if (!key.isWellFormed()) return 'a property name with a lone surrogate'
    const found = findUnencodable((value as Record<string, unknown>)[key], depth + 1, size)
    if (found !== undefined) return found
  }
  return undefined
}

/** Checks that a date survives conversion to floating-point seconds, its CBOR representation. */
function roundTripsExactly(date: Date): boolean {
  const time = date.getTime()
  return Number.isNaN(time) || Math.round((time / 1000) * 1000) === time
}
