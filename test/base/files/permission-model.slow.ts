/** The stores in a real process under the permission model of Node.js, which disables fsync. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { newProject } from '../../support/document-examples.ts'

const program = `
import { FeatureDisabledError, nodeFileSystem, openLog, SharedJournal } from 'holdfast'
import { FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { openLmdbLog } from 'holdfast/lmdb'
import { RaftStorage } from 'holdfast/raft'

const create = { create: true }
const start = (machine) => machine.start().finally(() => machine.close())
const calls = {
  log: () => openLog('log', create).close(),
  shared: () => SharedJournal.open('shared', create).close(),
  lmdb: () => openLmdbLog('lmdb', create).close(),
  raft: () => RaftStorage.open('raft', create).close(),
  fileState: () => start(new FileStateMachine('file-state', create)),
  lmdbState: () => start(new LmdbStateMachine('lmdb-state', create)),
  flush: () => nodeFileSystem.openSync('file', 'create').flush(),
}
for (const [name, call] of Object.entries(calls))
  try {
    await call()
    console.log(name, 'works')
  } catch (error) {
    console.log(name, error instanceof FeatureDisabledError, error.feature, error.message)
  }
`

const restricted = ['--permission', '--allow-fs-read=*', '--allow-fs-write=*']

function run(cwd: string, flags: readonly string[]): string[] {
  const args = [...flags, '--input-type=module', '--eval', program]
  return spawnSync(process.execPath, args, { cwd, encoding: 'utf8' }).stdout.trim().split('\n')
}

test.each([
  ['with', [...restricted, '--allow-addons']],
  ['without', restricted],
])('new and existing stores name the permission model, %s addons', (_, flags) => {
  const project = newProject()
  const refused = Array(7).fill(
    expect.stringMatching(/^\w+ true fsync .*permission model.*without --permission/),
  )
  expect(run(project, flags)).toEqual(refused)
  expect(run(project, [])).toEqual(Array(7).fill(expect.stringMatching(/^\w+ works$/)))
  expect(run(project, flags)).toEqual(refused)
})
