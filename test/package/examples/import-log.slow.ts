/** Runs the function of docs/importing.md, and kills it. */
import { spawnSync } from 'node:child_process'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { LogGapError, LogNotFoundError } from '../../../src/api/holdfast.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { run } from '../../cli/command.ts'
import { namedSnippet, newProject } from '../../support/document-examples.ts'

const hardState = { currentTerm: 9, votedFor: 2, commit: 1003 }
const entry = (index: number) => ({
  index,
  term: index - 996,
  kind: 'command',
  data: new Uint8Array(9).fill(index),
})
const indexes = [
  [1001, 1002],
  [1003, 1004],
]

/** Its argument is the number of steps after which it kills itself: each hit of a failpoint, and each call of `fs`. */
const program = `
  import fs from 'node:fs'
  import { failpoints } from 'holdfast/failpoints'
  import { importLog } from './import-log.ts'

  let steps = Number(process.argv[2])
  const step = () => void (steps-- === 0 && process.kill(process.pid, 'SIGKILL'))
  for (const site of ['log.commit.before', 'log.commit.after']) failpoints.arm(site, step)
  for (const [object, name] of [[fs, 'renameSync'], [fs.promises, 'open']]) {
    const original = object[name]
    object[name] = (...args) => (step(), original(...args))
  }
  function* data() {
    yield Buffer.from('the ')
    step()
    yield Buffer.from('state')
  }
  await importLog('node/', {
    hardState: ${JSON.stringify(hardState)},
    snapshot: { meta: { index: 1000, term: 4, membership: Buffer.from('1,2,3') }, data: data() },
    batches: ${JSON.stringify(indexes)}.map((batch) => batch.map(${entry})),
  })`

function createProject() {
  const cwd = newProject()
  writeFileSync(join(cwd, 'import-log.ts'), namedSnippet('docs/importing.md', 'import-log.ts'))
  return { cwd, node: join(cwd, 'node'), load: () => import(join(cwd, 'import-log.ts')) }
}

async function expectWholeNode(directory: string): Promise<void> {
  expect(await run(['verify', directory])).toMatchObject({ code: 0 })
  using storage = RaftStorage.open(directory)
  const { snapshot, membership, ...recovery } = await storage.recover()
  expect(recovery).toMatchObject({ hardState, applied: { index: 1000, term: 4 }, lastLogId: { index: 1004 } })
  expect(Buffer.from(membership).toString()).toBe('1,2,3')
  expect(await text(storage.snapshots.open(snapshot.id))).toBe('the state')
  expect(storage.log.entries(1001, 1005)).toEqual(indexes.flat().map(entry))
}

test('an import that is killed at any step leaves the whole node or none, and can be repeated', async () => {
  const { cwd, node } = createProject()
  writeFileSync(join(cwd, 'main.mjs'), program)
  let steps = 0
  for (; !existsSync(node); steps++) {
    expect(() => RaftStorage.open(node)).toThrow(LogNotFoundError)
    const { signal, stderr } = spawnSync(process.execPath, ['main.mjs', `${steps}`], {
      cwd,
      encoding: 'utf8',
    })
    expect(signal, stderr).toBe('SIGKILL')
  }
  expect(steps).toBeGreaterThan(10)
  await expectWholeNode(node)

  const { stderr } = spawnSync(process.execPath, ['main.mjs', '-1'], { cwd, encoding: 'utf8' })
  expect(stderr).toContain('Import into a new directory')
  await expectWholeNode(node)
})

test('an import with a gap creates no node, and one without a snapshot starts at index 1', async () => {
  const { node, load } = createProject()
  const { importLog } = await load()
  const old = { hardState: { currentTerm: 9, votedFor: 2 } }
  await expect(importLog(node, { ...old, batches: [[entry(1001)]] })).rejects.toThrow(LogGapError)
  expect(() => RaftStorage.open(node)).toThrow(LogNotFoundError)

  await importLog(node, { ...old, batches: [[{ ...entry(1001), index: 1 }]] })
  using storage = RaftStorage.open(node)
  expect(await storage.recover()).toMatchObject({ ...old, lastLogId: { index: 1, term: 5 } })
})
