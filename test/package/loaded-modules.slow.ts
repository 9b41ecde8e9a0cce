/** The crash tests are in the library's package, but a program that only stores data must not pay for them. */
import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { read, root } from '../support/document-examples.ts'

/** Imports `entries` in a new process, and returns the URLs of the crash tests' modules that V8 has parsed. */
function crashTestModulesLoadedBy(entries: readonly string[]): string[] {
  const program = `
    import { Session } from 'node:inspector'
    for (const entry of process.argv.slice(1)) await import(entry)
    const session = new Session()
    session.connect()
    session.on('Debugger.scriptParsed', ({ params }) => console.log(params.url))
    session.post('Debugger.enable')`
  const command = ['--input-type=module', '-e', program, ...entries]
  return execFileSync(process.execPath, command, { cwd: root, encoding: 'utf8' })
    .split('\n')
    .filter((url) => /\/(conformance\/dist|node_modules\/jiti)\//.test(url))
}

test('importing the library loads nothing of the crash tests', () => {
  const entries = Object.keys(JSON.parse(read('package.json')).exports)
    .filter((path) => !/^\.\/(conformance|package\.json)/.test(path))
    .map((path) => path.replace('.', 'holdfast'))
  expect(entries).toContain('holdfast')
  expect(crashTestModulesLoadedBy(entries)).toEqual([])
})

test.each(['holdfast/conformance', 'jiti'])('that check sees an import of %s', (entry) => {
  expect(crashTestModulesLoadedBy([entry])).not.toEqual([])
})
