/** Runs the code examples in the documentation. */
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import {
  documentedOutput,
  documents,
  examples,
  lacksEngine,
  newProject,
  pagesIn,
  read,
  root,
  run,
  snippets,
} from '../support/document-examples.ts'
import { runWithEdits, type SourceEdit } from '../support/mutation.ts'
import { testSeed } from '../support/property-parameters.ts'

/** Extracts the `npx --no-install holdfast` commands from shell blocks. */
function commands(name: string): string[] {
  const blocks = read(name).matchAll(/^```sh\n(.*?)^```$/gms)
  return Array.from(blocks, ([, code = '']) => code.split('\n'))
    .flat()
    .filter((line) => line.startsWith('npx --no-install holdfast '))
}

const tsc = join(root, 'node_modules/@typescript/native/bin/tsc')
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
  cpSync(
    join(root, 'examples/own-database/sqlite-machine.ts'),
    join(project, 'docs/own-database.md/sqlite-machine.ts'),
  )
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
  const { status, stdout } = spawnSync(process.execPath, [tsc], { cwd: project, encoding: 'utf8' })
  expect({ status, stdout }).toEqual({ status: 0, stdout: '' })
})

test.each([
  ['nodenext', 'nodenext'],
  ['commonjs', 'bundler'],
])('a CommonJS project compiles and runs with module %s and %s resolution', (module, moduleResolution) => {
  expect(read('docs/installation.md')).toContain(`| \`${module}\` | \`${moduleResolution}\` |`)
  const cwd = newProject()
  const compilerOptions = { module, moduleResolution, strict: true, types: ['node'], skipLibCheck: true }
  writeFileSync(join(cwd, 'package.json'), '{ "type": "commonjs" }')
  writeFileSync(join(cwd, 'tsconfig.json'), JSON.stringify({ compilerOptions }))
  writeFileSync(
    join(cwd, 'main.ts'),
    `import { RaftStorage } from 'holdfast/raft'
    RaftStorage.open('node', { create: true }).close()`,
  )
  for (const program of [tsc, 'main.js'])
    expect(spawnSync(process.execPath, [program], { cwd, encoding: 'utf8' })).toMatchObject({
      status: 0,
      stdout: '',
    })
})

