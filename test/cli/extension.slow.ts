/** Follows docs/extending.md, which adds an engine's records and restores to the commands. */

import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog, unfinishedRestoreName } from '../../src/api/holdfast.ts'
import { namedSnippet, newProject } from '../support/document-examples.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

function createEngine(entries: readonly string[]) {
  const project = newProject()
  const [program, directory] = [join(project, 'my-engine.ts'), join(project, 'log')]
  writeFileSync(program, namedSnippet('docs/extending.md', 'my-engine.ts'))
  using log = openLog(directory, { create: true })
  log.writeSync([
    { kind: 'append', entries: entries.map((text) => Buffer.from(text)) },
    { kind: 'setMeta', key: 'my-engine.node', value: Buffer.from('north') },
  ])
  return { directory, tool: (...args: string[]) => run([...args, directory], { program }) }
}

test('inspect shows the summary, dump decodes the entries, and verify passes', async () => {
  const { tool } = createEngine(['{"add":1}'])
  expect((await tool('inspect')).stdout).toMatch(/node +north/)
  const [line = ''] = (await tool('dump', '--json')).stdout.split('\n')
  expect(JSON.parse(line)).toMatchObject({ index: 0, command: { add: 1 } })
  expect(await tool('verify')).toMatchObject({ code: 0, stderr: '' })
})

test('verify fails for an entry that only the engine can tell is invalid', async () => {
  const { directory, tool } = createEngine(['{"add":1}', '{"add"'])
  expect((await run(['verify', directory])).code).toBe(0)
  const { code, stdout, stderr } = await tool('verify')
  expect([code, stdout + stderr]).toEqual([1, expect.stringContaining('the entry is not JSON')])
})

test('an error names the program of the engine', async () => {
  const { tool } = createEngine([])
  expect(await tool('init')).toMatchObject({
    code: 2,
    stderr: expect.stringMatching(/^my-engine: unknown command/),
  })
})

test('no store is created, opened or verified beside an unfinished restore', async () => {
  const [empty, { directory }] = [temporaryDirectory(), createEngine(['1'])]
  for (const target of [empty, directory]) mkdirSync(join(target, unfinishedRestoreName))
  const stderr = expect.stringContaining('unfinished restore')
  expect(await run(['init', empty])).toMatchObject({ code: 2, stderr })
  expect(readdirSync(empty)).toEqual([unfinishedRestoreName])
  expect(() => openLog(directory)).toThrow('unfinished restore')
  expect(await run(['verify', directory])).toMatchObject({ code: 3, stderr })
})
