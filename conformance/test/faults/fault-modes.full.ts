/** Checks that the fault modes detect bugs that need an I/O error, corruption or a second crash to appear. */
import { describe, expect, test } from 'vitest'
import { find, recorders } from '../support/find.ts'

const kinds = {
  'planted-file': 'key-value',
  'planted-background': 'key-value',
  'planted-journal': 'key-value',
  'planted-log': 'log',
} as const

describe.each(recorders)('recorded by %s', (recorder) => {
  const findIn = (storage: keyof typeof kinds, bug: string, mode: string, effort?: number) =>
    find(
      mode,
      kinds[storage],
      new URL(`../stores/${storage}.mjs?bug=${bug}`, import.meta.url).href,
      recorder,
      effort,
    )

  test.each([
    ['planted-file', 'retry-sync', 'io-errors'],
    ['planted-file', 'ignore-short-writes', 'io-errors'],
    ['planted-file', 'failed-stat-is-missing', 'io-errors'],
    ['planted-file', 'failed-listing-is-empty', 'io-errors'],
    ['planted-file', 'no-checksum', 'corruption'],
    ['planted-file', 'type-error', 'corruption'],
    ['planted-file', 'recover-in-place', 'power-loss'],
    ['planted-journal', 'compact-in-place', 'power-loss'],
    ['planted-journal', 'compact-drops-keys', 'power-loss'],
    ['planted-journal', 'compact-without-sync', 'power-loss'],
    ['planted-journal', 'compact-without-directory-sync', 'power-loss'],
    ['planted-journal', 'compact-ignores-error&interval=2048', 'io-errors'],
    ['planted-journal', 'continue-after-spill', 'io-errors'],
    ['planted-log', 'hole', 'io-errors'],
    ['planted-log', 'trust-cache', 'io-errors'],
  ] as const)('detects the %s bug %s in mode %s', async (storage, bug, mode) => {
    expect(await findIn(storage, bug, mode)).toBeDefined()
  })

  test.each(['power-loss', 'io-errors', 'in-process'])('passes correct stores in mode %s', async (mode) => {
    for (const storage of ['planted-file', 'planted-log'] as const)
      expect(await findIn(storage, 'none', mode, 0.06)).toBeUndefined()
  })

  test('detects an ignored sync error on a background thread, and passes a reported one', async () => {
    expect(await findIn('planted-background', 'ignore-sync-error', 'io-errors', 0.1)).toBeDefined()
    expect(await findIn('planted-background', 'none', 'io-errors', 0.1)).toBeUndefined()
  })

  test('passes a store that loses a recovered, unacknowledged write, unless it sets syncsOnOpen', async () => {
    expect(await findIn('planted-file', 'expose-unsynced', 'power-loss')).toBeDefined()
    expect(await findIn('planted-file', 'expose-unsynced&syncsOnOpen=false', 'power-loss')).toBeUndefined()
  })

  test('passes a store that detects corruption', async () => {
    expect(await findIn('planted-file', 'none', 'corruption', 0.25)).toBeUndefined()
  })

  test.each(['power-loss', 'io-errors'])('passes a correct compaction in mode %s', async (mode) => {
    expect(await findIn('planted-journal', 'none', mode)).toBeUndefined()
  })
})
