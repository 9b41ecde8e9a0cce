/** Follows the tutorial in docs/crash-tests.md by writing its code blocks to files and running them. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { namedSnippet, read, root } from '../document-examples.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

const pageName = 'docs/crash-tests.md'
const page = read(pageName)

/** The code blocks that start with a file name comment, in page order. */
const files = Array.from(
  page.matchAll(/^```js\n\/\/ ([\w.-]+).*\n([\s\S]*?)^```$/gm),
  ([, name = '', code = '']) => ({
    name,
    code,
  }),
)

function project(): { write: (name: string, version?: number) => void; run: (...args: string[]) => string } {
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'node_modules'))
  for (const [name, target] of [
    ['holdfast', '.'],
    ['holdfast-conformance', 'conformance'],
    ['vitest', 'node_modules/vitest'],
  ] as const)
    symlinkSync(join(root, target), join(directory, 'node_modules', name))
  return {
    write(name, version = 0) {
      const code = files.filter((file) => file.name === name)[version]?.code ?? namedSnippet(pageName, name)
      writeFileSync(join(directory, name), code)
    },
    run(...args) {
      const { status, stdout, stderr } = spawnSync(process.execPath, args, {
        cwd: directory,
        encoding: 'utf8',
      })
      return `${stdout}${stderr}exit code ${status}`
    },
  }
}

const command = join(root, 'conformance/dist/run/main.js')
const crash = [command, './my-adapter.mjs', '--fault', 'power-loss', '--seed', '1', '--effort']

test('the naive store fails as documented, and its token reproduces the failure', () => {
  const { write, run } = project()
  write('my-store.mjs')
  write('my-adapter.mjs')
  const output = run(...crash, '0.2')
  const [, report = 'none'] = /^Its findings include:\n\n```\n([\s\S]*?)^```$/m.exec(page) ?? []
  expect(output).toContain(report)
  expect(output).toMatch(/exit code 1$/)
  const [, token = ''] = /--replay (\S+)/.exec(report) ?? []
  expect(run(command, './my-adapter.mjs', '--replay', token)).toContain(report)
})

test('the fixed store passes', () => {
  const { write, run } = project()
  write('my-store.mjs', 1)
  write('my-adapter.mjs')
  expect(run(...crash, '0.1')).toMatch(/exit code 0$/)
})

test.each([
  ['node.test.mjs', ['--test', '--test-name-pattern=power-loss', 'node.test.mjs']],
  ['vitest.test.mjs', ['node_modules/vitest/vitest.mjs', 'run', '-t', 'power-loss', 'vitest.test.mjs']],
])('the %s example fails with the report', (name, args) => {
  const { write, run } = project()
  for (const file of ['my-store.mjs', 'my-adapter.mjs', name]) write(file)
  const output = run(...args)
  expect(output).toContain('open failed')
  expect(output).toMatch(/exit code 1$/)
})

test.each(['log-adapter.mjs', 'machine-adapter.mjs'])('%s passes', (name) => {
  const { write, run } = project()
  write(name)
  expect(run(command, `./${name}`, '--fault', 'power-loss', '--seed', '1', '--effort', '0.1')).toMatch(
    /exit code 0$/,
  )
})
