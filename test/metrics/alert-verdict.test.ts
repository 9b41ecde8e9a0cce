import { expect, test } from 'vitest'

const { alertedAsExpected } = await import(new URL('../../scripts/alert-verdict.mjs', import.meta.url).href)

test.each([
  ['accepts an alert after the fault', { down: 3 }, false, true],
  ['rejects an alert before the fault', { down: 'before' }, false, false],
  ['rejects a missing alert', {}, false, false],
  ['accepts a silent fault without alerts', {}, true, true],
  ['rejects an alert for a silent fault', { down: 3 }, true, false],
])('%s', (_, fired, isSilent, expected) => {
  expect(alertedAsExpected(new Map(Object.entries(fired)), isSilent)).toBe(expected)
})
