/** Checks the run without an adapter, which `npm start` makes. */

import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { runWithEdits } from '../../../test/support/mutation.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { canMount } from '../../../test/support/tmpfs.ts'
import type { TestResult } from '../../src/report/index.ts'
import { crashTest, projectPath } from '../support/command.ts'

const stores = ['log', 'shared-log', 'lmdb-log', 'file-state-machine', 'lmdb-state-machine']

const storesThatPass = (results: readonly TestResult[], mode: string): string[] =>
  results
    .filter(({ id, outcome }) => id.startsWith(`${mode} `) && outcome === 'passed')
    .map(({ storage }) => storage)

const layers = ['log', 'paxos on log', 'acceptor on log', 'raft on log', ...stores.slice(1)]
const onEachBackend = (storage: string) =>
  ['log', 'paxos', 'acceptor', 'raft'].map((kind) => `${kind} on ${storage}`)
const combinations = [...layers.slice(0, 4), ...stores.slice(1, 3).flatMap(onEachBackend), ...stores.slice(3)]

test.for([
  ['each layer once', [], layers],
  ['every combination if it is asked to', ['--all-combinations'], combinations],
] as const)('tests %s, and prints a row for each', ([, flags, expected]) => {
  const { output } = crashTest(['--fault=in-process', ...flags])
  expect(output.match(/^[a-z].*?(?= +passed \()/gm), output).toEqual(expected)
})

test('cuts the power under every backend, and says in one line that this is a sample', () => {
  const args = ['--kind=log', '--kind=state-machine', '--fault=power-loss', '--fault=io-errors']
  const { status, output, results } = crashTest(args, { ...process.env, npm_lifecycle_event: 'npx' })
  expect(status, output).toBe(0)
  expect(storesThatPass(results, 'power-loss')).toEqual(stores)
  expect(storesThatPass(results, 'io-errors')).toEqual(stores.filter((name) => !name.startsWith('lmdb')))
  expect(output).toMatch(
    /^This was a sample. To run everything, pass --all-combinations --effort 1\n\npassed/m,
  )
  expect(output).not.toMatch(/^(skipped|warning) /m)
  // A leftover timer would make `npm start` several times as slow.
  expect(output).not.toMatch(/leaves a timer|writes outside/)
})

test('fails the I/O of LMDB too with --all-combinations', () => {
  const args = ['--kind=log', '--kind=state-machine', '--fault=io-errors', '--all-combinations']
  const { output, results } = crashTest(args)
  expect(storesThatPass(results, 'io-errors'), output).toEqual(stores)
  expect(output).toMatch(/this short run left out .*--effort 1/)
  expect(output).not.toMatch(/leaves a timer|writes outside/)
})

test('the advice of npm start works when it is pasted', () => {
  const oneKind = `--kind=paxos --html=${join(temporaryDirectory(), 'report.html')}`
  // Without the build, which would replace files that other tests are loading.
  const { start } = JSON.parse(readFileSync(projectPath('package.json'), 'utf8')).scripts
  const scripts = { start: `cd '${projectPath('.')}' && ${start.split(' && ').at(-1)} ${oneKind}` }
  const cwd = temporaryDirectory()
  writeFileSync(join(cwd, 'package.json'), JSON.stringify({ scripts }))
  const run = (command: string) => spawnSync(command, { cwd, shell: true, encoding: 'utf8' }).stdout

  const [, advice = ''] =
    /To run everything, use (npm start .*)/.exec(run('npm start -- --fault=power-loss')) ?? []
  const output = run(`${advice} --fault=in-process`)
  expect(output).toMatch(/^lmdb-log +passed \(/m)
  expect(output).not.toContain('short run')
})

test('a sample without strace says that it has not cut the power under LMDB', () => {
  const { status, output } = crashTest(['--kind=state-machine', '--skip=in-process'], { PATH: '/nowhere' })
  expect(status, output).toBe(0)
  expect(output).toContain('This was a sample, without power failures in LMDB (strace is not installed).')
  expect(output).not.toMatch(/^(skipped|warning) /m)
})

test('records the journal without strace, and says why LMDB is skipped', () => {
  const { status, output, results } = crashTest(
    ['--kind=paxos', '--kind=state-machine', '--skip=in-process', '--all-combinations'],
    {
      PATH: '/nowhere',
    },
  )
  expect(status, output).toBe(0)
  for (const mode of ['power-loss', 'io-errors'])
    expect(storesThatPass(results, mode)).toEqual(stores.filter((name) => !name.startsWith('lmdb')))
  expect(output.match(/^lmdb-\S+ +skipped +skipped +skipped +passed/gm)).toHaveLength(2)
  expect(output).toMatch(
    /^skipped +power-loss, io-errors \(lmdb-log, lmdb-state-machine\): .* strace is not installed$/m,
  )
})

test.runIf(canMount())('cuts the power under the journal without /proc (needs permission to mount)', () => {
  const run = [
    process.execPath,
    projectPath('conformance/dist/run/main.js'),
    '--kind=log',
    '--skip=in-process',
  ]
  const hideProc = ['--mount', 'sh', '-c', 'mount -t tmpfs none /proc && exec "$@"', 'sh']
  const { status, stdout, stderr } = spawnSync('unshare', [...hideProc, ...run, '--seed=1'], {
    encoding: 'utf8',
  })
  expect(status, stdout + stderr).toBe(0)
  expect(stdout).toMatch(/^Store +simulated-disk +power-loss .*\n.*\nlog +passed \(\d+\) +passed \(\d+\)/m)
})

test('replays a finding on the store that had it', async () => {
  const run = (...args: string[]) =>
    runWithEdits('conformance/dist/run/main.js', args, [
      [
        'src/storage/log/lmdb/lmdb-backend.ts',
        'putBounds(database, bounds)',
        'putBounds(database, { ...bounds, ...emptyBounds })',
      ],
    ])
  const output = await run('--kind=log', '--fault=in-process', '--seed=1')
  const [, replay = ''] = /Replay: .*npx --no-install holdfast-conformance (.*)/.exec(output) ?? []
  expect(replay, output).toContain('lmdb-log.js')
  expect(await run(...replay.split(' '))).toContain('FAILED: 1 finding')
})
