/** Checks the choice of a recorder, and that neither passes what it did not see or blames what it caused. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { crashTest } from '../support/command.ts'

const withoutStrace = { PATH: '/nowhere' }

const files = (...features: string[]): string =>
  new URL(
    `../stores/planted-side-effects.mjs?${features.map((name) => `with=${name}`).join('&')}`,
    import.meta.url,
  ).href

const powerLoss = (adapter: string, args: string[] = [], env = process.env) =>
  crashTest([adapter, '--fault=power-loss', '--effort=0.001', ...args], env)

test.each([
  ['nothing', 'node'],
  ['addon', 'strace, because the store loads a native addon'],
  ['worker', 'strace, because the store starts a worker thread'],
  ['process', 'strace, because the store starts a process'],
  ['late-process', 'strace, because the store starts a process'],
  ['cp', 'strace, because the store calls fs.cp'],
  ['mkdtempDisposable', 'strace, because the store calls fs.mkdtempDisposable'],
  ['node:sqlite', 'strace, because the store loads node:sqlite'],
  ['node:ffi', 'strace, because the store loads node:ffi'],
])('a store with %s is recorded by %s', (feature, recorder) => {
  const { status, output } = powerLoss(files(feature))
  expect(status, output).toBe(0)
  expect(output).toContain(`recorder    power-loss: ${recorder}\n`)
})

test('strace follows a store whose first call has a relative path', () => {
  const { status, output } = powerLoss(files('relative-path'), ['--recorder=strace'])
  expect(status, output).toBe(0)
})

test('an option overrides the choice, also in the replay command', () => {
  const lazy = new URL('../stores/planted-journal.mjs?bug=lazy-set', import.meta.url).href
  const [inNode, underStrace] = ['node', 'strace'].map((name) => powerLoss(lazy, [`--recorder=${name}`]))
  expect(underStrace?.results).toMatchObject([{ recorder: { name: 'strace' } }])
  expect(underStrace?.findings).toMatchObject([
    { id: inNode?.findings[0]?.id, replay: expect.stringContaining('--recorder strace') },
  ])
  expect(powerLoss(lazy, ['--recorder=dtrace']).status).toBe(2)
})

test('without strace, an addon that leaves the files alone gets only a warning', () => {
  const { status, output } = powerLoss(files('addon'), [], withoutStrace)
  expect(status, output).toBe(0)
  expect(output).toMatch(/^warning .* loads a native addon/m)
})

test.each([
  ['worker', [], withoutStrace, 'starts a worker thread, and strace is not installed'],
  ['process', ['--recorder=node'], process.env, 'starts a process, and only strace can record that'],
  ['late-process', [], withoutStrace, /starts a process, and store\/k\d changed without a recorded call/],
])('exits with 3 if the node recorder misses the writes of a %s', (feature, args, env, reason) => {
  const { status, output } = powerLoss(files(feature), args, env)
  expect(status, output).toBe(3)
  expect(output).toMatch(reason)
  expect(output).toMatch(
    /docker run .* \S*\.\/conformance\/test\/stores\/planted-side-effects\.mjs.* --recorder strace"$/m,
  )
})

test.each(['node', 'strace'])(
  '%s finds an ignored short write, although the process has an exit hook',
  (recorder) => {
    const options = ['--fault=io-errors', `--recorder=${recorder}`, '--effort=0.15', '--bail']
    const { findings, output } = crashTest([files('unchecked-write', 'exit-hook'), ...options])
    expect(findings, output).toMatchObject([{ cause: expect.stringContaining('after a short write') }])
  },
)

test('passes a store that goes on if it cannot open its directory for a sync', () => {
  const { status, output } = crashTest([
    files('optional-directory-sync'),
    '--fault=io-errors',
    '--effort=0.99',
  ])
  expect(status, output).toBe(0)
})

test('even the shortest run fails a write and a sync', () => {
  const { status, results } = crashTest([files(), '--fault=io-errors', '--effort=0.001'])
  expect([status, results]).toMatchObject([
    0,
    [{ counts: { 'at write': 1, 'at fsync': expect.any(Number) } }],
  ])
})

test('exits with 3 if no error reaches a sync', () => {
  const { status, output } = crashTest([files('elusive-syncs'), '--fault=io-errors', '--effort=0.001'])
  expect(status, output).toBe(3)
  expect(output).toContain('no sync got an error')
})

test('an ignored failure of a copy has the same ID and cause with both recorders', () => {
  const adapter = new URL('../stores/planted-copy.mjs', import.meta.url).href
  const [inNode, underStrace] = ['node', 'strace'].map((name) =>
    crashTest([adapter, '--fault=io-errors', `--recorder=${name}`, '--bail']).findings.map(
      ({ id, cause }) => `${id} ${cause}`,
    ),
  )
  expect(inNode).toEqual([expect.stringContaining('after a failed write of store/next during set')])
  expect(underStrace).toEqual(inNode)
})

test.each([
  ['a program', ['--workload', 'mkdir busy; echo 1', '--check', 'true']],
  ['an adapter', [files(), '--fault=power-loss', '--recorder=strace']],
])('refuses to record %s with an strace that does not show the working directory', (_, args) => {
  const directory = temporaryDirectory()
  writeFileSync(join(directory, 'strace'), '#!/bin/sh\necho "strace -- version 5.9"', { mode: 0o755 })
  const { status, output } = crashTest(args, { PATH: `${directory}:${process.env['PATH']}` })
  expect(status, output).toBe(3)
  expect(output).toContain('strace 5.15 or later is needed, but 5.9 is installed')
})
