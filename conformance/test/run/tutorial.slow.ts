/** Follows the guides to the crash tests by writing their code blocks to files as they are, and running them. */
import { spawnSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { examples, newProject, read, root } from '../../../test/support/document-examples.ts'
import { testSeed } from '../../../test/support/property-parameters.ts'

const pages = [
  'conformance',
  'crash-tests/adapters',
  'crash-tests/reports',
  'crash-tests/known-findings',
].map((name) => `docs/${name}.md`)
const text = pages.map(read).join('')

/** Returns the first block whose text starts like `pattern`. */
const block = (pattern: string): string =>
  new RegExp(`^\`\`\`.*\\n(${pattern}[^]*?)^\`\`\`$`, 'm').exec(text)?.[1] ?? `no block with ${pattern}`

/** The first page needs Node.js alone, so strace must be out of reach. */
const env = { PATH: '/nowhere', NO_COLOR: '1' }
const programs: Readonly<Record<string, string>> = {
  'holdfast-conformance': join(root, 'conformance/dist/run/main.js'),
  vitest: join(root, 'node_modules/vitest/vitest.mjs'),
}

/**
 * Creates a project with the pages' files. Its `npx` runs one of their command lines, with further options.
 */
function project(edit = (code: string) => code) {
  const cwd = newProject()
  for (const { file = '', code } of pages.flatMap(examples)) writeFileSync(join(cwd, file), edit(code))
  function npx(command: string, ...options: string[]): string {
    const [name = '', ...args] = command
      .trim()
      .replace(/^npx (--no-install )?/, '')
      .split(' ')
    const words = [programs[name] ?? name, ...args, ...options]
    const { status, stdout, stderr } = spawnSync(process.execPath, words, { cwd, env, encoding: 'utf8' })
    return `${stdout}${stderr}exit code ${status}`
  }
  return { cwd, npx }
}

const withoutSync = (code: string): string => code.replace(/.*Delete this line.*/, '')
const [fixedSeed = '', randomSeed = ''] = block('on:').match(/(?<=run: )npx .*/g) ?? []
const command = 'npx --no-install holdfast-conformance ./my-adapter.ts'
const powerLoss = ['--fault=power-loss', '--seed=1', '--effort=0.1']

test('the log passes both jobs of the workflow, and reaches a new segment', () => {
  const { npx } = project()
  const output = npx(fixedSeed)
  expect(output).toMatch(/Tests +2 passed.*exit code 0$/s)
  expect(output.match(/the store never .*? a file/g)).toEqual([
    'the store never renamed, deleted, or truncated a file',
  ])
  expect(npx(randomSeed.replace('"$RANDOM"', `${Math.abs(testSeed)}`), '--effort=0.1')).toMatch(
    /exit code 0$/,
  )
})

test('without its sync, the log fails as documented, also in the test runner', () => {
  const { npx } = project((code) =>
    withoutSync(code).replace('import.meta.url))', 'import.meta.url), { effort: 0.1 })'),
  )
  const report = block('my log: ')
  const [, replay = ''] = /Replay: (.*)/.exec(report) ?? []
  expect(npx(replay)).toContain(report)
  // Which history shows the finding first depends on the effort.
  const output = npx(fixedSeed, '-t', 'power-loss')
  expect(output).toContain(report.split('\n').slice(0, 3).join('\n'))
  expect(output).toMatch(/exit code 1$/)
})

test('if its adapter ignores segmentBytes, that log passes with the documented note', () => {
  const { npx } = project((code) => withoutSync(code).replace('(directory, segmentBytes)', '(directory)'))
  const output = npx(command, ...powerLoss)
  expect(output).toContain(block('note '))
  expect(output).toMatch(/exit code 0$/)
})

test('the command writes the documented baseline for that log', () => {
  const { cwd, npx } = project(withoutSync)
  expect(npx(block(`${command} --known`), '--seed=1', '--effort=0.1')).toMatch(/exit code 0$/)
  const written = readFileSync(join(cwd, 'known.json'), 'utf8')
  const documented = block('{')
    .replace(/"a link.*"/, '""')
    .replace('"effort": 1', '"effort": 0.1')
  expect(JSON.parse(written)).toEqual(JSON.parse(documented))
})

test('the baseline that 0.1.0 wrote for that log still passes', () => {
  const known = join(root, 'conformance/test/run/baselines-0.1.0/guide.json')
  expect(project(withoutSync).npx(command, `--known=${known}`)).toMatch(
    /0 new findings and 1 known.*exit code 0$/s,
  )
})

test('the key-value store fails, and the report says how to replace a file', () => {
  const output = project().npx('npx --no-install holdfast-conformance ./json-adapter.ts', ...powerLoss)
  expect(output).toMatch(/Help: .* Never rewrite a file in place.*exit code 1$/s)
})

test('the adapter for a LogStore passes', () => {
  expect(project().npx('npx --no-install holdfast-conformance ./holdfast-adapter.ts', ...powerLoss)).toMatch(
    /exit code 0$/,
  )
})
