/** Follows the README of `examples/acceptor`, in a project that has the packed tarball. */
import { execFileSync, spawnSync } from 'node:child_process'
import * as fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { read, root } from '../../support/document-examples.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const { scripts, dependencies, version } = JSON.parse(read('package.json'))
const readme = read('examples/acceptor/README.md')
const [, cutPower = ''] = /^```sh\n(.*)\n```$/m.exec(readme) ?? []
const [, earlyReply = ''] = /^```js\n(.*)\n```$/m.exec(readme) ?? []

let project: string
const installed = (name: string): string => join(project, 'node_modules', name)

function shell(cwd: string, command: string) {
  const env = { ...process.env, NO_COLOR: '1' }
  const { status, stdout, stderr } = spawnSync(command, { cwd, env, shell: true, encoding: 'utf8' })
  return { status, output: stdout + stderr }
}

beforeAll(() => {
  project = fs.mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  fs.writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
  const flags = ['--silent', '--ignore-scripts', '--pack-destination', project]
  execFileSync('npm', ['pack', ...flags], { cwd: root })
  fs.mkdirSync(installed('holdfast'), { recursive: true })
  const tarball = join(project, `holdfast-${version}.tgz`)
  execFileSync('tar', ['xzf', tarball, '-C', installed('holdfast'), '--strip-components=1'])
  for (const name of [...Object.keys(dependencies), 'vitest', 'fast-check', 'prom-client'])
    fs.symlinkSync(join(root, 'node_modules', name), installed(name))
  fs.cpSync(join(root, 'node_modules/.bin'), installed('.bin'), { recursive: true, verbatimSymlinks: true })
  return () => fs.rmSync(project, { recursive: true })
})

/** Copies the example out of the package, optionally with another body of `#reply`. */
function copyExample(reply?: string): string {
  const directory = temporaryDirectory(project)
  fs.cpSync(installed('holdfast/examples/acceptor'), directory, { recursive: true })
  const file = join(directory, 'acceptor.ts')
  if (reply)
    fs.writeFileSync(file, fs.readFileSync(file, 'utf8').replace('return this.storage.batch(work)', reply))
  return directory
}

test.each([
  // Without the build, which would replace files that other tests are loading.
  ['with npm run example', () => shell(root, `npx ${scripts.example.split(' && ').at(-1)} acceptor`)],
  ['in a copy', () => shell(copyExample(), 'npx vitest run')],
])('its tests pass %s', (_, run) => {
  const { status, output } = run()
  expect(status, output).toBe(0)
  expect(output).toContain('5 passed (5)')
})

test('a reply before the flush fails the property, which prints its seed', () => {
  const { status, output } = shell(copyExample(earlyReply), 'npx vitest run -t "synced writes"')
  expect(status, output).toBe(1)
  expect(output).toMatch(/seed: -?\d+.*Counterexample: .*to deep equally contain/s)
})

test('it survives the power failures of the documented command', () => {
  const { status, output } = shell(copyExample(), cutPower)
  expect(status, output).toBe(0)
  expect(output).toMatch(/^acceptor +passed \([1-9]/m)
})

test('that command finds a reply before the flush too', () => {
  const { status, output } = shell(copyExample(earlyReply), `${cutPower} --bail`)
  expect(status, output).toBe(1)
  expect(output).toMatch(/^FAILED: \d+ finding/m)
})
