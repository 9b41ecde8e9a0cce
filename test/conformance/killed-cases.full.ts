/** Runs the named cases that contain crashes with a real SIGKILL. */
import { execFileSync } from 'node:child_process'
import { pathToFileURL } from 'node:url'
import { beforeAll, describe, expect, test } from 'vitest'
import { killMode } from '../../conformance/dist/faults/kill.js'
import { choicesForCase } from './cases/case.ts'
import { histories } from './cases/histories.ts'
import { projectPath } from './command.ts'

const output = projectPath('node_modules/.cache/cases')
const adapter = 'test/conformance/cases/case-adapter'

// The child processes cannot load TypeScript.
beforeAll(() => {
  const options = ['--ignoreConfig', '--noCheck', '--rewriteRelativeImportExtensions', '--target', 'es2023']
  execFileSync('npx', ['tsc', ...options, '--rootDir', '.', '--outDir', output, `${adapter}.ts`])
}, 300_000)

describe.each([
  ['log', 'log'],
  ['paxos', 'log'],
  ['raft', 'log'],
  ['state-machine', 'file-state-machine'],
  ['state-machine', 'lmdb-state-machine'],
] as const)('%s on %s', (kind, store) => {
  const cases = histories[kind] ?? []
  const url = pathToFileURL(`${output}/${adapter}.js`)
  url.searchParams.set('on', pathToFileURL(projectPath(`conformance/dist/holdfast/stores/${store}.js`)).href)

  test.each(cases.filter(({ steps }) => steps.includes('crash')))('$id', async (testCase) => {
    const steps = choicesForCase(cases, cases.indexOf(testCase))
    const { violation, counts } = await killMode.replay({ kind, adapterUrl: url.href }, steps, [])
    expect(violation).toBeUndefined()
    expect(counts['kills']).toBeGreaterThan(0)
  })
})