test.for(runnable)('runs example %s %i', ([name, , code], { skip }) => {
  const expected = documentedOutput(name, code)
  if (expected === undefined)
    expect(code, 'an example needs its output or an assertion').toMatch(/\bassert[.(]/)
  skip(lacksEngine(code), 'requires Go or Rust')
  const { status, stdout, stderr } = run(code, newProject())
  expect({ status, stdout, stderr }).toEqual({
    status: 0,
    stdout: expected ?? '',
    stderr: '',
  })
})

test('runs the commands in docs/cli.md in order', () => {
  const script = commands('docs/cli.md').join('\n')
  expect(script).toContain('npx --no-install holdfast init')
  // Stub npx, because it takes a second to start.
  const npx = `npx() { shift 2; node '${root}/dist/src/cli/main.js' "$@"; }\n`
  const { status, stderr } = spawnSync('sh', ['-ec', npx + script], { cwd: newProject(), encoding: 'utf8' })
  // `init` warns if the temporary directory is on tmpfs or overlayfs.
  const errors = stderr.replace(/^holdfast: warning: .*\n/gm, '')
  expect({ status, errors }).toEqual({ status: 0, errors: '' })
})

test('the command in docs/failpoints.md kills a program at its seventh commit', () => {
  const [, command = ''] = /^```sh\n(.*?)^```$/ms.exec(read('docs/failpoints.md')) ?? []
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

describe.each(['README.md', 'docs/testing.md'])('the crash property in %s', (page) => {
  test.for<[string, SourceEdit]>([
    [
      'a torn write, so it finds a log without checksums',
      ['src/storage/journal/record.ts', 'return checksumOf(segment, body, bodyEnd) ===', 'return -1 !=='],
    ],
    [
      'a new segment, so it finds a log that forgets the earlier ones',
      ['src/storage/log/single/open-log.ts', '() => content.encodeSummary()', '() => emptyLogSummary'],
    ],
  ])('reaches %s', async ([, bug]) => {
    const script = join(newProject(), 'property.ts')
    const code = snippets(page).find((snippet) => snippet.includes('fast-check')) ?? ''
    writeFileSync(script, code.replace('numRuns:', `seed: ${testSeed}, endOnFailure: true, $&`))
    expect(await runWithEdits(script, [], [bug])).toContain('Property failed')
  })
})

describe('the README', () => {
  const example = (text: string): string => snippets('README.md').find((code) => code.includes(text)) ?? ''

  test('moves its log to LMDB by changing one line', () => {
    const code = example('compactedIndex')
    const [, line = ''] = /`(import .*lmdb')`/.exec(read('README.md')) ?? []
    const project = newProject()
    expect(run(code.replace(/.*/, line), project).stdout).toBe(documentedOutput('README.md', code))
    expect(readdirSync(join(project, 'my-log'))).toContain('data.mdb')
  })

  test('has a crash property that fails without the await', () => {
    const code = example('fast-check').replace('await log.write', 'log.write')
    expect(run(code, newProject()).stderr).toMatch(/Property failed.*UnavailableError: Cannot read entry/s)
  })
})

test('the files and folders that the documentation names exist', () => {
  const internals = ['cluster/src', 'src/storage', 'src/state/kv'].map((folder) => `${folder}/README.md`)
  const others = ['ARCHITECTURE.md', 'CONTRIBUTING.md', 'SECURITY.md', ...internals]
  const pattern =
    /[` ](?:holdfast\/)?((?:\.ci|\.github|cluster|conformance|docs|examples|monitoring|scripts|src|test)\/[\w./-]*\w)/g
  const text = [...documents, ...others].map(read).join('')
  const paths = Array.from(text.matchAll(pattern), ([, path = '']) => path)
  expect(paths.length).toBeGreaterThan(0)
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([])
})

describe('the entry points', () => {
  const entries = ['.', 'cluster'].flatMap((directory) => {
    const { name, exports } = JSON.parse(read(join(directory, 'package.json')))
    return Object.entries<{ default?: string }>(exports)
      .filter(([path, target]) => target.default && !path.startsWith('./internal'))
      .map(([path, target]) => ({
        name: path.replace('.', name),
        file: join(root, directory, target.default ?? ''),
      }))
  })
  const program = `for (const file of process.argv.slice(1)) console.log(Object.keys(await import(file)).join('\\n'))`
  const command = ['--input-type=module', '-e', program, ...entries.map(({ file }) => file)]
  const values = execFileSync(process.execPath, command, { encoding: 'utf8' }).trim().split('\n')

  test('export each value once, except for an error that both the toolkit and the cluster throw at clients', () => {
    expect(values.filter((name, at) => values.indexOf(name) < at)).toEqual(['OverloadedError'])
  })

  test('export only errors that the guides to errors explain', () => {
    const guide = read('docs/errors.md') + read('cluster/docs/errors.md')
    expect(values.filter((value) => value.endsWith('Error') && !guide.includes(`\`${value}\``))).toEqual([])
  })

  test('each appear in an example', () => {
    const text = documents.map(read).join('')
    expect(entries.filter(({ name }) => !text.includes(` from '${name}'\n`))).toEqual([])
  })
})

test('the cluster carries the license', () => {
  expect(read('cluster/LICENSE')).toBe(read('LICENSE'))
})

test.each([
  ['docs/README.md', 'docs', ''],
  ['cluster/README.md', 'cluster/docs', 'docs/'],
])('%s links to every page', (index, folder, prefix) => {
  const pages = pagesIn(folder).filter((page) => page !== 'README.md')
  expect(pages.filter((page) => !read(index).includes(`](${prefix}${page})`))).toEqual([])
})
