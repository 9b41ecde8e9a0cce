/** Only the open store of the directory's owner changes it. */
import { expect, test } from 'vitest'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import { parseSnapshotId, SnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { createFixture, writeSnapshot } from './fixtures.ts'

test('a view reads, but neither creates nor removes a snapshot', async () => {
  const { store, directory, names } = createFixture()
  const ids = [(await writeSnapshot(store)).id, (await writeSnapshot(store, { index: 2 })).id] as const
  using view = SnapshotStore.view(directory)
  expect(() => view.createWriter({ index: 3, term: 1 })).toThrow(InvalidArgumentError)
  await expect(view.retain(1)).rejects.toThrow(InvalidArgumentError)
  await expect(view.remove(ids[0])).rejects.toThrow(InvalidArgumentError)
  expect([names(), (await view.latestUsable()).info?.id]).toEqual([ids, ids[1]])
  expect(await store.retain(1)).toBe(1)
})

const finish = (store: SnapshotStore) => writeSnapshot(store, { index: 3 })
const retain = (store: SnapshotStore) => store.retain(1)

test.each([
  ['finish()', finish],
  ['retain()', retain],
])('%s leaves the published snapshots alone once their log is closed', async (_, call) => {
  const disk = new SimulatedDisk()
  const [log, snapshots] = [new MemoryLog(), SnapshotStore.open('/snapshots', { fileSystem: disk })]
  using storage = new RaftStorage({ log, snapshots })
  const entries = [1, 2, 3].map((index) => ({ index, term: 1, kind: 'noop' }) as const)
  storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
  for (const index of [1, 2, 3]) await writeSnapshot(snapshots, { index })
  const published = () => disk.readdirSync('/snapshots').filter(({ name }) => parseSnapshotId(name))
  let atClose: unknown
  disk.onCall = ({ syscall }) => {
    if (syscall !== 'fsync' || atClose !== undefined) return undefined
    log.close()
    atClose = published()
    return undefined
  }
  await expect(call(snapshots)).rejects.toMatchObject({ kind: 'closed' })
  expect(published()).toEqual(atClose)
})

test.each([
  ['finish()', finish],
  ['retain()', retain],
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
