/** Packs a release once, and checks its tarballs. */

import { execFileSync, spawnSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { beforeAll, expect } from 'vitest'
import { bothEnginesTest as test } from '../../cluster/test/engines/engine-test.ts'
import { documentedOutput, read, root, run, snippets } from '../support/document-examples.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const packages = ['holdfast', 'holdfast-cluster']
const { version } = JSON.parse(read('package.json'))

/** Holds the tarballs, and has them unpacked in its `node_modules`. */
let project: string
const tarball = (name: string): string => `${name}-${version}.tgz`
const installed = (name: string): string => join(project, 'node_modules', name)

beforeAll(() => {
  project = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
  execFileSync(join(root, 'scripts/pack-release.sh'), ['--untagged', project])
  for (const name of packages) {
    mkdirSync(installed(name), { recursive: true })
    execFileSync('tar', ['xzf', tarball(name), '-C', installed(name), '--strip-components=1'], {
      cwd: project,
    })
  }
  for (const name of readdirSync(join(root, 'node_modules')))
    if (!packages.includes(name)) symlinkSync(join(root, 'node_modules', name), installed(name))
  return () => rmSync(project, { recursive: true })
}, 600_000)

function expectSuccess(tool: string, ...args: string[]): void {
  const { status, stdout, stderr } = spawnSync(installed(`.bin/${tool}`), args, {
    cwd: project,
    encoding: 'utf8',
  })
  expect(status, stdout + stderr).toBe(0)
}

const manifestOf = (name: string) => JSON.parse(readFileSync(join(installed(name), 'package.json'), 'utf8'))

test.each(packages)('the manifest and the types of %s pass their linters', (name) => {
  expectSuccess('publint', 'run', tarball(name), '--strict')
  expectSuccess('attw', tarball(name), '--profile', 'esm-only')
})

test('the cluster needs exactly this version of the toolkit', () => {
  expect(manifestOf('holdfast-cluster').peerDependencies.holdfast).toBe(version)
})

test('the cluster does not download the toolkit, but asks for its tarball', () => {
  const name = 'holdfast-cluster'
  const cwd = temporaryDirectory()
  writeFileSync(join(cwd, 'package.json'), '{}')
  // With an empty cache, any download fails, so the dependencies other than the toolkit come from folders.
  const folders = Object.keys(manifestOf(name).dependencies ?? {}).map((other) =>
    join(root, 'node_modules', other),
  )
  const options = ['--offline', '--ignore-scripts', '--cache', temporaryDirectory()]
  execFileSync('npm', ['install', ...options, ...folders, join(project, tarball(name))], { cwd })
  expect(existsSync(join(cwd, 'node_modules/holdfast'))).toBe(false)
  expect(
    spawnSync(join(cwd, 'node_modules/.bin', name), ['--help'], { cwd, encoding: 'utf8' }),
  ).toMatchObject({
    status: 3,
    stdout: '',
    stderr: expect.stringContaining(`"npm install ./vendor/${tarball('holdfast')}"`),
  })
})

test.each([
  ['README.md', ['holdfast']],
  ['cluster/docs/guide.md', ['holdfast', 'holdfast-cluster']],
])('the examples of %s run in a project that has only %j', (page, names) => {
  const directory = temporaryDirectory()
  const modules = join(directory, 'node_modules')
  for (const name of names) cpSync(installed(name), join(modules, name), { recursive: true })
  for (const name of [...Object.keys(manifestOf('holdfast').dependencies), 'fast-check', 'prom-client'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name))
  expect(snippets(page).length).toBeGreaterThan(1)
  for (const [at, code] of snippets(page).entries()) {
    mkdirSync(join(directory, `${at}`))
    expect(run(code, join(directory, `${at}`))).toMatchObject({
      status: 0,
      stdout: documentedOutput(page, code) ?? '',
      stderr: '',
    })
  }
})

test.each(packages)('%s has no script that npm would warn about on installation', (name) => {
  const { scripts = {} } = manifestOf(name)
  expect(['preinstall', 'install', 'postinstall', 'prepare'].filter((script) => script in scripts)).toEqual(
    [],
  )
})

test.each([
  ['nodenext', 'nodenext'],
  ['bundler', 'esnext'],
])('the type declarations are self-contained with %s resolution', (moduleResolution, module) => {
  const imports = packages
    .flatMap((name) => Object.keys(manifestOf(name).exports).map((entry) => entry.replace('.', name)))
    .filter((entry) => !entry.endsWith('/package.json'))
    .map((entry, at) => `export * as entry${at} from '${entry}'`)
  const compilerOptions = {
    module,
    moduleResolution,
    strict: true,
    skipLibCheck: false,
    target: 'es2022',
    lib: ['es2023', 'esnext.disposable'],
    types: ['node'],
  }
  writeFileSync(join(project, 'consumer.mts'), imports.join('\n'))
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['consumer.mts'] }))
  expectSuccess('tsc', '--noEmit')
})

