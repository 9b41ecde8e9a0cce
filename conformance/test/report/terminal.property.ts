/** Text from a store stays text, in a terminal and in a shell. */
import { execFileSync, spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { needs } from '../../../test/support/needs.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import {
  formatAnnouncement,
  formatProblems,
  formatText,
  formatWarning,
  Progress,
  type TestResult,
} from '../../src/report/index.ts'
import { listCrashTests } from '../../src/run/crash-tests.ts'
import { formatContainerCommand, formatReplayCommand, parseOptions } from '../../src/run/options.ts'
import { projectPath } from '../support/command.ts'

const unsafe = /[^\P{Cc}\n]|[\p{Cf}\p{Zl}\p{Zp}]/u

const text = fc
  .array(
    fc.constantFrom(...'\x1b\x07\x7f\x9b\r\n\t\u202e\u2028\u{e0041}\'"`$\\!%-* é1', '\x1b[2J', '$(echo a)'),
    {
      minLength: 1,
      maxLength: 8,
    },
  )
  .map((parts) => parts.join(''))

const resultWith = (name: string): TestResult => ({
  id: 'power-loss log',
  storage: name,
  kind: 'log',
  recorder: { name: 'strace', reason: name },
  outcome: 'failed',
  counts: {},
  seconds: 0,
  warnings: [],
  findings: [undefined, name].map((known, at) => ({
    id: `${at}`,
    known,
    cause: name,
    related: [name],
    directory: name,
    violation: { rule: 'lost', text: name },
    trace: [
      { kind: 'power failure', text: name },
      { kind: 'change', fate: 'lost', text: name },
    ],
    entries: [],
    severity: 0,
    occurrences: 1,
    fileSystems: ['posix'],
    replay: '',
  })),
})

function formatAll(result: TestResult): string {
  const written: string[] = []
  const progress = new Progress({ write: (line) => written.push(line) }, new Map())
  for (const finding of result.findings)
    progress.announce(formatAnnouncement(result, { ...finding, cause: finding.id + finding.cause }))
  for (const warning of result.warnings) progress.announce(formatWarning(result, warning))
  progress.stop()
  return [
    ...written,
    formatProblems(result),
    formatText({ results: [result], warnings: [], notes: [], host: {} }),
  ].join('')
}

test('a report has no control character, and a name adds no line to it', async () => {
  const countLines = (name: string) => formatAll(resultWith(name)).split('\n').length
  const property = fc.property(text, (name) => {
    expect(formatAll({ ...resultWith(name), reason: name, warnings: [name] })).not.toMatch(unsafe)
    expect(countLines(name)).toBe(countLines('plain'))
  })
  await fc.assert(property, propertyParameters(100))
})

test('a shell passes on the words of a printed command unchanged', async () => {
  needs('a POSIX shell')
  const run = (command: string): string[] =>
    execFileSync('sh', ['-c', `npx() { printf '%s\\0' "$@"; }; docker() { npx "$@"; }; ${command}`], {
      encoding: 'utf8',
    })
      .split('\0')
      .slice(0, -1)
  const property = fc.property(text, text, (workload, check) => {
    const replay = formatReplayCommand({ workload, check }, 'token')
    const container = formatContainerCommand({ workload, check })
    expect(replay + container).not.toMatch(unsafe)
    // An interactive shell would expand it from its history.
    expect(container).not.toMatch(/(?<!"')!/)
    const inContainer =
      run(container)
        .at(-1)
        ?.replace(/^.*? && npx /, 'npx ') ?? ''
    for (const command of [replay, inContainer])
      expect(parseOptions(run(command).slice(2))).toMatchObject({ workload, check })
  })
  await fc.assert(property, propertyParameters(30))
})

test('the command and listCrashTests escape the message of an error', async () => {
  const adapter = join(temporaryDirectory(), 'adapter.mjs')
  writeFileSync(adapter, "throw new Error('a\\x1b[2Jb')")
  const { stderr } = spawnSync(process.execPath, [projectPath('conformance/dist/run/main.js'), adapter])
  expect(String(stderr)).toContain('a\\u001b[2Jb')
  const error = await listCrashTests(pathToFileURL(adapter)).catch((thrown) => thrown)
  expect(error.message).toContain('a\\u001b[2Jb')
  expect(error.stack + error.cause.stack).not.toMatch(unsafe)
})

test('only terminal.ts writes text to the standard streams', () => {
  const root = projectPath('conformance/src')
  const writers = readdirSync(root, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.ts'))
    .filter((path) => /std(out|err)\.write\((?!'')|console\./.test(readFileSync(join(root, path), 'utf8')))
  // `main.ts` prints a fixed message before it can import anything.
  expect(writers.map((path) => basename(path)).filter((name) => name !== 'main.ts')).toEqual(['terminal.ts'])
})
