/** Checks adapters that Node.js cannot load by itself. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { newProject } from '../../../test/support/document-examples.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { projectPath } from '../support/command.ts'

const main = projectPath('conformance/dist/run/main.js')
const options = ['--fault=power-loss', '--effort=0.02', '--seed=1']
const node = (...args: string[]) => spawnSync(process.execPath, [...args, ...options], { encoding: 'utf8' })

function project(type?: string) {
  const directory = temporaryDirectory()
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text)
    return join(directory, name)
  }
  write(
    'hooks.mjs',
    "export const load = (url, all, next) => next(url, url.endsWith('.tsx') ? { format: 'module' } : all)",
  )
  write('package.json', JSON.stringify({ type }))
  const store = new URL('../stores/planted-journal.mjs?bug=lazy-set', import.meta.url)
  write('planted.mjs', `export { default } from '${store}'`)
  // No version of Node.js strips an enum by default, or resolves the name of a compiled file to its source.
  write('store.ts', "enum Unused {}\nexport { default } from './planted.mjs'")
  return {
    loader: write(
      'my loader.mjs',
      "(await import('node:module')).registerHooks(await import('./hooks.mjs'))",
    ),
    adapter: write('my store.tsx', `export { default } from '${store}'`),
    ordinary: write('adapter.ts', "export { default } from './store.js'"),
    runner: write('runner.mjs', `await import('./my loader.mjs'); await import('${main}')`),
  }
}

test('child processes and the replay command use the loader', () => {
  const { loader, adapter } = project()
  const { stdout } = node('--import', loader, main, adapter)
  const cause = 'set leaves its write to store/journal unsynced'
  expect(stdout).toContain(cause)
  const [, replay = ''] = /Replay: (.*)/.exec(stdout) ?? []
  const command = replay.replace('npx --no-install holdfast-conformance', `node '${main}'`)
  expect(spawnSync(command, { shell: true, encoding: 'utf8' }).stdout).toContain(cause)
})

test('a loader that children cannot inherit is not blamed on the store', () => {
  const { runner, adapter } = project()
  expect(node(runner, adapter)).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('in a child process'),
  })
})

describe.each(['module', 'commonjs', undefined])('in a package of the type %s', (type) => {
  test('an ordinary TypeScript adapter loads by itself, and keeps the node recorder', () => {
    const { ordinary } = project(type)
    const { stdout, stderr } = node(main, ordinary)
    expect(stdout, stderr).toContain('set leaves its write to store/journal unsynced')
    expect(stdout).toMatch(/^recorder +power-loss: node$/m)
  })

  // A second copy of the toolkit would have error classes of its own.
  test('a TypeScript adapter shares its packages with the tests', () => {
    const cwd = newProject()
    writeFileSync(join(cwd, 'package.json'), JSON.stringify({ type }))
    writeFileSync(
      join(cwd, 'adapter.ts'),
      `import { openLog } from 'holdfast'
      import { logAdapter } from 'holdfast/conformance/holdfast'
      export default logAdapter('log', (directory: string, options) => openLog(directory, { ...options, create: true }))`,
    )
    const { status, stdout, stderr } = node(main, join(cwd, 'adapter.ts'), '--kind=log')
    expect(status, stdout + stderr).toBe(0)
  })
})

test('an exported variable changes for its importers, as in JavaScript', () => {
  const directory = dirname(project().ordinary)
  writeFileSync(
    join(directory, 'flag.ts'),
    'export let isSet = false\nexport const set = () => { isSet = true }',
  )
  writeFileSync(
    join(directory, 'live.ts'),
    "import { isSet, set } from './flag.js'\nif (!isSet) set()\nthrow new Error(`isSet is ` + isSet)",
  )
  expect(node(main, join(directory, 'live.ts')).stderr).toContain('isSet is true')
})

test('a CommonJS package has the names that it adds as it runs', () => {
  const directory = dirname(project().ordinary)
  mkdirSync(join(directory, 'node_modules/extra'), { recursive: true })
  const files = {
    'node_modules/extra/index.js': "Object.assign(module.exports, { name: 'found' })",
    'all.ts': "export * from 'extra'",
    'names.ts': `import whole, { name } from 'extra'
      import * as all from './all.js'
      throw new Error([name, whole.name, all.name, (await import('extra')).name].join())`,
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text)
  expect(node(main, join(directory, 'names.ts')).stderr).toContain('adapter: found,found,found,found')
})

test('a CommonJS package has its default export, also if something has loaded it before', () => {
  const directory = dirname(project().ordinary)
  for (const name of ['outer', 'inner']) mkdirSync(join(directory, 'node_modules', name), { recursive: true })
  const files = {
    'node_modules/outer/index.js': "module.exports = { name: require('inner').name }",
    'node_modules/inner/index.js': "module.exports = { name: 'found' }",
    'other.ts': "import outer from 'outer'\nexport const name = outer.name, state = {}",
    'again.ts': "export { state } from './other.js'",
    'defaults.ts': `import outer from 'outer'
      import inner from 'inner'
      import { name, state } from './other.js'
      import { createRequire } from 'node:module'
      const [late, again] = [await import('outer'), await import('./again.js')]
      if (createRequire(import.meta.url)('./other.ts').state !== state) throw new Error('evaluated twice')
      throw new Error([outer.name, inner.name, name, late.default.name, again.state === state].join())`,
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text)
  expect(node(main, join(directory, 'defaults.ts')).stderr).toContain('adapter: found,found,found,found,true')
})

test.each(['old.ts', 'old.mjs'])('%s is told not to install holdfast-conformance', (name) => {
  const adapter = join(dirname(project().ordinary), name)
  writeFileSync(adapter, "export { defineAdapter } from 'holdfast-conformance'")
  expect(node(main, adapter).stderr).toContain("Import from 'holdfast/conformance'")
})

test.each([
  ['advises a rename if a JavaScript adapter imports TypeScript', 'store.js', true],
  ['does not advise that for any other missing import', 'typo.js', false],
])('%s', (_, name, isAdvised) => {
  const adapter = join(dirname(project().ordinary), 'adapter.mjs')
  writeFileSync(adapter, `export { default } from './${name}'`)
  const { status, stderr } = node(main, adapter)
  expect([status, stderr.includes('a name that ends in .ts')], stderr).toEqual([2, isAdvised])
})
