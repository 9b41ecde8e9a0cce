/**
 * Parser and formatter for the failpoint syntax.
 *
 * ```
 * settings = [setting] *(";" [setting])
 * setting  = site "=" actions
 * actions  = term *("->" term)
 * term     = [percent "%"] [count "*"] action ["(" argument ")"]
 * ```
 * Whitespace is ignored between tokens and preserved inside an argument. Within an argument, unbalanced
 * parentheses and backslashes must be escaped as `\(`, `\)` and `\\`. Everything else, including `;` and
 * `->`, is literal.
 */

import type { ParsedAction } from './actions.ts'
import type { FailpointTerm } from './chain.ts'
import { syntaxError } from './errors.ts'
import { nearestName } from './nearest-name.ts'

/** A term that the text syntax can express. */
export type ParsedTerm = FailpointTerm<ParsedAction>

/** One parsed `site=actions` pair. */
export interface FailpointSetting {
  readonly site: string
  readonly terms: readonly ParsedTerm[]
}

/** Action names, in the order that error messages list them. */
const ACTION_KINDS: readonly ParsedAction['kind'][] = [
  'off',
  'return',
  'throw',
  'print',
  'sleep',
  'delay',
  'pause',
  'crash',
  'exit',
]

/** An inclusive range of valid integers, with a description for error messages. */
interface IntegerRange {
  readonly min: number
  readonly max: number
  readonly description: string
}

/** A numeric token and its offset in the input. */
interface Digits {
  readonly text: string
  readonly offset: number
}

/** The upper limit of counts and seeds. */
export const UINT32_MAX: number = 2 ** 32 - 1
const COUNT: IntegerRange = { min: 0, max: UINT32_MAX, description: 'a count' }
const SEED: IntegerRange = { min: 0, max: UINT32_MAX, description: 'a seed' }
/** The limit of about 24 days matches that of Node.js timers. */
const DURATION_MS: IntegerRange = { min: 0, max: 2 ** 31 - 1, description: 'a time in milliseconds' }
const EXIT_CODE: IntegerRange = { min: 0, max: 255, description: 'an exit code' }

const SITE_NAME = /[A-Za-z0-9_][\w-]*(?:\.[\w-]+)*/y
const NUMBER = /\d+(?:\.\d+)?(?:e[+-]?\d+)?/y
const ACTION_NAME = /[A-Za-z]\w*/y
const SPACES = /\s*/y

/** @throws {FailpointUsageError} If `text` is not a well-formed site name. */
export function checkSiteSyntax(text: string): void {
  const scanner = new Scanner(text)
  if (scanner.take(SITE_NAME) !== text)
    scanner.fail('expected dot-separated words of letters, digits, "_" and "-"')
}

/**
 * Parses a chain of one or more terms.
 *
 * @throws {FailpointUsageError} If `text` is malformed.
 */
export function parseActions(text: string): readonly ParsedTerm[] {
  const scanner = new Scanner(text)
  const terms = readTerms(scanner)
  if (!scanner.isAtEnd) scanner.fail('expected "->" or the end')
  return terms
}

/**
 * Parses zero or more settings.
 *
 * @throws {FailpointUsageError} If `text` is malformed or names a site twice.
 */
export function parseSettings(text: string): readonly FailpointSetting[] {
  const scanner = new Scanner(text)
  const settings = new Map<string, FailpointSetting>()
  do {
    scanner.skipSpaces()
    if (scanner.isAtEnd || scanner.isAt(';')) continue
    const offset = scanner.position
    const site = scanner.take(SITE_NAME) ?? scanner.fail('expected the name of a site')
    if (settings.has(site)) scanner.fail(`"${site}" is set twice`, offset)
    scanner.skipSpaces()
    if (!scanner.skip('=')) scanner.fail('expected "=" after the name of the site')
    settings.set(site, { site, terms: readTerms(scanner) })
    if (!scanner.isAtEnd && !scanner.isAt(';')) scanner.fail('expected "->", ";" or the end')
  } while (scanner.skip(';'))
  return [...settings.values()]
}

/**
 * Parses a seed.
 *
 * @throws {FailpointUsageError} If `text` is not an integer from 0 to 2^32 - 1.
 */
export function parseSeed(text: string): number {
  const scanner = new Scanner(text)
  scanner.skipSpaces()
  return toInteger(scanner, { text: text.trim(), offset: scanner.position }, SEED)
}

/** Formats `terms` in canonical form. This is the inverse of {@link parseActions}. */
export function formatActions(terms: readonly ParsedTerm[]): string {
  return terms.map(formatTerm).join('->')
}

function formatTerm({ percent, count, action }: ParsedTerm): string {
  const modifiers = (percent === undefined ? '' : `${percent}%`) + (count === undefined ? '' : `${count}*`)
  const argument = argumentOf(action)
  return modifiers + action.kind + (argument === undefined ? '' : `(${escapeArgument(String(argument))})`)
}

function argumentOf(action: ParsedAction): string | number | undefined {
  switch (action.kind) {
    case 'off':
    case 'pause':
    case 'crash':
      return undefined
    case 'return':
      return action.value
    case 'throw':
    case 'print':
      return action.message
    case 'sleep':
    case 'delay':
      return action.durationMs
    case 'exit':
      return action.code
    default:
      return action satisfies never
  }
}

function escapeArgument(argument: string): string {
  return argument.replace(isBalanced(argument) ? /\\/g : /[\\()]/g, '\\$&')
}

