/** Checks that one cause is one finding, and that tolerating a harmless finding hides no loss. */
import { describe, expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { casesToRun } from '../../../test/support/repetitions.ts'
import { crashTest, known, knownPattern, writeKnown } from '../support/command.ts'

const seed = `--seed=${Math.abs(testSeed)}`
const withFeatures = (features: string): string => features.replaceAll(/(\S+) ?/g, '&with=$1')

const runEntries = (kind: string, features: string, ...args: string[]) =>
  crashTest([
    new URL(`../stores/planted-entries.ts?kind=${kind}${withFeatures(features)}`, import.meta.url).href,
    seed,
    ...args,
  ])
const powerLoss = ['--fault=power-loss', '--effort=0.2']

test('a known loss that needs no crash hides no loss that does', () => {
  const listed = `--known=${writeKnown({})}`
  const alone = runEntries('log', 'lossy-close', ...powerLoss, listed, '--update-known')
  expect(alone.status, alone.output).toBe(0)
  for (const bug of ['no-directory-sync', 'fragile-batch']) {
    const both = runEntries('log', `lossy-close ${bug}`, ...powerLoss, '--bail', listed)
    expect(both.status, both.output).toBe(1)
  }
})

describe.each(casesToRun(['raft', 'log', 'paxos'], (kind) => kind !== 'raft'))('a %s store', (kind) => {
  const run = (features: string, ...args: string[]) => runEntries(kind, features, ...args)

  test('whose trimmed entries return passes with trimIsHint', () => {
    const { status, output } = run('lazy-trim hint', '--effort=0.1')
    expect(status, output).toBe(0)
  })

  test('whose trimmed entries return has one finding otherwise, which ranks last and hides no loss', () => {
    const { findings, output } = run('lazy-trim', ...powerLoss)
    expect(findings, output).toMatchObject([
      { violation: { text: expect.stringMatching(/^entry \d+ is .* trimIsHint$/) } },
    ])
    const id = `${findings[0]?.id}`
    const lossy = run('lazy-trim no-directory-sync', ...powerLoss, known(findings))
    expect([lossy.status, lossy.findings[0]?.cause, lossy.findings.at(-1)?.id], lossy.output).toEqual([
      1,
      expect.stringContaining('no directory sync'),
      id,
    ])
  })

  test('whose close loses an entry is blamed for no crash and no sync', () => {
    const { findings, output } = run('lossy-close', ...powerLoss)
    expect(
      findings.flatMap(({ cause, related }) => [cause, ...related]),
      output,
    ).toEqual(['missing data'])
  })
})

describe('after an I/O error', () => {
  const run = (features: string, ...args: string[]) =>
    crashTest([
      new URL(`../stores/planted-lifecycle.mjs?${withFeatures(features)}`, import.meta.url).href,
      '--fault=io-errors',
      seed,
      ...args,
    ])

  test('one message is one finding, which lists its calls and hides no other message', () => {
    const { findings, output } = run('marks-failure', '--effort=0.2')
    expect(findings, output).toHaveLength(1)
    const causes = findings.flatMap(({ cause, related }) => [cause, ...related]).join('\n')
    for (const call of ['failed write', 'failed sync', 'failed rename']) expect(causes).toContain(call)
    expect(run('marks-failure marks-rename', '--effort=0.2', known(findings)).status).toBe(1)
  })

  test('a harmful close is one finding, also without simulateCrash', () => {
    const { findings, output } = run('erasing-close no-simulated-crash', '--effort=0.1')
    expect(findings, output).toMatchObject([
      { cause: 'missing data after a close that follows an I/O error' },
    ])
    expect(findings[0]?.trace.map(({ text }) => text).join('\n')).not.toContain('crash')
  })

  test('a close that only throws is not blamed for what the next open does', () => {
    const { findings, output } = run('forgetful-reopen throwing-close no-simulated-crash', '--bail')
    expect(findings[0]?.cause, output).toMatch(/^missing data after a (failed|short)/)
  })

  test('the test goes on after hangs, and ranks the loss that it then finds first', () => {
    const { findings, output } = run('hanging-set ignores-read-error', '--effort=0.9', '--timeout=2')
    expect(findings[0]?.cause, output).toMatch(/^missing data after a failed/)
    expect(
      findings.filter(({ violation }) => violation.failure === 'hang'),
      output,
    ).toHaveLength(1)
  })

  test('a known hang passes, once the other call sites have had their errors', () => {
    const { status, output } = run('hanging-rename', '--effort=0.2', '--timeout=2', knownPattern('/a hang/'))
    expect([status, output]).toEqual([0, expect.stringContaining('1 known')])
  })
})

test('a test stops after four hangs, and cannot pass', () => {
  const adapter = new URL('../stores/planted-lifecycle.mjs?with=hanging-recovery', import.meta.url).href
  const { status, output } = crashTest([
    adapter,
    '--fault=power-loss',
    '--timeout=2',
    seed,
    knownPattern('/a hang/'),
  ])
  expect([status, output]).toEqual([3, expect.stringContaining('the store hung 4 times')])
})
