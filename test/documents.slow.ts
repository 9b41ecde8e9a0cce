/** Runs the code examples in the documentation. */
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  documentedOutput,
  examples,
  lacksEngine,
  newProject,
  read,
  root,
  run,
  snippets,
  userProject,
} from './document-examples.ts'

/** Extracts the `npx holdfast` commands from shell blocks. */
function commands(name: string): string[] {
  const blocks = read(name).matchAll(/^```sh\n(.*?)^```$/gms)
  return Array.from(blocks, ([, code = '']) => code.split('\n'))
    .flat()
    .filter((line) => line.startsWith('npx holdfast '))
}

const pages = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' }).filter((name) =>
  name.endsWith('.md'),
)
const documents = ['README.md', ...pages.map((name) => `docs/${name}`)]
const runnable = documents.flatMap((name) => snippets(name).map((code, at) => [name, at + 1, code] as const))

test('finds runnable examples in the documentation', () => {
  expect(runnable.length).toBeGreaterThanOrEqual(4)
})

test('every example passes a strict type check against the built declarations', () => {
  const project = newProject()
  for (const name of documents) {
    expect(read(name), `${name} has an example that nothing checks`).not.toMatch(
      /^```(js|javascript|typescript)\b/m,
    )
    const directory = join(project, name)
    mkdirSync(directory, { recursive: true })
    for (const [at, { file, code }] of examples(name).entries()) {
      writeFileSync(join(directory, `example-${at + 1}.ts`), code)
      // Other examples of the page may import this one.
      if (file !== undefined) writeFileSync(join(directory, file), code)
    }
  }
  const compilerOptions = {
    strict: true,
    module: 'nodenext',
    types: ['node'],
    skipLibCheck: true,
    noEmit: true,
    // Node's type stripping needs these three.
    allowImportingTsExtensions: true,
    erasableSyntaxOnly: true,
    verbatimModuleSyntax: true,
  }
  writeFileSync(join(project, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
  const tsc = join(root, 'node_modules/typescript/bin/tsc')
  const { status, stdout } = spawnSync(process.execPath, [tsc], { cwd: project, encoding: 'utf8' })
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' })
})

test.for(runnable)('runs example %s %i', ([name, , code], { skip }) => {
  const expected = documentedOutput(name, code)
  if (expected === undefined)
    expect(code, 'an example needs its output or an assertion').toMatch(/\bassert[.(]/)
  skip(lacksEngine(code), 'requires Go or Rust')
  const { status, stdout, stderr } = run(
    code,
    userProject(code.includes("'member-1'") ? 'member-1' : 'node-1'),
  )
  expect({ status, stdout, stderr }).toEqual({
    status: 0,
    stdout: expected ?? '',
    stderr: '',
  })
})

test.each(['README.md', 'docs/embed.md', 'docs/operate.md'])('runs the commands in %s in order', (name) => {
  const script = commands(name).join('\n')
  expect(script).toContain('npx holdfast init')
  // Stub npx, because it takes a second to start.
  const npx = `npx() { shift; node '${root}/dist/src/cli/main.js' "$@"; }\n`
  const { status, stderr } = spawnSync('sh', ['-ec', npx + script], { cwd: newProject(), encoding: 'utf8' })
  // `init` warns if the temporary directory is on tmpfs or overlayfs.
  const errors = stderr.replace(/^holdfast: warning: .*\n/gm, '')
  expect({ status, errors }).toEqual({ status: 0, errors: '' })
})

test('the command in docs/reference/failpoints.md kills a program at its seventh commit', () => {
  const [, command = ''] = /^```sh\n(.*?)^```$/ms.exec(read('docs/reference/failpoints.md')) ?? []
  const project = newProject()
  writeFileSync(
    join(project, 'server.js'),
    `import('holdfast').then(({ openLog }) => {
      const log = openLog('log', { create: true })
      for (;;) {
        log.writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
        console.log(log.nextIndex)
      }
    })`,
  )
  const { stdout } = spawnSync('sh', ['-c', command], { cwd: project, encoding: 'utf8' })
  expect(stdout).toBe('1\n2\n3\n4\n5\n6\n')
})

describe('the README', () => {
  test('quick start prints the stored state and resumes from it on the next run', () => {
    const [first = ''] = snippets('README.md')
    const project = userProject()
    expect(run(first, project).stdout).toBe('{ index: 1, term: 1 } node-2\n')
    expect(run(first, project).stdout).toBe('{ index: 2, term: 2 } node-2\n')
  })

  test('shows the output of each program', () => {
    for (const code of snippets('README.md')) expect(documentedOutput('README.md', code), code).toBeDefined()
  })

  test('quotes the finding of the crash test tutorial, which `tutorial.slow.ts` reproduces', () => {
    const [, finding = 'none'] = /my-adapter\.mjs\n(my store: .*?)```/s.exec(read('README.md')) ?? []
    expect(read('docs/crash-tests.md')).toContain(finding)
  })
})

test('the tests and scripts that the documentation names exist', () => {
  const text = [...documents, 'ARCHITECTURE.md', 'CONTRIBUTING.md', 'SECURITY.md'].map(read).join('')
  const paths = Array.from(text.matchAll(/`((?:src|test|scripts)\/[\w./-]+\.\w+)`/g), ([, path = '']) => path)
  expect(paths.length).toBeGreaterThan(0)
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([])
})

describe('the entry points', () => {
  const entries = ['.', 'conformance'].flatMap((directory) => {
    const { name, exports } = JSON.parse(read(join(directory, 'package.json')))
    return Object.entries<{ default?: string }>(exports)
      .filter(([path, target]) => target.default && path !== './internal')
      .map(([path, target]) => ({
        name: path.replace('.', name),
        file: join(root, directory, target.default ?? ''),
      }))
  })
  const program = `for (const file of process.argv.slice(1)) console.log(Object.keys(await import(file)).join('\\n'))`
  const command = ['--input-type=module', '-e', program, ...entries.map(({ file }) => file)]
  const values = execFileSync(process.execPath, command, { encoding: 'utf8' }).trim().split('\n')

  test('export each value once', () => {
    expect(values).toEqual([...new Set(values)])
  })

  test('export only errors that the guide to errors explains', () => {
    const guide = read('docs/errors.md')
    expect(values.filter((value) => value.endsWith('Error') && !guide.includes(`\`${value}\``))).toEqual([])
  })

  test('each have a reference page', () => {
    const titles = documents.map((name) => read(name).split('\n')[0])
    const missing = entries.filter(({ name }) => !titles.includes(`# \`${name}\``))
    // This one has two functions, which the page of its package covers.
    expect(missing.map(({ name }) => name)).toEqual(['holdfast-conformance/holdfast'])
  })
})

test('both packages carry the license', () => {
  expect(read('conformance/LICENSE')).toBe(read('LICENSE'))
})

test('docs/README.md links to every page', () => {
  expect(
    pages.filter((page) => page !== 'README.md' && !read('docs/README.md').includes(`](${page})`)),
  ).toEqual([])
})
