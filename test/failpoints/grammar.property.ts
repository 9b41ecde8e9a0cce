import * as fc from 'fast-check'
import { test } from 'vitest'
import type { ParsedAction } from '../../failpoints/actions.ts'
import { FailpointUsageError } from '../../failpoints/errors.ts'
import {
  formatActions,
  type ParsedTerm,
  parseActions,
  parseSeed,
  parseSettings,
} from '../../failpoints/grammar.ts'
import { propertyParameters } from '../support/property-parameters.ts'

const argument = fc.oneof(
  fc.string({ unit: 'binary' }),
  // Use the grammar's own tokens to exercise combinations of escapes.
  fc.string({ unit: fc.constantFrom('(', ')', '\\', ';', '->', '=', '%', '*', ' ', '\n', 'a') }),
)
const optionalArgument = fc.option(argument, { nil: undefined })
const durationMs = fc.integer({ min: 0, max: 2 ** 31 - 1 })

const action: fc.Arbitrary<ParsedAction> = fc.oneof(
  fc.record(
    { kind: fc.constantFrom('off' as const, 'pause' as const, 'crash' as const) },
    { noNullPrototype: true },
  ),
  fc.record({ kind: fc.constant('return' as const), value: optionalArgument }, { noNullPrototype: true }),
  fc.record(
    { kind: fc.constantFrom('throw' as const, 'print' as const), message: optionalArgument },
    { noNullPrototype: true },
  ),
  fc.record(
    { kind: fc.constantFrom('sleep' as const, 'delay' as const), durationMs },
    { noNullPrototype: true },
  ),
  fc.record(
    { kind: fc.constant('exit' as const), code: fc.integer({ min: 0, max: 255 }) },
    { noNullPrototype: true },
  ),
)

const percent = fc.oneof(
  fc.integer({ min: 0, max: 100 }),
  // Exclude -0, because the syntax has no sign.
  fc.double({ min: 0, max: 100, noNaN: true }).map((value) => value + 0),
)

const term: fc.Arbitrary<ParsedTerm> = fc.record(
  {
    percent: fc.option(percent, { nil: undefined }),
    count: fc.option(fc.integer({ min: 0, max: 2 ** 32 - 1 }), { nil: undefined }),
    action,
  },
  { noNullPrototype: true },
)

const terms = fc.array(term, { minLength: 1, maxLength: 6 })

/** Arbitrary strings and nearly valid input. */
const anyText = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 200 }),
  fc
    .array(
      fc.constantFrom(
        ...[
          'off',
          'return',
          'throw',
          'sleep',
          'exit',
          'crsh',
          'a.b',
          '=',
          ';',
          '->',
          '(',
          ')',
          '\\',
          '%',
          '*',
        ],
        ...[
          ' ',
          '0',
          '7',
          '50',
          '1.5',
          '1e9',
          '99999999999',
          '-',
          '.',
          '\n',
          '\u0000',
          '\ud800',
          '\u{1f4be}',
        ],
      ),
      { maxLength: 40 },
    )
    .map((tokens) => tokens.join('')),
  // Valid input with one character replaced.
  fc.tuple(terms, fc.nat(), fc.string({ maxLength: 2 })).map(([correct, at, replacement]) => {
    const text = formatActions(correct)
    const cut = at % (text.length + 1)
    return text.slice(0, cut) + replacement + text.slice(cut + 1)
  }),
)

function isSame(left: unknown, right: unknown): boolean {
  return fc.stringify(left) === fc.stringify(right)
}

test('parseActions() is the inverse of formatActions()', async () => {
  await fc.assert(
    fc.property(terms, (written) => isSame(parseActions(formatActions(written)), written)),
    propertyParameters(200),
  )
})

test('parseSettings() recovers the actions of each site', async () => {
  const settings = fc.uniqueArray(
    fc.tuple(fc.stringMatching(/^[a-z][a-z0-9_-]*(\.[a-z0-9_-]+){0,2}$/), terms),
    {
      selector: ([site]) => site,
      maxLength: 4,
    },
  )
  await fc.assert(
    fc.property(settings, (pairs) => {
      const text = pairs.map(([site, written]) => `${site}=${formatActions(written)}`).join(';')
      return isSame(
        parseSettings(text),
        pairs.map(([site, written]) => ({ site, terms: written })),
      )
    }),
    propertyParameters(20),
  )
})

test.each([
  ['parseActions', parseActions, ''],
  ['parseSettings', parseSettings, ''],
  ['parseSettings with a site prefix', parseSettings, 'a.b='],
  ['parseSeed', parseSeed, ''],
])('%s parses any string or reports a column within it', async (_, read, prefix) => {
  await fc.assert(
    fc.property(anyText, (text) => {
      try {
        read(prefix + text)
      } catch (error) {
        if (!(error instanceof FailpointUsageError)) throw error
        const column = Number(/at column (\d+):/.exec(error.message)?.[1])
        return column >= 1 && column <= prefix.length + text.length + 1
      }
      return true
    }),
    propertyParameters(200),
  )
})

test('normalizing parsed input is idempotent', async () => {
  await fc.assert(
    fc.property(anyText, (text) => {
      let read: readonly ParsedTerm[]
      try {
        read = parseActions(text)
      } catch {
        return true
      }
      const written = formatActions(read)
      return isSame(parseActions(written), read) && formatActions(parseActions(written)) === written
    }),
    propertyParameters(200),
  )
})
