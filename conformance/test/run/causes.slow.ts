/** Checks that a JavaScript store is blamed for what it does, and for nothing else. */
import { spawnSync } from 'node:child_process'
import { realpathSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { distinctFindings } from '../../src/report/test-result.ts'
import { crashTest, known, knownPattern, projectPath, racePattern } from '../support/command.ts'
import { recorders } from '../support/find.ts'

const json = (query: string): string => new URL(`../stores/planted-json.mjs?${query}`, import.meta.url).href
const shortRun = ['--fault=power-loss', '--effort=0.01']
const seed = `--seed=${Math.abs(testSeed)}`

describe('an uncaught error', () => {
  test('keeps its message, and has an ID of its own', () => {
    const messages = {
      'uncaught-fsync': 'Error: EBADF: bad file descriptor, fsync',
      'uncaught-rename': 'Error: ENOENT: no such file or directory, rename',
      'unhandled-rejection': 'Error: ENOENT: no such file or directory, open',
      'uncaught-object': '{ reason: no error }',
      'uncaught-size': "TypeError: Cannot read properties of undefined (reading 'size')",
      'uncaught-name': "TypeError: Cannot read properties of undefined (reading 'name')",
    }
    const ids = Object.entries(messages).map(([accident, message]) => {
      const { findings, output } = crashTest([json(`with=${accident}`), ...shortRun])
      expect(findings, output).toMatchObject([
        { violation: { text: expect.stringContaining(`the process exited with code 1: ${message}`) } },
      ])
      return findings[0]?.id
    })
    expect(new Set(ids).size).toBe(ids.length)
  })

  test.each(recorders)('keeps its stack, also if %s records the store', (recorder) => {
    const adapter = [json('with=uncaught-bug'), `--recorder=${recorder}`, ...shortRun]
    const { findings, output } = crashTest(adapter)
    expect(output).toMatch(/Violation: .* path.flush is not a function\n.*\n +at .*flushLater .*planted-json/)
    // With the finding listed, the run goes on to record the store.
    expect(crashTest([...adapter, known(findings)]).results.at(-1)?.findings).toMatchObject([
      { id: findings[0]?.id, violation: { stack: expect.stringContaining('flushLater') } },
    ])
  })

  test('of a line protocol program in Node.js is taken from its output', () => {
    const program = join(temporaryDirectory(), 'store.cjs')
    writeFileSync(program, "require('node:fs').fsync(999, (error) => { throw error })")
    expect(crashTest(['--command', `node '${program}'`]).output).toContain('EBADF: bad file descriptor')
  })
})

test('a missing sync is one finding, although the store refuses calls after an error', () => {
  const { results, output } = crashTest([json('with=lazy-file'), '--effort=0.1'])
  const findings = distinctFindings(results).map(({ finding }) => finding)
  expect(findings, output).toMatchObject([{ cause: 'set leaves its write to store/db.json.new unsynced' }])
  // The shrunk history is too short to show which calls write the file.
  const token = `${findings[0]?.replay.split(' ').at(-1)}`
  expect(crashTest([json('with=lazy-file'), '--replay', token]).findings).toMatchObject([
    { id: findings[0]?.id },
  ])
})

test('a race that strikes after recoveries is one finding, which blames no fault', () => {
  // Listed, so that it cannot cancel the run by striking in the first history.
  const args = [
    json('with=no-queue&pauses=0.03'),
    '--fault=power-loss',
    '--effort=0.15',
    seed,
    knownPattern(racePattern),
  ]
  const { status, output, findings } = crashTest(args)
  expect(status, output).toBe(0)
  expect(
    findings.flatMap(({ cause, related }) => [cause, ...related]),
    output,
  ).toContainEqual(expect.stringContaining('depends on chance'))
})

test('a missing sync is named, although the store skips it only by chance', () => {
  const { findings, output } = crashTest([
    json('with=moody-file'),
    '--fault=power-loss',
    '--effort=0.05',
    seed,
  ])
  expect(findings, output).toContainEqual(
    expect.objectContaining({ cause: 'set leaves its write to store/db.json.new unsynced' }),
  )
})

describe('a correct store without close', () => {
  test('passes although it leaves a FileHandle open', () => {
    const env = { ...process.env, NODE_OPTIONS: '--expose-gc' }
    const { status, output } = crashTest([json('with=open-handle'), ...shortRun], env)
    expect(status, output).toBe(0)
  })

  test('passes although its histories together leave more files open than a process may have', () => {
    const command = [
      projectPath('conformance/dist/run/main.js'),
      json('with=open-descriptors'),
      '--effort=0.1',
    ]
    const { status, stdout } = spawnSync(
      'prlimit',
      ['--nofile=400', process.execPath, ...command, '--fault=power-loss', '--seed=1'],
      { encoding: 'utf8' },
    )
    expect(status, stdout).toBe(0)
  })

  test.each(recorders)(
    'passes under %s although it leaves a timer, and is told what that costs',
    (recorder) => {
      const { status, output } = crashTest([json('with=timer'), `--recorder=${recorder}`, ...shortRun])
      expect(status, output).toBe(0)
      expect(output).toMatch(/^warning .* leaves a timer running/m)
    },
  )
})

describe.each(recorders)('recorded by %s, a store that writes outside its directory', (recorder) => {
  function warningsFor(query: string, outside: string, mode = 'power-loss') {
    const adapter = json(`${query}&outside=${encodeURIComponent(outside)}`)
    const { status, output, results } = crashTest([
      adapter,
      `--recorder=${recorder}`,
      `--fault=${mode}`,
      '--effort=0.001',
    ])
    expect(status, output).toBe(0)
    return results.flatMap(({ warnings }) => warnings)
  }

  test.each([
    ['outside-files', 'power-loss'],
    ['outside-descriptor', 'io-errors'],
  ])('gets one warning for %s in mode %s', (feature, mode) => {
    const outside = realpathSync(temporaryDirectory())
    expect(warningsFor(`with=${feature}`, outside, mode)).toEqual([
      expect.stringContaining(`writes outside its directory, for example to ${outside}/`),
    ])
  })

  test('gets none for temporary and volatile files', () => {
    const query = 'with=outside-temporary&with=outside-descriptor&volatile=trace'
    expect(warningsFor(query, temporaryDirectory())).toEqual([])
  })
})
