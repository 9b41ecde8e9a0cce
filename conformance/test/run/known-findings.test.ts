/** Checks the file of `--known`. `baseline.slow.ts` tests it with real runs. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { reuseBug } from '../../src/diagnosis/causes.ts'
import { emptyTrial, type FaultMode, type Trial } from '../../src/faults/fault-mode.ts'
import { usesFreshProcesses } from '../../src/recording/storage-process.ts'
import { noFaultsMode } from '../../src/run/check-adapter.ts'
import { bugOf, entriesOf, findingId } from '../../src/run/findings.ts'
import { matchKnown, readKnownFile, writeKnownFile } from '../../src/run/known-findings.ts'
import { CommandLineError } from '../../src/run/options.ts'
import { runJob } from '../../src/run/run.ts'
import { noteAbsent, pruneKnownFile } from '../../src/run/update-known.ts'
import { writeKnown } from '../support/command.ts'

test('reads what it has written', () => {
  const file = join(temporaryDirectory(), 'known.json')
  const content = {
    settings: { seed: 0, effort: 0.5, filesystem: 'ext4', recorder: 'node', faults: ['io-errors'] },
    known: { '12345678': { note: '', causes: ['a'] }, '/b/': { note: 'mine', causes: [] } },
  } as const
  writeKnownFile(file, content)
  expect(readKnownFile(file)).toEqual(content)
})

test.each([
  [[], 'must be a JSON object'],
  [{ version: 2 }, 'has version 2, expected 1'],
  [{ seed: 1 }, '"seed" is not "version", "run", the ID of a finding or a /pattern/'],
  [{ run: { sead: 1 } }, '"run" has "sead"'],
  [{ run: { seed: -1 } }, 'Invalid seed "-1"'],
  [{ run: { faults: 'power-loss' } }, '"faults" must be a list'],
  [{ '1a2b3c4d': { cause: ['a'] } }, 'the value of 1a2b3c4d must look like'],
  [{ '1a2b3c4d': { causes: ['a'], notes: 'would be lost' } }, 'the value of 1a2b3c4d must look like'],
  [{ '/(/': 'a note' }, 'Invalid regular expression'],
  [{ '/a/': { causes: [] } }, 'must be a note'],
])('refuses %j', (content, message) => {
  const read = () => readKnownFile(writeKnown(content))
  expect(read).toThrow(CommandLineError)
  expect(read).toThrow(message)
})

test('a byte-order mark changes nothing', () => {
  const file = writeKnown({ '/a/': 'é' })
  const clean = readKnownFile(file)
  writeFileSync(file, `\ufeff${readFileSync(file, 'utf8')}\r\n`)
  expect(readKnownFile(file)).toEqual(clean)
})

test.each([
  ['utf16le', '\ufeff'],
  ['latin1', ''],
] as const)('says to save a file in %s as UTF-8', (encoding, mark) => {
  const file = writeKnown({})
  writeFileSync(file, `${mark}{ "/a/": "é" }`, encoding)
  expect(() => readKnownFile(file)).toThrow('Save the file as UTF-8')
})

test('says how to create a missing file', () => {
  expect(() => readKnownFile(join(temporaryDirectory(), 'known.json'))).toThrow('--update-known')
})

const target = { kind: 'log', adapterUrl: '' } as const
const harmless: Trial = {
  ...emptyTrial,
  cause: 'no directory sync',
  bug: 'a name',
  isBeforeData: true,
  violation: { rule: 'lost', text: 'entry 1 is missing' },
}
const id = findingId(target, bugOf(harmless) as string)

test.each<[string, Partial<Trial>, string | undefined]>([
  ['tolerates its cause', {}, id],
  ['does not tolerate another cause with its ID', { cause: 'a failed read' }, undefined],
  ['does not tolerate its cause once that loses data', { isBeforeData: false }, undefined],
])('an entry %s', (_, change, knownAs) => {
  const known = { [id]: { note: '', causes: ['no directory sync'] } }
  expect(matchKnown({ ...harmless, ...change }, known, target).knownAs).toBe(knownAs)
})

describe('for a missing sync, whose cause names no effect,', () => {
  const silent: Trial = { ...harmless, remedy: 'unsynced directory' }
  const reported: Trial = {
    ...silent,
    violation: { rule: 'unusable', source: 'open', text: 'open failed' },
  }
  const listing = (trial: Trial) => ({
    [id]: { note: '', causes: entriesOf(trial, target).map(({ cause }) => cause) },
  })

  test.each([
    ['a known error tolerates itself', reported, reported, id],
    ['a known error does not tolerate a silent loss', reported, silent, undefined],
    ['a known loss tolerates an error', silent, reported, id],
  ])('%s', (_, listed, found, knownAs) => {
    expect(matchKnown(found, listing(listed), target).knownAs).toBe(knownAs)
  })
})

test('every entry that matches counts as having occurred', () => {
  const pattern = { note: '', causes: [] }
  const known = { '/sync/': pattern, '/missing/': pattern, [id]: { note: '', causes: ['no directory sync'] } }
  const entries = entriesOf(matchKnown(harmless, known, target), target)
  expect(entries.map((entry) => entry.id)).toEqual(['/sync/', '/missing/', id])
})

test('pruning keeps what the user has written during the run', () => {
  const file = writeKnown({ '1a2b3c4d': { note: 'new', causes: ['a', 'b'] }, '/gone/': '', '/new/': 'new' })
  const atStart = { '1a2b3c4d': { note: 'old', causes: ['a'] }, '/gone/': { note: '', causes: [] } }
  const test = { id: 'power-loss log', storage: 'mine', kind: 'log', counts: {}, seconds: 0 }
  pruneKnownFile(file, atStart, [{ ...test, outcome: 'passed', findings: [], warnings: [] }])
  expect(readKnownFile(file).known).toEqual({
    '1a2b3c4d': { note: 'new', causes: ['b'] },
    '/new/': { note: 'new', causes: [] },
  })
})

test('the entry for a reused process has occurred, if a suspicion has made the test use fresh ones', async () => {
  const checked = { ...emptyTrial, counts: { histories: 1 } }
  const mode: FaultMode = {
    ...noFaultsMode,
    async *trials() {
      yield usesFreshProcesses()
        ? checked
        : { ...checked, violation: harmless.violation, rerun: async () => emptyTrial }
    },
  }
  const known = {
    [findingId(target, reuseBug)]: { note: '', causes: ['wrong data only in a reused process'] },
  }
  const result = await runJob(
    { ...target, storage: 'mine', mode },
    { seed: 1, effort: 1, known, optionsFor: () => ({}) },
  )
  expect([result.outcome, noteAbsent(known, [result])]).toEqual(['known', []])
})
