/**
 * {@link FailpointRegistryError} reports misuse of the API, while {@link FailpointError} is an injected
 * fault. They are separate hierarchies so that code that handles injected faults cannot swallow misuse.
 */

/** The number of characters shown on each side of a syntax error. */
const EXCERPT_RADIUS = 60

/** Base class of errors caused by misuse of the registry. The failed call had no effect. */
export abstract class FailpointRegistryError extends Error {
  abstract readonly code: string
}

/** Actions, settings or a seed could not be parsed. The message marks the position with a caret. */
export class FailpointSyntaxError extends FailpointRegistryError {
  override readonly name: string = 'FailpointSyntaxError'
  readonly code: 'FAILPOINT_SYNTAX' = 'FAILPOINT_SYNTAX'
  /** The complete input. */
  readonly text: string
  /** The 1-based position in UTF-16 code units. It is `text.length + 1` if the input ended too early. */
  readonly column: number

  constructor(text: string, column: number, reason: string) {
    super(`Invalid failpoint syntax at column ${column}: ${reason}\n${pointAt(text, column)}`)
    this.text = text
    this.column = column
  }
}

/** The site has not been declared. */
export class FailpointUnknownSiteError extends FailpointRegistryError {
  override readonly name: string = 'FailpointUnknownSiteError'
  readonly code: 'FAILPOINT_UNKNOWN_SITE' = 'FAILPOINT_UNKNOWN_SITE'
  readonly site: string
  /** The most similar declared name, or `undefined` if none is close. */
  readonly nearest: string | undefined

  constructor(site: string, nearest: string | undefined) {
    const next = nearest === undefined ? 'declare it first' : `did you mean "${nearest}"?`
    super(`No failpoint site "${site}" is declared: ${next}`)
    this.site = site
    this.nearest = nearest
  }
}

/** A site has an invalid name or conflicts with an earlier declaration. */
export class FailpointDeclarationError extends FailpointRegistryError {
  override readonly name: string = 'FailpointDeclarationError'
  readonly code: 'FAILPOINT_DECLARATION' = 'FAILPOINT_DECLARATION'
  readonly site: string

  constructor(site: string, reason: string) {
    super(`Cannot declare failpoint site "${site}": ${reason}`)
    this.site = site
  }
}

/** An operation cannot be held, because the site is in synchronous code or a blocking call reached it. */
export class FailpointHoldError extends FailpointRegistryError {
  override readonly name: string = 'FailpointHoldError'
  readonly code: 'FAILPOINT_CANNOT_HOLD' = 'FAILPOINT_CANNOT_HOLD'
  readonly site: string

  constructor(site: string, synchronous: 'site' | 'call') {
    super(
      synchronous === 'site'
        ? `Cannot hold an operation at failpoint "${site}": the site is synchronous. ` +
            'Use sleep(ms) to block the thread, or a site with `canHold`, such as "log.journal.write"'
        : `Cannot pause a blocking call at failpoint "${site}": nothing could release it. ` +
            'Use the asynchronous call, such as write(), save() or batch(), or disarm the site first',
    )
    this.site = site
  }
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