test('the crash-test tutorial fails, passes after its fix, and finds the bugs of its last step', () => {
  const directory = join(project, 'crash-test')
  cpSync(join(installed('holdfast'), 'examples/crash-test'), directory, { recursive: true })
  writeFileSync(join(directory, 'package.json'), '{ "type": "module" }')
  const runWith = (store: string) => {
    writeFileSync(join(directory, 'store.ts'), store)
    return spawnSync(process.execPath, ['main.ts'], { cwd: directory, encoding: 'utf8' })
  }
  const original = readFileSync(join(directory, 'store.ts'), 'utf8')
  expect(runWith(original).stderr).toMatch(/Counterexample: .*"put".*"(power failure|interrupted put)"/)

  const tutorial = readFileSync(join(directory, 'README.md'), 'utf8')
  const [, context = '', added = ''] = /^```diff\n (.*\n)\+(.*\n)```$/m.exec(tutorial) ?? []
  const fixed = original.replace(context, context + added)
  expect(runWith(fixed)).toMatchObject({ status: 0, stderr: '' })

  for (const [correct, wrong] of [
    ['await file.flush()', ''],
    ['await file.truncate(0)', ''],
    ['writeFully(file, ', 'file.write('],
  ] as const)
    expect(runWith(fixed.replace(correct, wrong)).stderr, correct).toContain('Counterexample')
})

/** Returns the GitHub anchors of a page's headings. */
function anchorsIn(path: string): string[] {
  return Array.from(readFileSync(path, 'utf8').matchAll(/^#+ (.*)$/gm), ([, heading = '']) =>
    heading
      .toLowerCase()
      .replace(/[^\w\- ]/g, '')
      .replaceAll(' ', '-'),
  )
}

test.each(packages)('all links work inside the tarball of %s', (name) => {
  const links = readdirSync(installed(name), { recursive: true, encoding: 'utf8' })
    .filter((page) => page.endsWith('.md'))
    .map((page) => join(installed(name), page))
    .flatMap((page) =>
      Array.from(
        readFileSync(page, 'utf8').matchAll(/\]\(([^)#:]*)(?:#([^)]*))?\)/g),
        ([, file, anchor]) => ({
          page,
          target: file ? join(page, '..', file) : page,
          anchor,
        }),
      ),
    )
  const broken = links.filter(
    ({ target, anchor }) =>
      !target.startsWith(`${installed(name)}/`) ||
      !existsSync(target) ||
      (anchor !== undefined && !anchorsIn(target).includes(anchor)),
  )
  expect(links.length).toBeGreaterThan(0)
  expect(broken).toEqual([])
})

test('the documentation site has the reference, the guides and their pictures', () => {
  const site = `holdfast-docs-${version}`
  execFileSync('tar', ['-xzf', `${site}.tar.gz`], { cwd: project })
  const page = (name: string): string => readFileSync(join(project, site, name), 'utf8')
  expect(page('index.html')).toContain('href="documents/docs_README.html"')
  expect(page('classes/holdfast_raft.RaftStorage.html')).toContain('saveSync')
  expect(page('documents/docs_log.html')).toContain('src="../media/indexes.svg"')
  expect(page('media/indexes.svg')).toBe(read('docs/pictures/indexes.svg'))
})
