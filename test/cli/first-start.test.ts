/** The tools and the stores agree on what has not been created yet. */
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog, SharedJournal } from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { OwnerLock, Path } from '../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../src/cli/check-stores.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

test.each([
  ['log', openLog],
  ['shared journal', SharedJournal.open],
])('the command that the error for a missing %s advises creates it', async (_, open) => {
  const directory = temporaryDirectory()
  const message = await (async () => open(directory))().then(String, String)
  const [, command = ''] = /`holdfast (.*?)`/.exec(message) ?? []
  expect((await run([...command.split(' '), directory])).code).toBe(0)
  open(directory).close()
})

test.each(Object.entries({ FileStateMachine, LmdbStateMachine }))(
  'no command is advised for a missing %s',
  async (_, Store) => {
    const message = await new Store(temporaryDirectory()).start().then(String, String)
    expect(message).toContain('`create: true`')
    expect(message).not.toContain('holdfast init')
  },
)

/** Returns a stopped node with an empty state, and a function that starts and stops it again. */
async function createNode(Store: typeof FileStateMachine | typeof LmdbStateMachine) {
  const directory = temporaryDirectory()
  const state = join(directory, 'state')
  async function restart(): Promise<void> {
    using storage = RaftStorage.open(directory, { create: true })
    const { disk } = new Store(state)
    await disk.open({ storeId: storage.logStore.id })
    await disk.close()
  }
  await restart()
  const exitCodeFor = async (path: string) => exitCodeForChecks(await verifyStores(new Path(path)))
  const verify = async () => [await exitCodeFor(directory), await exitCodeFor(state)]
  return { state, restart, verify }
}

test('verify passes an LMDB state at each step of its creation, but not one that has lost CURRENT', async () => {
  const { state, restart, verify } = await createNode(LmdbStateMachine)
  rmSync(join(state, 'CURRENT'))
  expect(await verify()).toEqual([1, 1])
  writeFileSync(join(state, 'creating'), '')
  const generation = join(state, 'gen-00000001')
  const stepsBackward = [
    () => undefined,
    () => writeFileSync(join(generation, 'holdfast.lock'), ''),
    () => rmSync(join(generation, 'data.mdb')),
    () => rmSync(generation, { recursive: true }),
  ]
  for (const undo of stepsBackward) {
    undo()
    expect(await verify()).toEqual([0, 0])
  }
  await restart()

  // The mark is deleted last. Once CURRENT exists, it excuses nothing.
  writeFileSync(join(state, 'creating'), '')
  expect(await verify()).toEqual([0, 0])
  rmSync(join(generation, 'data.mdb'))
  expect(await verify()).toEqual([1, 1])
})

test.each(Object.entries({ FileStateMachine, LmdbStateMachine }))(
  'verify passes a %s whose discard was interrupted',
  async (_, Store) => {
    const { state, restart, verify } = await createNode(Store)
    for (const name of readdirSync(state).filter((name) => /^(segment-|CURRENT)/.test(name)))
      writeFileSync(join(state, name), 'damaged')
    expect(await verify()).toEqual([1, 1])
    const lock = OwnerLock.acquire(new Path(state), {})
    lock.recordDiscarded(true)
    lock.release()
    expect(await verify()).toEqual([0, 0])
    await restart()
  },
)
