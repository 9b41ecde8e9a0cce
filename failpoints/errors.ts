/**
 * {@link FailpointUsageError} reports misuse of the API, while {@link FailpointError} is an injected
 * fault. They are separate hierarchies so that code that handles injected faults cannot swallow misuse.
 */

/** The number of characters shown on each side of a syntax error. */
const EXCERPT_RADIUS = 60

/** The registry or its server was misused. */
export class FailpointUsageError extends Error {
  override readonly name: string = 'FailpointUsageError'
  /**
   * - `FAILPOINT_SYNTAX`: a site name, actions, settings or a seed could not be parsed.
   * - `FAILPOINT_UNKNOWN_SITE`: the name is a misspelling of a built-in site.
   * - `FAILPOINT_CANNOT_HOLD`: the site is in synchronous code, or a blocking call reached it.
   * - `FAILPOINT_ASYNC_CALLBACK`: a callback is `async`, or returned a promise.
   * - `FAILPOINT_INVALID_RETURN`: a system error is misspelled, or a callback returned a fault in the wrong form.
   * - `FAILPOINT_SERVER`: the options of the server are invalid.
   * - `FAILPOINT_UNKNOWN_OPTION`: an options object has an unknown property.
   */
  readonly code:
    | 'FAILPOINT_SYNTAX'
    | 'FAILPOINT_UNKNOWN_SITE'
    | 'FAILPOINT_CANNOT_HOLD'
    | 'FAILPOINT_ASYNC_CALLBACK'
    | 'FAILPOINT_INVALID_RETURN'
    | 'FAILPOINT_SERVER'
    | 'FAILPOINT_UNKNOWN_OPTION'

  constructor(code: FailpointUsageError['code'], message: string) {
    super(message)
    this.code = code
  }
}

/**
 * @param column The 1-based position in UTF-16 code units. It is `text.length + 1` if the input ended too
 * early.
 */
export function syntaxError(text: string, column: number, reason: string): FailpointUsageError {
  return new FailpointUsageError(
    'FAILPOINT_SYNTAX',
    `Invalid failpoint syntax at column ${column}: ${reason}\n${pointAt(text, column)}`,
  )
}

/** @throws {FailpointUsageError} If `options` sets a property that is not in `names`. */
export function checkOptionNames(options: object, names: readonly string[]): void {
  for (const [name, value] of Object.entries(options))
    if (value !== undefined && !names.includes(name))
      throw new FailpointUsageError(
        'FAILPOINT_UNKNOWN_OPTION',
        `Unknown option "${name}": expected one of ${names.join(', ')}`,
      )
}

export function unknownSiteError(site: string, builtIn: string): FailpointUsageError {
  return new FailpointUsageError(
    'FAILPOINT_UNKNOWN_SITE',
    `Unknown failpoint site "${site}": did you mean "${builtIn}"? ` +
      `If the site is your own, give it a distinct name, such as "app.${site}"`,
  )
}

export function cannotHoldError(site: string, synchronous: 'site' | 'call'): FailpointUsageError {
  return new FailpointUsageError(
    'FAILPOINT_CANNOT_HOLD',
    synchronous === 'site'
      ? `Cannot hold an operation at failpoint "${site}": the site is synchronous. ` +
          'Use sleep(ms) to block the thread, or a site with `canHold`, such as "log.journal.write"'
      : `Cannot pause a blocking call at failpoint "${site}": nothing could release it. ` +
          'Use the asynchronous call, such as write(), save(), batch() or hitAsync(), or disarm the site first',
  )
}

export function asyncCallbackError(site: string): FailpointUsageError {
  return new FailpointUsageError(
    'FAILPOINT_ASYNC_CALLBACK',
    `The callback of failpoint "${site}" returns a promise: expected { value } or nothing. ` +
      'Make it synchronous, or hold the operation with pause and whenHeld()',
  )
}

export function mistypedResultError(site: string): FailpointUsageError {
  return new FailpointUsageError(
    'FAILPOINT_INVALID_RETURN',
    `The callback of failpoint "${site}" returns a fault in a form that injects nothing. Throw it, or return a string as in { value: 'EIO' }`,
  )
}

export function notAnErrnoError(site: string, value: string): FailpointUsageError {
  return new FailpointUsageError(
    'FAILPOINT_INVALID_RETURN',
    `Failpoint "${site}" cannot inject return(${value}): expected no value, or the name of a system error. ` +
      'Write it in capitals and without quotes, as in return(EIO) or return(ENOSPC)',
  )
}

/** The error injected by the `throw` action. Handle it like a real failure at that site. */
export class FailpointError extends Error {
  override readonly name: string = 'FailpointError'
  readonly code: 'FAILPOINT_THROWN' = 'FAILPOINT_THROWN'
  readonly site: string

  constructor(site: string, detail?: string) {
    super(`Failpoint "${site}" threw${detail === undefined ? '' : `: ${detail}`}`)
    this.site = site
  }
}

/** Formats two lines: the text around `column`, and a caret under that column. */
function pointAt(text: string, column: number): string {
  const offset = column - 1
  const from = Math.max(0, offset - EXCERPT_RADIUS)
  const to = Math.min(text.length, offset + EXCERPT_RADIUS)
  const prefix = from > 0 ? '...' : ''
  const suffix = to < text.length ? '...' : ''
  const before = printable(prefix + text.slice(from, offset))
  // A column counts code units, but a terminal shows code points.
  const indent = ' '.repeat([...before].length)
  return `  ${before}${printable(text.slice(offset, to))}${suffix}\n  ${indent}^`
}

/** Replaces control characters and line breaks with spaces, because they would misalign the caret. */
function printable(text: string): string {
  return text.replace(/[\p{Cc}\p{Zl}\p{Zp}]/gu, ' ')
}