function isBalanced(argument: string): boolean {
  let depth = 0
  for (const character of argument) {
    if (character === '(') depth += 1
    if (character === ')') depth -= 1
    if (depth < 0) return false
  }
  return depth === 0
}

function readTerms(scanner: Scanner): readonly ParsedTerm[] {
  const terms: ParsedTerm[] = []
  do terms.push(readTerm(scanner))
  while (scanner.skip('->'))
  return terms
}

/** Reads one term and its surrounding whitespace. */
function readTerm(scanner: Scanner): ParsedTerm {
  let percent: number | undefined
  let count: number | undefined
  for (;;) {
    scanner.skipSpaces()
    const offset = scanner.position
    const text = scanner.take(NUMBER)
    if (text === undefined) break
    scanner.skipSpaces()
    if (scanner.skip('%')) {
      if (percent !== undefined) scanner.fail('a term may have only one percentage', offset)
      if (count !== undefined) scanner.fail('the percentage must precede the count, as in 50%3*off', offset)
      percent = toPercent(scanner, { text, offset })
    } else if (scanner.skip('*')) {
      if (count !== undefined) scanner.fail('a term may have only one count', offset)
      count = toInteger(scanner, { text, offset }, COUNT)
    } else {
      scanner.fail('expected "%" or "*" after the number')
    }
  }
  const action = readAction(scanner)
  scanner.skipSpaces()
  return { percent, count, action }
}

function readAction(scanner: Scanner): ParsedAction {
  const offset = scanner.position
  const name = scanner.take(ACTION_NAME) ?? scanner.fail('expected an action')
  const kind = ACTION_KINDS.find((known) => known === name) ?? failUnknownAction(scanner, name, offset)
  scanner.skipSpaces()
  switch (kind) {
    case 'off':
    case 'pause':
    case 'crash':
      if (scanner.isAt('(')) scanner.fail(`"${kind}" takes no argument`)
      return { kind }
    case 'return':
      return { kind, value: readArgument(scanner) }
    case 'throw':
    case 'print':
      return { kind, message: readArgument(scanner) }
    case 'sleep':
    case 'delay':
      return { kind, durationMs: readInteger(scanner, kind, DURATION_MS) }
    case 'exit':
      return { kind, code: readInteger(scanner, kind, EXIT_CODE) }
    default:
      return kind satisfies never
  }
}

function failUnknownAction(scanner: Scanner, name: string, offset: number): never {
  const nearest = nearestName(name, ACTION_KINDS)
  const next =
    nearest === undefined ? `expected one of ${ACTION_KINDS.join(', ')}` : `did you mean "${nearest}"?`
  return scanner.fail(`"${name}" is not an action: ${next}`, offset)
}

/** Reads and unescapes a parenthesized argument. Returns `undefined` if there is none. */
function readArgument(scanner: Scanner): string | undefined {
  const open = scanner.position
  if (!scanner.skip('(')) return undefined
  let argument = ''
  for (let depth = 1; ;) {
    if (scanner.isAtEnd) scanner.fail('this "(" is never closed', open)
    let character = scanner.takeCharacter()
    if (character === '\\') {
      if (!scanner.isAt('(') && !scanner.isAt(')') && !scanner.isAt('\\')) {
        scanner.fail('a backslash must be followed by "(", ")" or another backslash', scanner.position - 1)
      }
      character = scanner.takeCharacter()
    } else if (character === '(') {
      depth += 1
    } else if (character === ')') {
      depth -= 1
      if (depth === 0) return argument
    }
    argument += character
  }
}

/** Reads the required integer argument of the action `kind`. */
function readInteger(scanner: Scanner, kind: string, range: IntegerRange): number {
  const open = scanner.position
  const argument = readArgument(scanner)
  if (argument === undefined) return scanner.fail(`"${kind}" needs ${range.description}, as in ${kind}(1)`)
  const text = argument.trim()
  return toInteger(scanner, { text, offset: open + 1 + argument.indexOf(text) }, range)
}

function toPercent(scanner: Scanner, { text, offset }: Digits): number {
  const percent = Number(text)
  return percent <= 100 ? percent : scanner.fail(`a percentage must be from 0 to 100, not ${text}`, offset)
}

function toInteger(
  scanner: Scanner,
  { text, offset }: Digits,
  { min, max, description }: IntegerRange,
): number {
  const value = /^\d+$/.test(text) ? Number(text) : Number.NaN
  if (value >= min && value <= max) return value
  return scanner.fail(`${description} must be an integer from ${min} to ${max}, not "${text}"`, offset)
}

/** A cursor over the input text. */
class Scanner {
  readonly #text: string
  #position = 0

  constructor(text: string) {
    this.#text = text
  }

  get position(): number {
    return this.#position
  }

  get isAtEnd(): boolean {
    return this.#position >= this.#text.length
  }

  isAt(token: string): boolean {
    return this.#text.startsWith(token, this.#position)
  }

  skip(token: string): boolean {
    if (!this.isAt(token)) return false
    this.#position += token.length
    return true
  }

  skipSpaces(): void {
    this.take(SPACES)
  }

  /** Consumes and returns the match of the sticky `pattern` at the cursor, if any. */
  take(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#position
    const found = pattern.exec(this.#text)?.[0]
    this.#position += found?.length ?? 0
    return found
  }

  takeCharacter(): string {
    const character = this.#text.charAt(this.#position)
    this.#position += 1
    return character
  }

  fail(reason: string, position: number = this.#position): never {
    throw syntaxError(this.#text, position + 1, reason)
  }
}
