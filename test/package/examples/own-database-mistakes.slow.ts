/** What the machine of the example `own-database` does with a user's mistakes, and with a damaged database. */
import assert from 'node:assert/strict'
import { closeSync, openSync, readFileSync, rmSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/api/holdfast.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { Applier } from '../../../src/api/state-machine.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { installSqlite } from './install.ts'

beforeAll(installSqlite)

const schema = 'CREATE TABLE rows (padding BLOB NOT NULL)'
const add = (database) => void database.exec('INSERT INTO rows VALUES (zeroblob(3000))')

async function open(directory: string, application = {}) {
  const { SqliteMachine } = await import('../../../examples/own-database/sqlite-machine.ts')
  const path = join(directory, 'state', 'test.db')
  const machine = new SqliteMachine(path, { schema, procedures: { add }, ...application })
  const storage = RaftStorage.open(directory, { create: true })
  const { applier } = await Applier.open(storage, machine)
  onTestFinished(() => applier.close())
  const apply = () => applier.apply(storage.log.lastLogId)
  async function save(procedure: string) {
    const { data } = applier.encode({ procedure, args: {} })
    const entries = [{ index: storage.log.lastIndex + 1, term: 1, kind: 'command', data }]
    await storage.save({ hardState: { currentTerm: 1 }, entries })
  }
  const execute = async (procedure: string) => (await save(procedure).then(apply))[0].result
  const countRows = () => machine.database.prepare('SELECT count(*) FROM rows').pluck().get()
  return { path, machine, storage, applier, apply, save, execute, countRows }
}

const addAnd = (failure) => ({
  procedures: {
    add,
    fail(database) {
      add(database)
      failure(database)
    },
  },
})

test.for([
  ['a constraint', (database) => database.exec('INSERT INTO rows VALUES (NULL)'), 'NOT NULL'],
  ['an error of Node.js', () => Buffer.from(undefined), 'first argument'],
  ['an assertion', () => assert(false, 'no funds'), 'no funds'],
  [
    'a mistyped collation',
    (database) => database.exec('SELECT 1 FROM rows ORDER BY padding COLLATE typo'),
    'typo',
  ],
  ['an object', () => fail({ code: 'NO_FUNDS' }), 'NO_FUNDS'],
  ['a string', () => fail('no funds'), 'no funds'],
])('a command that fails with %s is rolled back, and the node goes on', async ([, failure, message]) => {
  const node = await open(temporaryDirectory(), addAnd(failure))
  expect(await node.execute('fail')).toEqual({ error: expect.stringContaining(message) })
  await node.execute('add')
  expect(node.countRows()).toBe(1)
})

test('the result of an error without a message has no stack, which would differ between nodes', async () => {
  const node = await open(
    temporaryDirectory(),
    addAnd(() => fail(new RangeError())),
  )
  expect(await node.execute('fail')).toEqual({ error: 'RangeError' })
})

function fail(value: unknown): never {
  throw value
}

test.for([
  ['a failed system call', () => readFileSync(join(temporaryDirectory(), 'missing')), 'ENOENT'],
  [
    'a full disk',
    (database) => database.exec('PRAGMA max_page_count = 1; INSERT INTO rows VALUES (zeroblob(99999))'),
    'full',
  ],
])('%s stops the node', async ([, failure, message]) => {
  const node = await open(temporaryDirectory(), addAnd(failure))
  await expect(node.execute('fail')).rejects.toThrow(message)
  expect(node.countRows()).toBe(0)
})

test('nothing writes outside a command, not even the rest of an async procedure', async () => {
  const late = async (database) => add(await database)
  const node = await open(temporaryDirectory(), { procedures: { late } })
  expect(() => add(node.machine.database)).toThrow('readonly')
  expect(await node.execute('late')).toEqual({ error: expect.stringContaining('promise') })
  await setImmediate()
  expect(node.countRows()).toBe(0)
})

test('a changed schema is refused, with the database and without it', async () => {
  const directory = temporaryDirectory()
  const changed = { schema: `${schema}; CREATE TABLE more (n)` }
  const original = await open(directory)
  await original.execute('add')
  await original.applier.close()
  await expect(open(directory, changed)).rejects.toThrow(/test\.db: it was created with another schema/)

  rmSync(join(directory, 'state'), { recursive: true })
  const empty = await open(directory, changed)
  await expect(empty.apply()).rejects.toThrow(/Entry 1 is for another schema.* delete .*test\.db/)
  await empty.applier.close()

  rmSync(empty.path)
  const repaired = await open(directory)
  await repaired.apply()
  expect(repaired.countRows()).toBe(1)
})

test('a command from a node with another schema has no effect on the others', async () => {
  const directory = temporaryDirectory()
  const stranger = await open(temporaryDirectory(), { schema: `${schema} ` })
  const { data } = stranger.applier.encode({ procedure: 'add', args: {} })
  const node = await open(directory)
  await node.execute('add')
  await node.storage.save({ entries: [{ index: 2, term: 1, kind: 'command', data }] })
  await node.execute('add')
  expect(node.countRows()).toBe(2)
  await node.applier.close()

  // A replay gives the same rows, although its batches differ.
  rmSync(join(directory, 'state'), { recursive: true })
  const rebuilt = await open(directory)
  await rebuilt.apply()
  expect(rebuilt.countRows()).toBe(2)
})

test('an unknown procedure is refused, and if it is committed, it waits for an upgrade', async () => {
  const directory = temporaryDirectory()
  const upgraded = await open(directory)
  await upgraded.save('add')
  await upgraded.applier.close()

  const outdated = await open(directory, { procedures: {} })
  await expect(outdated.save('add')).rejects.toThrow(InvalidArgumentError)
  await expect(outdated.apply()).rejects.toThrow('deploy it on this node')
  await outdated.applier.close()

  const node = await open(directory)
  await node.apply()
  expect(node.countRows()).toBe(1)
})

test('a damaged page gets into no snapshot, so the node can rebuild its database', async () => {
  const directory = temporaryDirectory()
  const healthy = await open(directory)
  for (let count = 0; count < 10; count++) await healthy.execute('add')
  await healthy.applier.compact()
  await healthy.applier.close()
  const file = openSync(healthy.path, 'r+')
  writeSync(file, Buffer.alloc(4096, 0xff), 0, 4096, 4 * 4096)
  closeSync(file)

  const damaged = await open(directory)
  await damaged.execute('add')
  await expect(damaged.applier.compact()).rejects.toThrow("fails SQLite's check")
  await damaged.applier.close()

  rmSync(join(directory, 'state'), { recursive: true })
  const rebuilt = await open(directory)
  await rebuilt.apply()
  expect(rebuilt.countRows()).toBe(11)
})

test('a read during a restore finds the old rows or the new ones', async () => {
  const [leader, follower] = [await open(temporaryDirectory()), await open(temporaryDirectory())]
  await leader.execute('add')
  const info = await leader.applier.compact()
  await follower.storage.installSnapshot(info, leader.storage.snapshots.open(info.id))
  const restored = follower.apply()
  while (follower.countRows() === 0) await setImmediate()
  await restored
  expect(follower.countRows()).toBe(1)
})

test('a compaction that has nothing to write leaves no file open', async () => {
  const node = await open(temporaryDirectory())
  await node.execute('add')
  await node.applier.compact()
  for (let count = 0; count < 5; count++) expect(await node.applier.compact()).toBeUndefined()
  await node.applier.close()
  expect(openFiles().filter((path) => path.startsWith(node.path))).toEqual([])
})
