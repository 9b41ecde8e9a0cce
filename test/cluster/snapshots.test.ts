import { createHash } from 'node:crypto'
import { expect, test } from 'vitest'
import { SnapshotInbox } from '../../src/cluster/snapshots.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { MemorySnapshotStore, RaftStorage } from '../../src/raft/index.ts'

const data = Buffer.from('the same state')
const offerAt = (index: number) => ({
  index,
  term: 1,
  membership: new Uint8Array(),
  message: new Uint8Array(),
  sha256: createHash('sha256').update(data).digest('hex'),
})

test('resumes a partial snapshot only at the same index, even if the contents match', async () => {
  const storage = new RaftStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })
  const inbox = new SnapshotInbox(storage)
  const first = await inbox.receive(offerAt(68), () => undefined)
  await first.write(data.subarray(0, 3))
  expect((await inbox.receive(offerAt(68), () => undefined)).offset).toBe(3)

  const second = await inbox.receive(offerAt(84), () => undefined)
  expect(second.offset).toBe(0)
  await second.write(data)
  await second.done()
  expect(storage.snapshots.list().map(({ index }) => index)).toEqual([84])
})
