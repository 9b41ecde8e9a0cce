/** Runs the code examples in the documentation and checks its links. */
import { spawnSync } from 'node:child_process'
import { accessSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { lacksEngine, newProject, read, root, run, snippets, userProject } from './document-examples.ts'

/** Extracts the `npx holdfast` commands from shell blocks. */
function commands(name: string): string[] {
  const blocks = read(name).matchAll(/^```sh\n(.*?)^```$/gms)
  return Array.from(blocks, ([, code = '']) => code.split('\n'))
    .flat()
    .filter((line) => line.startsWith('npx holdfast '))
}

const documents = [
  'README.md',
  'SECURITY.md',
  ...readdirSync(join(root, 'docs')).map((name) => `docs/${name}`),
].filter((name) => name.endsWith('.md'))
const runnable = documents.flatMap((name) =>
  snippets(name).map((code, at) => [`${name} ${at + 1}`, code] as const),
)

test('finds runnable examples in the documentation', () => {
  expect(runnable.length).toBeGreaterThanOrEqual(4)
})

/** The expected output of examples that document it. */
const printed: Readonly<Record<string, string>> = {
  'README.md 2': 'fast\n',
  'docs/cluster.md 1': '5\n',
  'docs/embed.md 1': 'starting in term 0 after entry 0\nsending ack for entry 1\n',
  'docs/key-value.md 1': 'fast\nreset\nput\nexpire\n',
  'docs/log.md 1': "[ 'a', 'b', 'c' ]\n",
  'docs/paxos.md 1': '5\n',
  'docs/snapshots.md 1': 'true 4211 19\n19\n',
  'docs/state-machine.md 1': 'OK\nOK\nCAS_MISMATCH\n4\n',
}

test.for(runnable)('runs example %s', ([name, code], { skip }) => {
  skip(lacksEngine(code), 'requires Go or Rust')
  const { status, stdout, stderr } = run(code, userProject())
  expect({ status, stdout, stderr }).toEqual({ status: 0, stdout: printed[name] ?? stdout, stderr: '' })
})

test.each(['README.md', 'docs/embed.md', 'docs/operate.md'])('runs the commands in %s in order', (name) => {
  const script = commands(name).join('\n')
  expect(script).toContain('npx holdfast init')
  // Stub npx, because it takes a second to start.
  const npx = `npx() { shift; node '${root}/dist/src/cli/main.js' "$@"; }\n`
  const { status, stderr } = spawnSync('sh', ['-ec', npx + script], { cwd: newProject(), encoding: 'utf8' })
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
})

test('the command in docs/failpoints.md kills a program at its seventh commit', () => {
  const [, command = ''] = /^```sh\n(.*?)^```$/ms.exec(read('docs/failpoints.md')) ?? []
  const project = newProject()
  writeFileSync(
    join(project, 'server.js'),
    `import('holdfast').then(({ openLog }) => {
      const log = openLog('log', { create: true })
      for (;;) {
        log.commit([{ kind: 'append', entries: [Buffer.from('a')] }])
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

test('all links point to existing files and headings', () => {
  const links = documents.flatMap((name) =>
    Array.from(read(name).matchAll(/\]\(([^)#:]*)(?:#([^)]*))?\)/g), ([, file = '', anchor]) => ({
      name,
      file,
      anchor,
    })),
  )
  expect(links.length).toBeGreaterThan(5)
  for (const { name, file, anchor } of links) {
    const target = file === '' ? join(root, name) : join(root, name, '..', file)
    expect(() => accessSync(target), `${name} links to ${file}`).not.toThrow()
    if (anchor !== undefined)
      expect(anchorsIn(target), `${name} links to ${file}#${anchor}`).toContain(anchor)
  }
})

test('both packages carry the license', () => {
  expect(read('conformance/LICENSE')).toBe(read('LICENSE'))
})

test('docs/README.md links to every page', () => {
  const pages = documents
    .filter((name) => /^docs\/(?!README)/.test(name))
    .map((name) => name.slice('docs/'.length))
  expect(pages.filter((page) => !read('docs/README.md').includes(`](${page})`))).toEqual([])
})
