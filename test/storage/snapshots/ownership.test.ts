/** Only the open store of the directory's owner changes it. */
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/base/disk/index.ts'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { createFixture, writeSnapshot } from './fixtures.ts'

test('a view reads, but neither creates nor removes a snapshot', async () => {
  const { store, directory, names } = createFixture()
  const ids = [(await writeSnapshot(store)).id, (await writeSnapshot(store, { index: 2 })).id] as const
  using view = SnapshotStore.view(directory)
  expect(() => view.create({ index: 3, term: 1 })).toThrow(InvalidArgumentError)
  await expect(view.retain(1)).rejects.toThrow(InvalidArgumentError)
  await expect(view.remove(ids[0])).rejects.toThrow(InvalidArgumentError)
  expect([names(), (await view.latestUsable()).info?.id]).toEqual([ids, ids[1]])
  expect(await store.retain(1)).toBe(1)
})

test.each<[string, (store: SnapshotStore) => Promise<unknown>]>([
  ['finish()', (store) => writeSnapshot(store, { index: 3 })],
  ['retain()', (store) => store.retain(1)],
])('%s neither deletes a file nor succeeds after a close during any of its flushes', async (_, call) => {
  for (let heldFlush = 1; ; heldFlush++) {
    const disk = new SimulatedDisk()
    const store = SnapshotStore.open('/snapshots', { fileSystem: disk })
    for (const index of [0, 1, 2]) await writeSnapshot(store, { index })
    let flushes = 0
    const isHeld = new Promise<boolean>((resolve) => {
      disk.onCall = ({ syscall }) => {
        if (syscall !== 'fsync' || ++flushes !== heldFlush) return undefined
        resolve(true)
        return { kind: 'hang' }
      }
    })
    const running = call(store)
    if (!(await Promise.race([isHeld, running.then(() => false)])))
      return expect(heldFlush).toBeGreaterThan(2)
    store.close()
    const changes: string[] = []
    disk.onCall = ({ syscall, path }) => void (/unlink|rename/.test(syscall) && changes.push(path))
    disk.resume()
    await expect(running).rejects.toMatchObject({ kind: 'closed' })
    expect(changes).toEqual([])
  }
})
