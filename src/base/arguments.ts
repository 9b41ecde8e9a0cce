/** Checks of arguments that every part makes at its public edge. */
import { InvalidArgumentError } from './errors.ts'

/** @throws {InvalidArgumentError} `value` is not a safe integer >= 0 */
export function checkIndex(argument: string, value: unknown): asserts value is number {
  if (Number.isSafeInteger(value) && (value as number) >= 0) return
  throw new InvalidArgumentError(
    argument,
    `Cannot use ${show(value)} as ${argument}: an index is an integer from 0 to ${Number.MAX_SAFE_INTEGER}`,
  )
}

/** @throws {InvalidArgumentError} `directory` is no path */
export function checkDirectory(directory: unknown): asserts directory is string {
  if (typeof directory === 'string' && directory !== '' && !directory.includes('\0')) return
  throw new InvalidArgumentError('directory', `Cannot open ${show(directory)}: give the path of a directory`)
}

/** @throws {InvalidArgumentError} `value` is no object, or is a list; `wanted` says what to give */
export function checkObject(argument: string, value: unknown, wanted: string): asserts value is object {
  if (typeof value === 'object' && value !== null && !Array.isArray(value)) return
  throw new InvalidArgumentError(argument, `Cannot use ${show(value)} as ${argument}: give ${wanted}`)
}

/** Whether UTF-8 keeps `text`: a lone surrogate would come back as another character. */
export function isWellFormed(text: string): boolean {
  return !/\p{Surrogate}/u.test(text)
}

/** A value in an error's message: as it was, and short. */
export function show(value: unknown): string {
  if (typeof value === 'string') return JSON.stringify(value.length > 40 ? `${value.slice(0, 40)}...` : value)
  if (typeof value === 'object' && value !== null)
    return `a value of type ${value.constructor?.name ?? 'object'}`
  return typeof value === 'bigint' ? `${value}n` : String(value)
}

/** Detects promises from other libraries and realms too, which `instanceof Promise` misses. */
export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | null | undefined)?.then === 'function'
}
