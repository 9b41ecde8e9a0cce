/** Checks the run without an adapter, which `npm start` makes. */

import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import type { TestResult } from '../../conformance/src/report/index.ts'
import { runWithEdits } from '../support/mutation.ts'
import { canMount } from '../support/tmpfs.ts'
import { crashTest, projectPath } from './command.ts'

const stores = ['log', 'shared-log', 'lmdb-log', 'file-state-machine', 'lmdb-state-machine']

const storesThatPass = (results: readonly TestResult[], mode: string): string[] =>
  results
    .filter(({ id, outcome }) => id.startsWith(`${mode} `) && outcome === 'passed')
    .map(({ storage }) => storage)

const layers = ['log', 'paxos on log', 'raft on log', ...stores.slice(1)]
const onEachBackend = (storage: string) => ['log', 'paxos', 'raft'].map((kind) => `${kind} on ${storage}`)
const combinations = [...layers.slice(0, 3), ...stores.slice(1, 3).flatMap(onEachBackend), ...stores.slice(3)]

test.for([
  ['each layer once', [], layers],
  ['every combination if it is asked to', ['--all-combinations'], combinations],
] as const)('tests %s, and prints a row for each', ([, flags, expected]) => {
  const { output } = crashTest(['--fault=in-process', ...flags])
  expect(output.match(/^[a-z].*?(?= +passed \()/gm), output).toEqual(expected)
})

test('cuts the power and fails the I/O of every backend, and says that this is a sample', () => {
  const { status, output, results } = crashTest(['--kind=log', '--kind=state-machine', '--skip=in-process'])
  expect(status, output).toBe(0)
  for (const mode of ['power-loss', 'io-errors']) expect(storesThatPass(results, mode)).toEqual(stores)
  expect(output).toMatch(/this short run left out .* pass --effort 1/)
  // A leftover timer would make `npm start` several times as slow.
  expect(output).not.toMatch(/leaves a timer|writes outside/)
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
        'src/storage/log/lmdb-log/lmdb-backend.ts',
        'putBounds(database, bounds)',
        'putBounds(database, { ...bounds, ...emptyBounds })',
      ],
    ])
  const output = await run('--kind=log', '--fault=in-process', '--seed=1')
  const [, replay = ''] = /Replay: .*npx holdfast-conformance (.*)/.exec(output) ?? []
  expect(replay, output).toContain('lmdb-log.js')
  expect(await run(...replay.split(' '))).toContain('FAILED: 1 finding')
})
