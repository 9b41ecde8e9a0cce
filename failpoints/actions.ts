/** Failpoint actions and their implementation. */

import { isNativeError } from 'node:util/types'
import { isErrnoName } from './errno.ts'
import {
  asyncCallbackError,
  cannotHoldError,
  FailpointError,
  type FailpointUsageError,
  mistypedResultError,
} from './errors.ts'
import { blockThread, writeLineToStderr } from './stderr.ts'

/** The result of a `return` or `return(value)` action. Each site documents its effect in `onReturn`. */
export interface FailpointReturn {
  /** The argument: `undefined` for a bare `return`, and an empty string for `return()`. */
  readonly value: string | undefined
}

/**
 * A synchronous custom action, called with the site name on every hit. To inject a fault, throw, or return
 * exactly `{ value }` with a string or `undefined`. It is a usage error to return a promise, any other
 * `{ value }`, an `Error`, or a system error such as `'EIO'` or `{ code: 'EIO' }`. Other results are ignored.
 */
// biome-ignore lint/suspicious/noConfusingVoidType: a callback may be a function without a return statement.
export type FailpointCallback = (site: string) => FailpointReturn | undefined | void

/** An action that the text syntax can express. */
export type ParsedAction =
  | { readonly kind: 'off' }
  | { readonly kind: 'return'; readonly value: string | undefined }
  | { readonly kind: 'throw'; readonly message: string | undefined }
  | { readonly kind: 'print'; readonly message: string | undefined }
  | { readonly kind: 'sleep'; readonly durationMs: number }
  | { readonly kind: 'delay'; readonly durationMs: number }
  | { readonly kind: 'pause' }
  | { readonly kind: 'crash' }
  | { readonly kind: 'exit'; readonly code: number }

export type FailpointAction =
  ParsedAction | { readonly kind: 'callback'; readonly callback: FailpointCallback }

/** Returns whether `action` holds an operation without blocking the event loop. */
export function isHold(
  action: FailpointAction,
): action is Extract<ParsedAction, { kind: 'pause' | 'delay' }> {
  return action.kind === 'pause' || action.kind === 'delay'
}

/** Performs `action` for a blocking call and returns the result. May instead throw or terminate the process. */
export function perform(action: FailpointAction, site: string): FailpointReturn | undefined {
  switch (action.kind) {
    case 'off':
      return undefined
    case 'return':
      return { value: action.value }
    case 'throw':
      throw new FailpointError(site, action.message)
    case 'print':
      writeLineToStderr(`failpoint ${site}${action.message === undefined ? '' : `: ${action.message}`}`)
      return undefined
    case 'sleep':
    case 'delay':
      blockThread(action.durationMs)
      return undefined
    case 'pause':
      throw cannotHoldError(site, 'call')
    case 'crash':
      return crash()
    case 'exit':
      return process.exit(action.code)
    case 'callback':
      return runCallback(action.callback, site)
    default:
      return action satisfies never
  }
}

function runCallback(callback: FailpointCallback, site: string): FailpointReturn | undefined {
  const result: unknown = callback(site)
  const object: object = Object(result)
  if ('then' in object && typeof object.then === 'function') refuseAtHit(asyncCallbackError(site))
  // An arrow function may return an unrelated object that has a `value`, such as an iterator result.
  const hasOnlyValue = 'value' in object && Object.keys(object).join() === 'value'
  if (hasOnlyValue && (object.value === undefined || typeof object.value === 'string'))
    return { value: object.value }
  const isMeantAsFault =
    hasOnlyValue || isNativeError(result) || isErrnoName('code' in object ? object.code : result)
  return isMeantAsFault ? refuseAtHit(mistypedResultError(site)) : undefined
}

/** Throwing is not enough, because some sites are in cleanup code that ignores errors. */
export function refuseAtHit(error: FailpointUsageError): never {
  writeLineToStderr(`failpoints: ${error.message}`)
  throw error
}

/** Kills the process without running exit handlers or flushing user-space buffers. */
function crash(): never {
  process.kill(process.pid, 'SIGKILL')
  // Another thread may receive the signal first, so keep this one from running any further.
  for (;;) blockThread(Number.POSITIVE_INFINITY)
}
