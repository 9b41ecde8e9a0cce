/** Checks that the command writes a baseline, and that a baseline tolerates exactly what it lists. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { listCrashTests } from '../../dist/index.js'
import { projectPath, runCommand, writeKnown } from '../support/command.ts'

const seed = Math.abs(testSeed)
const readJson = (file: string) => JSON.parse(readFileSync(file, 'utf8'))
const causesIn = (file: string): string[] =>
  Object.values<{ causes?: string[] }>(readJson(file)).flatMap(({ causes }) => causes ?? [])

const store = (name: string, ...features: string[]): string =>
  new URL(
    `../stores/planted-${name}.mjs?${features.map((feature) => `with=${feature}`).join('&')}`,
    import.meta.url,
  ).href
const lazy = store('json', 'lazy-file')
const shortRun = [`--seed=${seed}`, '--fault=power-loss', '--effort=0.02']

// Release 0.1.0 has written these files. Never record them again.
test.each(['no-sync-in-append', 'no-write-loop', 'no-checksum-after-close'])(
  'the baseline of 0.1.0 for %s still lists its findings',
  (bug) => {
    const file = projectPath(`conformance/test/run/baselines-0.1.0/${bug}.json`)
    const BUGS = bug === 'no-checksum-after-close' ? `${bug} no-count-check` : bug
    const adapter = projectPath('conformance/test/stores/remedy-log.ts')
    const { status, output, findings } = runCommand([adapter, `--known=${file}`], { ...process.env, BUGS })
    expect(status, output).toBe(0)
    const ids = Object.keys(readJson(file)).filter((key) => key !== 'version' && key !== 'run')
    expect(new Set(findings.map(({ id }) => id))).toEqual(new Set(ids))
  },
)

test('a known loss after one failed call does not tolerate a loss after another', () => {
  const file = writeKnown({})
  const [before, after] = [
    store('lifecycle', 'ignores-listing-error'),
    store('lifecycle', 'ignores-listing-error', 'ignores-read-error'),
  ]
  const written = runCommand([
    before,
    `--known=${file}`,
    '--update-known',
    `--seed=${seed}`,
    '--fault=io-errors',
  ])
  expect(written.status, written.output).toBe(0)
  const { status, output, findings } = runCommand([after, `--known=${file}`])
  expect(status, output).toBe(1)
  const added = findings.find(
    ({ known, entries }) => known === undefined && entries.some(({ id }) => id in readJson(file)),
  )
  expect(added?.cause, output).toMatch(/ after a failed \w+ of store\/db during /)
  expect(output).toContain(`${added?.id} is a known ID, but the cause above is not listed for it`)
})

test('a silent loss is listed as one, although a simpler crash state only keeps the store from opening', () => {
  const { findings, output } = runCommand([store('twins'), ...shortRun])
  const causes = findings.flatMap(({ entries }) => entries.map(({ cause }) => cause))
  expect(causes, output).toContainEqual(expect.stringMatching(/^set leaves its write to \S+ unsynced$/))
})

test('a known stale lock does not tolerate a loss that shows only if the lock is lost too', () => {
  const locked = new URL('../stores/planted-locked.ts', import.meta.url).href
  const file = writeKnown({ '/the store is locked/': 'my note' })
  const written = runCommand([locked, `--known=${file}`, '--update-known', ...shortRun, '--effort=0.1'])
  expect(written.status, written.output).toBe(0)
  const lazyEnv = { ...process.env, BUGS: 'lazy' }
  const { status, output, findings } = runCommand([locked, `--known=${file}`], lazyEnv)
  const added = findings.filter(({ known }) => known === undefined).map(({ cause }) => cause)
  expect([status, added], output).toEqual([1, ['set leaves its write to store/data unsynced']])
})

test('records its settings, which the command and a test runner then use', async () => {
  const file = join(temporaryDirectory(), 'new/known.json')
  const settings = ['--fault=power-loss', '--effort=0.02', '--filesystem=ext4']
  const written = runCommand([lazy, `--known=${file}`, '--update-known', ...settings])
  const { run } = readJson(file)
  expect([written.status, run], written.output).toEqual([
    0,
    { seed: expect.any(Number), effort: 0.02, filesystem: 'ext4', recorder: 'node', faults: ['power-loss'] },
  ])
  const { status, output, results } = runCommand([lazy, `--known=${file}`])
  expect([status, results.map(({ counts }) => counts)], output).toEqual([
    0,
    written.results.map(({ counts }) => counts),
  ])
  expect(output).toContain(`Seed ${run.seed}.`)
  expect(output).toMatch(
    /^warning +io-errors did not run, because the file of known findings does not list it/m,
  )
  const weaker = runCommand([lazy, `--known=${file}`, '--update-known', '--seed=7', '--effort=0.01'])
  expect(weaker.output).toMatch(/Seed 7\..*It keeps its own settings/s)
  expect(readJson(file).run).toEqual(run)

  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  const tests = await listCrashTests(lazy, { known: file })
  expect(tests.map(({ name }) => name)).toEqual(['power-loss key-value'])
  await tests[0]?.run()
  expect(write.mock.calls.join('')).toContain('io-errors did not run')
  await (await listCrashTests(store('json'), { known: file }))[0]?.run()
  expect(write.mock.calls.join('')).toContain('Known, but did not occur')
  const [other] = await listCrashTests(store('json', 'uncaught-bug'), { known: file })
  await expect(other?.run()).rejects.toThrow(`Seed ${run.seed}.`)
  await expect(listCrashTests(lazy, { known: { '/a/': 'b' } as never })).rejects.toThrow('expected the path')
})

test('repeats until a run passes, and keeps notes, patterns and what did not occur', () => {
  const old = {
    '/^never$/': 'my pattern',
    '00000000': { note: 'my old bug', causes: ['gone'] },
    '35e44cad': 'my note',
  }
  const file = writeKnown(old)
  // The first bug needs no fault, and cancels the tests that would find the second.
  const adapter = new URL('../stores/planted-journal.mjs?bug=open-drops-key&bug=lazy-set', import.meta.url)
    .href
  const { status, output } = runCommand([
    adapter,
    `--known=${file}`,
    '--update-known',
    ...shortRun,
    '--effort=0.2',
  ])
  expect(status, output).toBe(0)
  expect(readJson(file)).toMatchObject({ ...old, '35e44cad': { note: 'my note' } })
  expect(causesIn(file)).toContain('set leaves its write to store/journal unsynced')
  expect(output).toMatch(/^note +Known, but did not occur: .*\/\^never\$\/, 00000000/m)
})

test('adds the findings that a failure without a fault has hidden', () => {
  const file = writeKnown({})
  const { output } = runCommand([
    store('json', 'uncaught-bug'),
    `--known=${file}`,
    '--update-known',
    ...shortRun,
  ])
  expect(output).toMatch(/cancelled.*Added 1 cause to .* in run 1 of/s)
  // The first run has not shown whether the store needs strace.
  expect(output).toMatch(/INCOMPLETE: 0 new findings/)
  expect(readJson(file).run).toEqual({ seed, effort: 0.02, filesystem: 'posix', faults: ['power-loss'] })
})

test('removes what did not occur only on request, and only if the run passes', () => {
  const file = writeKnown({})
  runCommand([lazy, `--known=${file}`, '--update-known', ...shortRun])
  const written = readJson(file)
  const id = Object.keys(written).find((key) => written[key].causes) as string
  const stale = {
    ...written,
    [id]: { note: 'mine', causes: [...written[id].causes, 'gone'] },
    '/^never$/': '',
  }
  writeFileSync(file, JSON.stringify(stale))

  const failing = runCommand([store('json', 'uncaught-bug'), `--known=${file}`, '--prune-known'])
  expect([failing.status, readJson(file)]).toEqual([1, stale])
  const plain = runCommand([lazy, `--known=${file}`])
  expect([plain.status, readJson(file)]).toEqual([0, stale])
  expect(plain.output).toMatch(
    new RegExp(`^note +Known, but did not occur: 1 of the \\d causes of ${id}`, 'm'),
  )

  expect(runCommand([lazy, `--known=${file}`, '--prune-known']).status).toBe(0)
  expect(readJson(file)).toEqual({ ...written, [id]: { ...written[id], note: 'mine' } })
  expect(runCommand([store('json'), `--known=${file}`, '--prune-known']).status).toBe(0)
  expect(readJson(file)).toEqual({ version: 1, run: written.run })
})

test('gives up on a store whose cause is new in each run', () => {
  const file = writeKnown({})
  const { status, output } = runCommand([
    store('lifecycle', 'random-error'),
    `--known=${file}`,
    '--update-known',
    ...shortRun,
  ])
  expect([status, causesIn(file).length], output).toEqual([1, 10])
  expect(output).toContain('Each of 10 runs had new causes')
})

test('runs a recorded mode on those kinds of a store to which it applies', async () => {
  const known = writeKnown({ run: { faults: ['power-loss', 'failpoints'] } })
  vi.spyOn(process.stderr, 'write').mockReturnValue(true)
  const names = (await listCrashTests(store('without-failpoints'), { known })).map(({ name }) => name)
  expect(names).toContain('failpoints raft')
  expect(names).not.toContain('failpoints log')
})

test('writes the baseline of an unmodified program', () => {
  const program = ['--setup', ': >log', '--workload', 'for n in 1 2; do echo $n >>log; echo $n; done']
  const args = [
    ...program,
    '--check',
    'while read -r n; do grep -aqx $n log || exit 1; done',
    `--known=${writeKnown({})}`,
  ]
  expect(runCommand([...args, '--update-known', `--seed=${seed}`]).status).toBe(0)
  expect(runCommand(args).results).toMatchObject([{ outcome: 'known' }])
})

test('a signal stops the run that an update has started, and adds nothing', async () => {
  const file = writeKnown({})
  const main = projectPath('conformance/dist/run/main.js')
  const child = spawn(process.execPath, [main, lazy, `--known=${file}`, '--update-known', '--effort=1000'])
  await once(child.stderr, 'data')
  child.stdout.resume()
  child.kill('SIGTERM')
  // The run shares the output of the update, so the streams close only once both have ended.
  expect(await once(child, 'close')).toEqual([null, 'SIGTERM'])
  expect(readJson(file)).toEqual({})
})
