/** Checks adapters that Node.js cannot load by itself. */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { projectPath } from '../support/command.ts'

const main = projectPath('conformance/dist/run/main.js')
const options = ['--fault=power-loss', '--effort=0.02', '--seed=1']
const node = (...args: string[]) => spawnSync(process.execPath, [...args, ...options], { encoding: 'utf8' })

function project() {
  const directory = temporaryDirectory()
  const write = (name: string, text: string): string => {
    writeFileSync(join(directory, name), text)
    return join(directory, name)
  }
  write(
    'hooks.mjs',
    "export const load = (url, all, next) => next(url, url.endsWith('.tsx') ? { format: 'module' } : all)",
  )
  write('package.json', '{ "type": "module" }')
  const store = new URL('../stores/planted-journal.mjs?bug=lazy-set', import.meta.url)
  return {
    loader: write('my loader.mjs', "(await import('node:module')).register('./hooks.mjs', import.meta.url)"),
    adapter: write('my store.tsx', `export { default } from '${store}'`),
    // No version of Node.js strips an enum by default.
    typed: write('store.ts', `enum Unused {}\nexport { default } from '${store}'`),
    // Nor does any resolve the name of a compiled file to its source.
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
  const command = replay.replace('npx holdfast-conformance', `node '${main}'`)
  expect(spawnSync(command, { shell: true, encoding: 'utf8' }).stdout).toContain(cause)
})

test('a loader that children cannot inherit is not blamed on the store', () => {
  const { runner, adapter } = project()
  expect(node(runner, adapter)).toMatchObject({
    status: 2,
    stderr: expect.stringContaining('in a child process'),
  })
})

test.each(['typed', 'ordinary'] as const)('advises tsx for the %s adapter, and the advice works', (name) => {
  const typed = project()[name]
  const { status, stderr } = node(main, typed)
  expect(status).toBe(2)
  const [, advised] = /NODE_OPTIONS='(.*)'/.exec(stderr) ?? []
  const env = { ...process.env, NODE_OPTIONS: advised }
  const { stdout } = spawnSync(process.execPath, [main, typed, ...options], { env, encoding: 'utf8' })
  expect(stdout).toContain('set leaves its write to store/journal unsynced')
})

test.each([
  ['advises tsx if a TypeScript file has the name of a missing import', 'store.js', true],
  ['does not advise tsx for any other missing import', 'typo.js', false],
])('%s', (_, name, isAdvised) => {
  const adapter = join(dirname(project().typed), 'adapter.mjs')
  writeFileSync(adapter, `export { default } from './${name}'`)
  const { status, stderr } = node(main, adapter)
  expect([status, stderr.includes('--import tsx')], stderr).toEqual([2, isAdvised])
})
