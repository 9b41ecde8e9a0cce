/** Checks that a store with a bug gets the right remedy, and passes once it follows exactly that advice. */
import { describe, expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { type Remedy, remedies } from '../../src/diagnosis/remedies.ts'
import { distinctFindings } from '../../src/report/test-result.ts'
import type { CompactingBug } from '../stores/remedy-compacting.ts'
import type { KeyValueBug } from '../stores/remedy-key-value.ts'
import type { LogBug } from '../stores/remedy-log.ts'
import { crashTest } from '../support/command.ts'

interface Case {
  readonly store: 'log' | 'key-value' | 'compacting'
  readonly options: readonly string[]
  /** Together, they take away the code that the remedy asks for. */
  readonly bugs: readonly string[]
  /** The switches of the fixed store, if the fix adds code that the correct store does not need. */
  readonly fix?: readonly string[]
  /** Another remedy that asks for the same fix. The sample decides which of the two has the worst finding. */
  readonly rival?: Remedy
}

const log = (options: Case['options'], ...bugs: LogBug[]): Case => ({ store: 'log', options, bugs })
const keyValue = (options: Case['options'], ...bugs: KeyValueBug[]): Case => ({
  store: 'key-value',
  options,
  bugs,
})
const compacting = (options: Case['options'], ...bugs: CompactingBug[]): Case => ({
  store: 'compacting',
  options,
  bugs,
})

const powerLoss = ['--fault=power-loss', '--effort=0.1', '--bail']
const secondCrashes = ['--fault=power-loss', '--effort=0.45', '--bail']
/** The histories of a shorter run rarely reach a compaction. */
const compactions = ['--fault=power-loss', '--effort=0.6', '--bail']
/** For a bug that has several findings, of which the worst must name it. */
const allFindings = ['--fault=power-loss', '--effort=0.02']
const ioErrors = ['--fault=io-errors', '--effort=0.3', '--bail']
/** A shorter run tries only some of the calls that open a store. */
const everyError = ['--fault=io-errors', '--bail']
const hangs = ['--fault=io-errors', '--effort=0.05', '--timeout=2', '--bail']
// A run cannot pass without a power failure.
const corruption = ['--skip=io-errors', '--effort=0.1', '--bail']

const cases: Record<Remedy, readonly [Case, ...Case[]]> = {
  'unsynced file': [log(allFindings, 'no-sync-in-append'), keyValue(allFindings, 'no-file-sync')],
  'unsynced directory': [
    log(powerLoss, 'no-sync-after-create'),
    keyValue(powerLoss, 'no-sync-after-rename'),
    log(powerLoss, 'no-sync-after-delete'),
  ],
  'unsynced recovery': [
    log(secondCrashes, 'no-file-sync-in-open'),
    log(secondCrashes, 'no-directory-sync-in-open'),
  ],
  'unsynced close': [log(powerLoss, 'no-sync-in-close'), keyValue(powerLoss, 'no-sync-in-close')],
  'torn write': [
    log(powerLoss, 'no-checksum'),
    log(powerLoss, 'no-truncation'),
    keyValue(powerLoss, 'sync-after-rename'),
  ],
  'valid zeros': [compacting(powerLoss, 'checksum-of-body')],
  'stale file': [compacting(compactions, 'appends-to-stale-file')],
  'interrupted steps': [
    keyValue(allFindings, 'keeps-stale-lock'),
    { ...keyValue(allFindings, 'rewrites-in-place'), rival: 'torn write' },
  ],
  'early return': [keyValue(powerLoss, 'saves-only-in-close')],
  'ignored read error': [keyValue(everyError, 'ignores-read-error')],
  'ignored short write': [log(ioErrors, 'no-write-loop')],
  'ignored error': [log(ioErrors, 'ignores-failed-write', 'goes-on-after-failed-write')],
  'failed sync': [
    log(ioErrors, 'retries-sync', 'goes-on-after-failed-sync', 'no-rewrite'),
    log(ioErrors, 'goes-on-after-failed-sync', 'no-rewrite'),
    // Half of the fix: the store refuses calls after the error, and only syncs when it opens.
    log(ioErrors, 'no-rewrite'),
  ],
  'failed step': [log(ioErrors, 'goes-on-after-failed-write')],
  'close after an error': [log(ioErrors, 'writes-in-close-after-error')],
  'hang after an error': [keyValue(hangs, 'no-rejection'), keyValue(hangs, 'no-release-after-error')],
  'undetected corruption': [
    log(corruption, 'no-checksum-after-close'),
    log(corruption, 'no-count-check'),
    log(corruption, 'no-position-in-checksum'),
    keyValue(corruption, 'promises-to-detect-corruption'),
  ],
  race: [keyValue(powerLoss, 'no-queue')],
  'state in the process': [
    keyValue(powerLoss, 'global-values'),
    { ...keyValue(powerLoss, 'global-values'), fix: ['global-values', 'clears-values'] },
  ],
}

function run({ store, options }: Case, bugs: readonly string[], seed: number) {
  const adapter = new URL(`../stores/remedy-${store}.ts`, import.meta.url).href
  return crashTest([adapter, `--seed=${seed}`, ...options], { ...process.env, BUGS: bugs.join(' ') })
}

const maxSeeds = 10

/** A short run can miss a bug, above all one that needs two crashes. The following seeds are then tried. */
function runBroken(broken: Case) {
  for (let round = 1, seed = Math.abs(testSeed); ; round++, seed++) {
    const result = run(broken, broken.bugs, seed)
    if (result.status !== 0 || round === maxSeeds) return { ...result, seed }
  }
}

const fixedRuns = new Map<string, ReturnType<typeof run>>()

/** Many cases share their fixed store, which then runs only once. */
function runFixed(broken: Case, seed: number) {
  const { store, options, fix = [] } = broken
  const key = [store, fix, seed, ...options].join(' ')
  const result = fixedRuns.get(key) ?? run(broken, fix, seed)
  fixedRuns.set(key, result)
  return result
}

describe.each(Object.keys(cases) as Remedy[])('the remedy for "%s"', (remedy) => {
  for (const broken of cases[remedy]) {
    const { store, bugs, fix, rival } = broken
    test(`fixes the ${store} store with ${bugs.join(', ')}${fix ? `, as ${fix.at(-1)}` : ''}`, () => {
      const { status, results, output, seed } = runBroken(broken)
      const worst = distinctFindings(results).find(
        ({ finding }) => !rival || finding.remedy !== remedies[rival],
      )
      expect([status, worst?.finding.remedy], output).toEqual([1, remedies[remedy]])
      const fixed = runFixed(broken, seed)
      expect(fixed.status, fixed.output).toBe(0)
    })
  }
})

test('a close is not blamed for a sync that append lacks, although it changes the symptom', () => {
  const { findings, output } = run(
    log(['--fault=power-loss', '--effort=0.05']),
    ['no-sync-in-append'],
    Math.abs(testSeed),
  )
  expect(
    findings.map(({ remedy }) => remedy),
    output,
  ).not.toContain(remedies['unsynced close'])
})

test('a store that writes and syncs in time is not told to do so, if its recovery loses data', () => {
  const { status, findings, output } = runBroken(
    keyValue(['--fault=power-loss', '--effort=0.05'], 'recovery-drops-key'),
  )
  expect(status, output).toBe(1)
  for (const wrong of ['early return', 'unsynced directory'] as const)
    expect(
      findings.map(({ remedy }) => remedy),
      output,
    ).not.toContain(remedies[wrong])
})

test('a failure whose cause is not known has no remedy', () => {
  const { status, findings, output } = runBroken(keyValue(powerLoss, 'garbles-values'))
  expect(status, output).toBe(1)
  expect(
    findings.map(({ remedy }) => remedy),
    output,
  ).toEqual([undefined])
})
