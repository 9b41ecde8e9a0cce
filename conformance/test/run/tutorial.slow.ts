/** Follows the tutorial in docs/conformance.md by writing its code blocks to files and running them. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { examples, newProject, read, root, toJavaScript } from '../../../test/support/document-examples.ts'

const page = 'docs/conformance.md'

/** The files are compiled, so their names change wherever they appear. */
const renamed = (text: string): string => text.replace(/\.ts\b/g, '.js')

/** The tutorial needs Node.js alone, so strace must be out of reach. */
const env = { ...process.env, PATH: '/nowhere' }

/** Creates a project with the page's files, and returns a function that runs Node there. */
function project(store: 'naive' | 'fixed'): (...args: string[]) => string {
  const cwd = newProject()
  // The page has two versions of the store, and the one that is written last counts.
  for (const { file = '', code } of store === 'fixed' ? examples(page) : examples(page).toReversed())
    writeFileSync(join(cwd, renamed(file)), renamed(toJavaScript(code)))
  return (...args) => {
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd, env, encoding: 'utf8' })
    return `${stdout}${stderr}exit code ${status}`
  }
}

const command = join(root, 'conformance/dist/run/main.js')
const powerLoss = ['--fault', 'power-loss', '--seed', '1', '--effort']

test('the naive store fails as documented, and its token reproduces the failure', () => {
  const run = project('naive')
  const output = run(command, './my-adapter.js', ...powerLoss, '0.2')
  const [, report = 'none'] = /^Its findings include:\n\n```\n(.*?)^```$/ms.exec(renamed(read(page))) ?? []
  // Which history shows the finding first depends on the seed.
  expect(output).toContain(report.split('\n').slice(0, 3).join('\n'))
  expect(output).toMatch(/exit code 1$/)
  const [, token = ''] = /--replay (\S+)/.exec(report) ?? []
  expect(run(command, './my-adapter.js', '--replay', token)).toContain(report)
})

test('the fixed store passes', () => {
  expect(project('fixed')(command, './my-adapter.js', '--seed', '1', '--effort', '0.1')).toMatch(
    /exit code 0$/,
  )
})

test('the test runner fails with the report', () => {
  const output = project('naive')('--test', '--test-name-pattern=power-loss', 'crash.test.js')
  expect(output).toContain('open failed')
  expect(output).toMatch(/exit code 1$/)
})

test('the adapter for a LogStore passes', () => {
  expect(project('fixed')(command, './log-adapter.js', ...powerLoss, '0.1')).toMatch(/exit code 0$/)
})
