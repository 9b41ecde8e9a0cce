/** Checks that a run passes only if it has tested the store. */
import { describe, expect, test } from 'vitest'
import { crashTest } from './command.ts'
import { recorders } from './find.ts'

const lifecycle = (feature: string): string =>
  new URL(`planted-lifecycle.mjs?with=${feature}`, import.meta.url).href

describe('a close after an I/O error', () => {
  const ioErrors = ['--fault', 'io-errors', '--bail']

  test.each(recorders)('must keep the data (%s)', (recorder) => {
    const { findings } = crashTest([lifecycle('erasing-close'), ...ioErrors, '--recorder', recorder])
    expect(findings[0]?.violation.rule).toBe('lost')
    expect(findings[0]?.trace).toContain('close and reopen')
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
