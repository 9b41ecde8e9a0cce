import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { InvalidArgumentError, PurgeRefusedError } from '../../src/base/index.ts'
import { asEtcdRaftStorage, RaftStorage } from '../../src/raft/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

async function appendAndSnapshot(storage: RaftStorage) {
  const index = storage.log.lastIndex + 1
  await storage.save({
    hardState: { currentTerm: 1, votedFor: 'a', commit: index },
    entries: [{ index, term: 1, kind: 'command', data: Buffer.from('x') }],
  })
  const writer = storage.createSnapshot({ index, term: 1 })
  writer.end('state')
  return await writer.finish()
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
