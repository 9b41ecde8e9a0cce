/** The `holdfast` command on a node with many groups. */
import { dirname } from 'node:path'
import { expect, test } from 'vitest'
import {
  type FileSystem,
  nodeFileSystem,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
} from '../../src/api/holdfast.ts'
import { FileStateMachine } from '../../src/api/kv.ts'
import { RaftStorage, SnapshotStore } from '../../src/api/raft.ts'
import { Path, removeTree } from '../../src/base/files/index.ts'
import { exitCodeForChecks, type VerifyOptions, verifyStores } from '../../src/cli/check-stores.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

/** Gives the group two entries, of which a snapshot has replaced the first, and a state at the second. */
async function fill(
  storage: RaftStorage,
  fileSystem: FileSystem,
  state = storage.stateDirectory,
  storeId = storage.logStore.id,
): Promise<Path> {
  const entries = [1, 2].map(
    (index) => ({ index, term: 1, kind: 'command', data: Buffer.from('x') }) as const,
  )
  await storage.save({ hardState: { currentTerm: 1, votedFor: 1, commit: 2 }, entries })
  storage.log.purge(await storage.snapshots.write({ index: 1, term: 1 }, Buffer.from('state')))
  storage.close()
  await using machine = new FileStateMachine(state, { fileSystem, segmentBytes: 4096 })
  await machine.disk.open({ storeId })
  await machine.applyBatch([], { index: 2, term: 1, time: 0, revision: 0 })
  return new Path(dirname(state), fileSystem)
}

async function twoGroups(fileSystem: FileSystem = new SimulatedDisk(), directory = '/node') {
  const journal = SharedJournal.open(directory, { fileSystem, create: true, segmentBytes: 32_768 })
  const add = (name: string) => fill(RaftStorage.openShared(journal, name, { create: true }), fileSystem)
  return { journal, a: await add('a'), b: await add('b') }
}

const verify = async ({ fileSystem }: { fileSystem: FileSystem }, options?: VerifyOptions) =>
  exitCodeForChecks(await verifyStores(new Path('/', fileSystem), options))

test('inspect, verify and dump go through the groups', async () => {
  const directory = temporaryDirectory()
  using _ = (await twoGroups(nodeFileSystem, directory)).journal
  const kinds = ['Raft storage', 'snapshots', 'state machine on files']
  const expected = ['a', 'b'].flatMap((log) => kinds.map((kind) => expect.objectContaining({ log, kind })))
  for (const command of ['inspect', 'verify']) {
    const { code, stdout } = await run([command, directory, '--json'])
    expect({ code, ...JSON.parse(stdout) }).toMatchObject({
      code: 0,
      stores: expect.arrayContaining(expected),
    })
  }
  const lines = (await run(['dump', directory, '--json'])).stdout.trim().split('\n')
  expect(lines.map((line) => JSON.parse(line))).toMatchObject([
    { log: 'a', index: 2 },
    { log: 'b', index: 2 },
  ])
})

test('dump names the states and snapshots of the groups, which it leaves out', async () => {
  const directory = temporaryDirectory()
  const { journal, a, b } = await twoGroups(nodeFileSystem, directory)
  using _ = journal
  for (const name of 'cde')
    await fill(RaftStorage.openShared(journal, name, { create: true }), nodeFileSystem)
  const [all, one] = await Promise.all([run(['dump', directory]), run(['dump', directory, '--log', 'b'])])
  expect([all.code, one.code]).toEqual([0, 0])
  for (const part of ['state', 'snapshots']) {
    expect(all.stderr).toContain(`${a.join(part)}, ${b.join(part)}, `)
    expect(all.stderr).toContain(`${part} and 2 more. `)
    expect(one.stderr).toContain(` in ${b.join(part)}. `)
  }
})

test.each(['snapshots', 'state'])('verify blames a group that has the %s of another', async (part) => {
  const { a, b } = await twoGroups()
  removeTree(a.join(part))
  b.join(part).renameTo(a.join(part))
  expect([await verify(a), await verify(a, { log: 'a' }), await verify(a, { log: 'b' })]).toEqual([1, 1, 0])
})

test('verify does not pass a group that has lost its directory, or a journal that has lost a group', async () => {
  const { a } = await twoGroups()
  removeTree(a)
  expect([await verify(a), await verify(a, { log: 'a' })]).toEqual([3, 3])
  new Path(a.absolute.replace(/0$/, '2'), a.fileSystem).mkdir()
  expect(await verify(a)).toBe(1)
})

test('verify does not count a store that was moved aside, and still checks the other groups', async () => {
  const { a, b } = await twoGroups()
  a.renameTo(new Path(`${a}.bak`, a.fileSystem))
  b.join('state').renameTo(b.join('state.old'))
  const checks = await verifyStores(new Path('/node', a.fileSystem))
  const missingOf = (name: string) => checks.filter(({ log }) => log === name).map(({ missing }) => missing)
  expect([missingOf('a'), missingOf('b')]).toEqual([['state'], [undefined, undefined, 'owner']])
})

test('verify finds the stores that an application has placed itself by their log ID', async () => {
  const fileSystem = new SimulatedDisk()
  const { journal, a } = await twoGroups(fileSystem)
  const open = (name: string, directory: string) =>
    new RaftStorage({
      log: openSharedLog(journal, name, { create: true }),
      snapshots: SnapshotStore.open(directory, { fileSystem }),
    })
  await fill(open('c', '/c-snapshots'), fileSystem, '/c-state')
  expect(await verify(a)).toBe(0)
  await fill(open('d', '/d/snapshots'), fileSystem, '/d/state', 'an ID of its own')
  expect([await verify(a), await verify(a, { hasExternalState: true })]).toEqual([3, 0])
  removeSharedLog(journal, 'd')
  expect(await verify(a, { hasExternalState: true })).toBe(3)
})

test('verify passes whenever a running node replaces a group', async () => {
  const original = new SimulatedDisk()
  const { journal: creator, a } = await twoGroups(original)
  removeSharedLog(creator, 'b')
  creator.close()
  for (let at = 0, calls = 1; at < calls; at++) {
    const fileSystem = original.kill()
    const journal = SharedJournal.open('/node', { fileSystem })
    calls = 0
    fileSystem.onCall = ({ syscall, path }) => {
      if (syscall === 'read' || !path.includes(a.absolute.slice(-10)) || calls++ !== at) return undefined
      removeSharedLog(journal, 'a')
      if (at % 2 === 0) RaftStorage.openShared(journal, 'a', { create: true })
      return undefined
    }
    expect(await verify({ fileSystem }), `call ${at}`).toBe(0)
  }
})
