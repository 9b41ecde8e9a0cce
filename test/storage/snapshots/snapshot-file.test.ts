import { truncateSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

async function storeWith(data: string) {
  const directory = temporaryDirectory()
  const store = SnapshotStore.open(directory)
  onTestFinished(() => store.close())
  const writer = store.create({ index: 1, term: 1 })
  writer.end(data)
  return { store, directory, info: await writer.finish() }
}

test('openFile() supports random access even after the snapshot is removed', async () => {
  const { store, info } = await storeWith('abcdefgh')
  const file = store.openFile(info.id)
  await store.remove(info.id)
  expect(Buffer.from(await file.read(4, 4)).toString()).toBe('efgh')
  expect(Buffer.from(await file.read(0, 2)).toString()).toBe('ab')
  await file.close()
  await file.close()
  await expect(file.read(0, 1)).rejects.toMatchObject({ kind: 'closed' })
})

test('openFile() reports a truncated file as incomplete', async () => {
  const { store, info, directory } = await storeWith('abc')
  const file = store.openFile(info.id)
  truncateSync(join(directory, info.id, 'data'), 2)
  await expect(file.read(2, 1)).rejects.toMatchObject({ kind: 'incomplete', snapshot: info.id })
  await file.close()
  const writer = store.create({ index: 2, term: 1 })
  writer.end('d')
  await writer.finish()
  // The new snapshot is kept, and the one marked corrupt is removed.
  expect(await store.retain(1)).toBe(1)
})

test('openFile() rejects an unknown ID', async () => {
  const { store } = await storeWith('abc')
  expect(() => store.openFile('x')).toThrow(expect.objectContaining({ kind: 'notFound' }))
})
