/** Checks that a history shows the fault that was injected, because nobody could repeat it otherwise. */

import { describe, expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import type { Kind } from '../../dist/core/adapter.js'
import type { Trial } from '../../dist/faults/fault-mode.js'
import type { RecorderName } from '../../dist/recording/target.js'
import { findFaultMode } from '../../dist/run/plan.js'
import { formatStep } from '../../src/core/trace-steps.ts'
import { recorders } from '../support/find.ts'

const seed = Math.abs(testSeed)
const store = (name: string): string => new URL(`../stores/${name}`, import.meta.url).href
const holdfastLog = new URL('../../dist/holdfast/stores/log.js', import.meta.url).href

/**
 * Checks trials until `describeFault` has named each of `kinds`, and the history of its trial has matched the
 * pattern of that kind. It fails at the first history that does not match.
 */
async function expectFaults(
  mode: string,
  target: { readonly kind: Kind; readonly adapterUrl: string; readonly recorder?: RecorderName },
  kinds: Readonly<Record<string, RegExp>>,
  describeFault: (trial: Trial) => string | undefined,
): Promise<void> {
  const missing = new Set(Object.keys(kinds))
  for await (const trial of findFaultMode(mode).trials(target, seed, 3)) {
    const kind = describeFault(trial)
    if (kind === undefined) continue
    expect(trial.trace.map(formatStep).join('\n'), `${trial.cause}, with the seed ${seed}`).toMatch(
      kinds[kind] ?? 'a known kind of fault',
    )
    missing.delete(kind)
    if (missing.size === 0) return
  }
  expect([...missing], `with the seed ${seed}`).toEqual([])
}

const failsWith = (code: string): RegExp => new RegExp(`\\(\\w+ store\\S* fails with ${code}\\)`)
const cutShort = /\(\w+ store\S* is cut short after \d+ of \d+ bytes\)/

describe.each(recorders)('under %s, a history shows', (recorder) => {
  test('each kind of I/O error', () =>
    expectFaults(
      'io-errors',
      { kind: 'key-value', adapterUrl: store('planted-fragile.mjs'), recorder },
      {
        'short write': cutShort,
        'failed write': failsWith('ENOSPC'),
        'failed rename': failsWith('ENOSPC'),
        'failed makeDirectory': failsWith('ENOSPC'),
        'failed link': failsWith('ENOSPC'),
        'failed symlink': failsWith('ENOSPC'),
        'failed open': failsWith('EMFILE'),
        'failed sync': failsWith('EIO'),
        'failed read': failsWith('EIO'),
        'failed query': failsWith('EIO'),
        'failed remove': failsWith('EIO'),
        'failed resize': failsWith('EIO'),
      },
      ({ cause }) => / after a (failed \w+|short write) /.exec(`${cause}`)?.[1],
    ))

  test('a short write that a kill follows at once, with the bytes that were written', () =>
    expectFaults(
      'io-errors',
      { kind: 'key-value', adapterUrl: store('planted-journal.mjs?bug=rejects-torn-tail'), recorder },
      { kill: /is cut short after (\d+) of .*\n(.*\n)*kill after \w+ store\/journal, \1 bytes/ },
      ({ cause, trace }) =>
        /interrupted write/.test(`${cause}`) && trace.at(-2)?.text.startsWith('kill after')
          ? 'kill'
          : undefined,
    ))

  test('a kill, and a power failure with what it has lost', () =>
    expectFaults(
      'power-loss',
      {
        kind: 'key-value',
        adapterUrl: store('planted-journal.mjs?bug=rejects-torn-tail&bug=lazy-delete'),
        recorder,
      },
      { kill: /^kill after /m, power: /^power failure.*\nrestart\n(.*\n)*(lost|torn): /m },
      ({ violation, needsLoss }) =>
        violation === undefined || needsLoss === undefined ? undefined : needsLoss ? 'power' : 'kill',
    ))
})

test('a history shows each kind of corruption', () =>
  expectFaults(
    'corruption',
    { kind: 'key-value', adapterUrl: store('planted-fragile.mjs') },
    {
      flip: /^flip bit \d of byte \d+ in store/m,
      truncate: /^truncate store\S+ to \d+ bytes/m,
      zero: /^zero \d+ bytes at offset \d+ in store/m,
      delete: /^delete store/m,
      swap: /^swap store\S+ and store/m,
    },
    ({ cause }) => /after corruption of .* \((\w+)\)$/.exec(`${cause}`)?.[1],
  ))

test('a history shows each fault at a failpoint', () =>
  expectFaults(
    'failpoints',
    { kind: 'log', adapterUrl: holdfastLog },
    { 0: /\(\S+ crashes\)/, 1: /\(\S+ fails\)/, 2: /\(\S+ fails with EIO\)/ },
    // The first choice of a step selects a hit of a failpoint, and one of the three faults.
    ({ steps }) => steps.flatMap(([choice = 0]) => (choice > 0 ? `${(choice - 1) % 3}` : []))[0],
  ))

test('the histories on the simulated disk show each of its faults', async () => {
  let missing = [
    / fails with E[A-Z]+$/,
    /write \S+ is cut short$/,
    /read \S+ is cut short$/,
    /^kill /,
    /^power failure /,
  ]
  for await (const { trace } of findFaultMode('simulated-disk').trials(
    { kind: 'log', adapterUrl: holdfastLog },
    seed,
    3,
  )) {
    missing = missing.filter((fault) => !trace.some((step) => fault.test(formatStep(step))))
    if (missing.length === 0) break
  }
  expect(missing, `with the seed ${seed}`).toEqual([])
})
