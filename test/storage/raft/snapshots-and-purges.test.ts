import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { InvalidArgumentError, PurgeRefusedError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { asEtcdRaftStorage, RaftStorage } from '../../../src/storage/raft/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

async function appendAndSnapshot(storage: RaftStorage) {
  const index = storage.log.lastIndex + 1
  await storage.save({
    hardState: { currentTerm: 1, votedFor: 'a', commit: index },
    entries: [{ index, term: 1, kind: 'command', data: Buffer.from('x') }],
  })
  return await storage.snapshots.write({ index, term: 1 }, Buffer.from('state'))
}

test('removes snapshots before the purge boundary, but not the last one or a stray file', async () => {
  const directory = temporaryDirectory()
  using storage = RaftStorage.open(directory, { create: true })
  const first = await appendAndSnapshot(storage)
  writeFileSync(join(directory, 'snapshots', first.id, 'stray'), '')
  storage.log.purge(first)
  const second = await appendAndSnapshot(storage)
  storage.log.purge(second)
  expect(await storage.snapshots.retain(2)).toBe(1)
  await expect(storage.snapshots.remove(second.id)).rejects.toThrow(InvalidArgumentError)
  expect(existsSync(join(directory, 'snapshots', `${first.id}.removed`, 'stray'))).toBe(true)
})

test('a corrupt snapshot replaces nothing and covers nothing', async () => {
  const directory = temporaryDirectory()
  using storage = RaftStorage.open(directory, { create: true })
  storage.log.purge(await appendAndSnapshot(storage))
  const newest = await appendAndSnapshot(storage)
  writeFileSync(join(directory, 'snapshots', newest.id, 'data'), 'STATE')
  expect(await storage.snapshots.retain(1)).toBe(0)
  expect(() => storage.log.purge(newest)).toThrow(PurgeRefusedError)
  expect(asEtcdRaftStorage(storage, await storage.recover()).snapshot().metadata.index).toBe(1)
})

test('removes snapshots that a durable state machine has let the purge pass', async () => {
  using storage = RaftStorage.open('/node', { create: true, fileSystem: new SimulatedDisk() })
  storage.attachStateMachine({ durableApplied: () => storage.log.lastLogId })
  for (let round = 0; round < 3; round++) {
    const { index } = await appendAndSnapshot(storage)
    storage.log.appendSync([{ index: index + 1, term: 1, kind: 'command', data: Buffer.from('x') }])
    storage.saveSync({ hardState: { currentTerm: 1, votedFor: 'a', commit: index + 1 } })
    storage.log.purge(storage.log.lastLogId)
    expect(await storage.snapshots.retain(2)).toBe(1)
  }
})

test('a purge that the state machine covers does not look at the snapshots', async () => {
  const disk = new SimulatedDisk()
  using storage = RaftStorage.open('/node', { create: true, fileSystem: disk })
  const [first, second] = [await appendAndSnapshot(storage), await appendAndSnapshot(storage)]
  storage.attachStateMachine({ durableApplied: () => first })
  const paths: string[] = []
  disk.onCall = ({ path }) => void paths.push(path)
  storage.log.purge(first)
  expect(paths).not.toContain('/node/snapshots')
  storage.log.purge(second)
  expect(paths).toContain('/node/snapshots')
})

test('removes a snapshot with corrupt metadata once a newer one is usable', async () => {
  const directory = temporaryDirectory()
  using storage = RaftStorage.open(directory, { create: true })
  const first = await appendAndSnapshot(storage)
  writeFileSync(join(directory, 'snapshots', first.id, 'metadata'), '')
  expect(await storage.snapshots.retain(2)).toBe(0)
  await appendAndSnapshot(storage)
  expect(await storage.snapshots.retain(2)).toBe(1)
})

test('remove() verifies the surviving snapshot', async () => {
  const directory = temporaryDirectory()
  using storage = RaftStorage.open(directory, { create: true })
  const first = await appendAndSnapshot(storage)
  storage.log.purge(first)
  writeFileSync(join(directory, 'snapshots', (await appendAndSnapshot(storage)).id, 'data'), 'STATE')
  await expect(storage.snapshots.remove(first.id)).rejects.toThrow(InvalidArgumentError)
})

test('a snapshot that is being removed covers no purge', async () => {
  using storage = RaftStorage.open('/node', { create: true, fileSystem: new SimulatedDisk() })
  const snapshot = await appendAndSnapshot(storage)
  const removing = storage.snapshots.remove(snapshot.id)
  expect(() => storage.log.purge(snapshot)).toThrow(PurgeRefusedError)
  await removing
})

test('a Paxos trim makes older snapshots obsolete and protects the last one', async () => {
  using storage = PaxosStorage.open('/node', { create: true, fileSystem: new SimulatedDisk() })
  storage.appendEntries(['a', 'b'])
  storage.setDecidedIdx(2)
  await storage.snapshots.write({ index: 1, term: 0 }, new Uint8Array())
  const { id } = await storage.snapshots.write({ index: 2, term: 0 }, new Uint8Array())
  storage.setCompactedIdx(2)
  storage.trim(2)
  expect(await storage.snapshots.retain(2)).toBe(1)
  await expect(storage.snapshots.remove(id)).rejects.toThrow(InvalidArgumentError)
})

test('a snapshot beyond the decided entries of a Paxos log does not displace the one that the log needs', async () => {
  using storage = PaxosStorage.open('/node', { fileSystem: new SimulatedDisk(), create: true })
  storage.appendEntries(['a', 'b'])
  for (const index of [1, 2, 100]) {
    await storage.snapshots.write({ index, term: 0 }, Buffer.from('state'))
  }
  storage.setDecidedIdx(1)
  storage.setCompactedIdx(1)
  storage.trim(1)
  expect(await storage.snapshots.retain(1)).toBe(0)
})
