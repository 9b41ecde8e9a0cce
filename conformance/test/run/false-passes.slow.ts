/** Checks that a run passes only if it has tested the store. */
import { describe, expect, test } from 'vitest'
import { crashTest, knownPattern } from '../support/command.ts'
import { recorders } from '../support/find.ts'

const lifecycle = (feature: string): string =>
  new URL(`../stores/planted-lifecycle.mjs?with=${feature}`, import.meta.url).href

describe('a close after an I/O error', () => {
  const ioErrors = ['--fault', 'io-errors', '--bail']

  test.each(recorders)('must keep the data (%s)', (recorder) => {
    const { findings } = crashTest([lifecycle('erasing-close'), ...ioErrors, '--recorder', recorder])
    expect(findings[0]?.violation.rule).toBe('lost')
    expect(findings[0]?.trace.map(({ text }) => text)).toContain('close and reopen')
    expect(findings[0]?.cause).toBe('missing data after a close that follows an I/O error')
  })

  test('must end', () => {
    const { findings } = crashTest([lifecycle('hanging-close'), ...ioErrors, '--timeout', '2'])
    expect(findings[0]?.violation.failure).toBe('hang')
  })

  test('passes if it does no harm', () => {
    const { status, output } = crashTest([lifecycle('nothing'), ...ioErrors, '--effort', '0.2'])
    expect(status, output).toBe(0)
  })
})

describe('a known finding', () => {
  const tolerating = (pattern: string, ...args: string[]) =>
    crashTest([...args, knownPattern(pattern), '--effort', '0.05'])
  const neverReopened = {
    outcome: 'incomplete',
    reason: expect.stringContaining('no restarts after a write'),
  }

  test.each(['power-loss', 'io-errors'])('that keeps a store from reopening leaves %s incomplete', (mode) => {
    const { status, results } = tolerating('/EEXIST/', lifecycle('stale-lock'), '--fault', mode)
    expect([status, results.at(-1)]).toMatchObject([3, neverReopened])
  })

  const appends = 'for n in 1 2; do echo $n >>log; echo $n; done'
  const check = ['--check', '[ ! -e lock ] && for n in $(grep [0-9]); do grep -aqx $n log || exit 1; done']

  const endings = ['true', 'echo closed; sync .; echo bye']

  test.each(endings)('that keeps a program from restarting leaves its test incomplete (%s)', (ending) => {
    const workload = `mkdir lock; sync .; ${appends}; sync log .; rmdir lock; sync .; ${ending}`
    const { status, results } = tolerating('/checker/', '--workload', workload, ...check)
    expect([status, results]).toMatchObject([3, [neverReopened]])
  })

  test('is still tolerated if the program restarts', () => {
    const { status, results } = tolerating('/checker/', '--workload', appends, ...check)
    expect([status, results]).toMatchObject([0, [{ outcome: 'known' }]])
  })
})
