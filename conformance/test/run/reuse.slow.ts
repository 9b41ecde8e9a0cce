/** Checks that state which survives in a reused process is not taken for a crash bug or a race. */
import { expect, test } from 'vitest'
import { crashTest, known } from '../support/command.ts'
import { recorders } from '../support/find.ts'

const slots = (query: string): string => new URL(`../stores/planted-slots.mjs?${query}`, import.meta.url).href
const reuse = { cause: expect.stringContaining('only in a process that is reused') }

test.each([
  ['global-cache', 'in-process', 'node'],
  ['global-cache', 'io-errors', 'node'],
  ...recorders.map((recorder) => ['global-cache', 'power-loss', recorder]),
  ['last-read-cache', 'power-loss', 'node'],
  // Here the reuse spoils the files, so that a fresh process fails on them too.
  ['global-syncs', 'power-loss', 'node'],
])('%s is blamed on the reuse in mode %s, with the recorder %s', (bug, mode, recorder) => {
  const args = [slots(`bug=${bug}`), `--fault=${mode}`, `--recorder=${recorder}`, '--effort=0.1']
  const { status, findings, output } = crashTest(args)
  expect(findings, output).toMatchObject([reuse])
  expect([status, output]).toEqual([1, expect.stringContaining('tolerate the finding with --update-known')])
})

test('a store whose reuse is known is tested in fresh processes', () => {
  const args = ['--fault=power-loss', '--effort=0.001', '--bail']
  const { findings } = crashTest([slots('bug=global-cache'), ...args])
  const { status, output, results } = crashTest([slots('bug=global-cache'), ...args, known(findings)])
  expect(status, output).toBe(0)
  expect(results.at(-1)).toMatchObject({ outcome: 'known', findings: [reuse] })
  expect(results.at(-1)?.counts['second crashes']).toBeGreaterThan(0)
})
