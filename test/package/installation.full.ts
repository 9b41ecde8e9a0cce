/**
 * Installs the last commit as the READMEs say, with the newest packages that the registry has for this version of
 * Node.js. The examples then run in a second checkout of the project, as they do in a user's CI. Also
 * installs it from a tarball and from a git URL, with each package manager.
 */
import { spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { beforeAll, describe, expect, test } from 'vitest'
import { bothEnginesTest } from '../../cluster/test/engines/engine-test.ts'
import { documentedOutput, documents, examples, read, root, snippets } from '../support/document-examples.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

/** `npm run` puts the commands of this repository on the path, and a user does not have those. */
const searchPath = process.env['PATH']?.split(delimiter).filter((folder) => !folder.includes('node_modules'))
const env = { ...process.env, PATH: searchPath?.join(delimiter), NODE_PATH: undefined }

function shell(cwd: string, script: string, expectedStatus = 0) {
  const result = spawnSync('sh', ['-ec', script], { cwd, env, encoding: 'utf8' })
  expect(result.status, `${script}\n${result.stdout}${result.stderr}`).toBe(expectedStatus)
  return result
}

/** Follows the section "Install" of a page, commits the project, and returns a second checkout of it. */
function install(page: string, home: string): string {
  const [section = ''] = /^## Install$.*?^## /ms.exec(read(page)) ?? []
  const [inClone = '', inProject = ''] = Array.from(
    section.matchAll(/^```sh\n(.*?)^```$/gms),
    ([, code]) => code,
  )
  const [clone, project, checkout] = [join(home, 'holdfast'), join(home, 'project'), join(home, 'checkout')]
  shell(home, `git clone '${root}' holdfast && git init project`)
  shell(clone, inClone)

  writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
  writeFileSync(join(project, '.gitignore'), 'node_modules\n*.tgz\n')
  mkdirSync(join(project, 'vendor'))
  for (const name of readdirSync(clone))
    if (name.endsWith('.tgz')) cpSync(join(clone, name), join(project, 'vendor', name))
  shell(project, inProject)
  shell(project, 'git -c user.name=user -c user.email=user@example.com commit --no-gpg-sign -m Install')

  shell(home, 'git clone project checkout')
  for (const directory of [clone, project]) rmSync(directory, { recursive: true })
  // The usual cache would supply a tarball that the checkout lacks.
  shell(checkout, 'npm ci --cache ../empty-cache')
  return checkout
}

function expectDocumentedOutput(directory: string, page: string, code: string): void {
  writeFileSync(join(directory, 'example.ts'), code)
  expect(shell(directory, 'node example.ts').stdout).toBe(documentedOutput(page, code) ?? '')
}

/** Runs them one after the other in the same directory, as a reader does. */
function expectExamplesToRun(project: string, page: string): void {
  expect(snippets(page)).not.toEqual([])
  for (const code of snippets(page)) expectDocumentedOutput(project, page, code)
}

/** Copies the files of the guide to the crash tests into a new folder of the project. */
function copyAdapters(project: string, edit = (code: string) => code): string {
  const directory = temporaryDirectory(project)
  for (const { file, code } of ['docs/conformance.md', 'docs/crash-tests/adapters.md'].flatMap(examples))
    if (file) writeFileSync(join(directory, file), edit(code))
  return directory
}

function expectCrashTestsToFindBug(project: string): void {
  const directory = copyAdapters(project, (code) => code.replace(/.*Delete this line.*/, ''))
  const [command = ''] = /^npx --no-install holdfast-conformance .*/m.exec(read('README.md')) ?? []
  expect(shell(directory, command, 1).stdout).toContain('Replay:')
  expect(readdirSync(directory)).toContain('findings.html')
}

const otherPackagesIn = (code: string): string[] =>
  code.match(/(?<= from ')(?!holdfast|node:|\.)[^']+/g) ?? []

describe('the toolkit and the crash tests', () => {
  let project: string
  beforeAll(() => {
    const home = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
    project = install('docs/installation.md', home)
    return () => rmSync(home, { recursive: true })
  })

  test('run the examples of the README', () => expectExamplesToRun(project, 'README.md'))

  test("find the bug of the guide's first adapter", () => expectCrashTestsToFindBug(project))

  test('find the bug of the crash-test tutorial', () => {
    const directory = temporaryDirectory(project)
    cpSync(join(project, 'node_modules/holdfast/examples/crash-test'), directory, { recursive: true })
    expect(shell(directory, 'node main.ts', 1).stderr).toMatch(/Counterexample: .*"put".*AssertionError/s)
  })

  test('run the complete programs, once they are copied as the guide says', () => {
    const [, script = ''] = /^```sh\n(.*?)^```$/ms.exec(read('docs/README.md')) ?? []
    expect(script).toContain('multi-raft/main.ts')
    shell(project, script)
  })

  test.for(
    documents
      .filter((page) => page.startsWith('docs/'))
      .flatMap((page) => snippets(page).map((code, at) => [page, at + 1, code] as const))
      .filter(([, , code]) => otherPackagesIn(code).length > 0),
  )('run example %s %i with the newest versions of its packages', ([page, , code]) => {
    shell(project, `npm install --ignore-scripts ${otherPackagesIn(code).join(' ')}`)
    expectDocumentedOutput(temporaryDirectory(project), page, code)
  })
})

describe('one installation', () => {
  let home: string
  beforeAll(() => {
    home = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
    // The git URL names a clone in which nothing has been built.
    shell(home, `git clone '${root}' packed && git clone --bare '${root}' holdfast.git`)
    shell(
      join(home, 'packed'),
      'npm ci && npm pack --pack-destination .. && mv ../holdfast-*.tgz ../holdfast.tgz',
    )
    rmSync(join(home, 'packed'), { recursive: true })
    return () => rmSync(home, { recursive: true })
  })

  test.for([
    ['npm', 'a tarball'],
    ['npm', 'a git URL'],
    ['pnpm', 'a tarball'],
    ['pnpm', 'a git URL'],
  ])('with %s from %s has the library, the metrics and the crash tests', ([manager, source]) => {
    const project = temporaryDirectory()
    const url = pathToFileURL(join(home, 'holdfast.git'))
    const holdfast = source === 'a git URL' ? `git+${url}` : join(home, 'holdfast.tgz')
    writeFileSync(join(project, 'package.json'), '{ "type": "module" }')
    if (manager === 'pnpm') {
      const [, settings = ''] = /^```yaml\n(.*?)^```$/ms.exec(read('docs/installation.md')) ?? []
      writeFileSync(join(project, 'pnpm-workspace.yaml'), settings.replace('git+URL', `git+${url}`))
    }
    const [command = ''] = /^npm install git\+URL.*/m.exec(read('README.md')) ?? []
    const withPnpm = command.replace('npm install', 'npx --yes pnpm@12 add')
    shell(project, (manager === 'pnpm' ? withPnpm : command).replace('git+URL', `'${holdfast}'`))

    expectExamplesToRun(project, 'README.md')
    shell(project, 'npx --no-install holdfast init my-new-store')
    expectCrashTestsToFindBug(project)
    const directory = copyAdapters(project)
    for (const adapter of ['my-adapter.ts', 'holdfast-adapter.ts'])
      shell(directory, `npx --no-install holdfast-conformance ./${adapter} --fault power-loss --effort 0.1`)
    for (const file of ['go/go.mod', 'examples/log.py'])
      expect(existsSync(join(project, 'node_modules/holdfast/conformance', file)), file).toBe(true)
  })
})

bothEnginesTest('the cluster runs the example of its README', () => {
  expectExamplesToRun(install('cluster/README.md', temporaryDirectory()), 'cluster/README.md')
})
