/** What `compact` accepts as the local state, under both protocols. */
import { text } from 'node:stream/consumers'
import { describe, expect, test } from 'vitest'
import type { ByteSource } from '../../../src/base/index.ts'
import { MemoryLog } from '../../../src/storage/log/index.ts'
import { PaxosStorage } from '../../../src/storage/paxos/index.ts'
import { type CompactOptions, MemorySnapshotStore } from '../../../src/storage/snapshots/index.ts'
import { createSource, sourceKinds } from '../../support/byte-sources.ts'
import { nodeWith } from '../raft/fixtures.ts'

const protocols = {
  Raft() {
    const storage = nodeWith([1], 1)
    const compact = (data: ByteSource, options?: CompactOptions) =>
      storage.compact({ index: 1, term: 1 }, data, options)
    return { snapshots: storage.snapshots, compact }
  },
  Paxos() {
    const storage = new PaxosStorage({ log: new MemoryLog(), snapshots: new MemorySnapshotStore() })
    storage.appendEntry('a')
    storage.setDecidedIdx(1)
    const compact = (data: ByteSource, options?: CompactOptions) =>
      storage.compact({ upTo: 1 }, data, options)
    return { snapshots: storage.snapshots, compact }
  },
}

describe.for(Object.entries(protocols))('%s', ([, open]) => {
  test.for(sourceKinds)('takes %s only if it is declared pinned', async (kind) => {
    const { snapshots, compact } = open()
    const live = createSource(kind, ['live'])
    await expect(compact(live.data)).rejects.toThrow('{ isPinned: true }')
    expect([live.isClosed(), snapshots.list()]).toEqual([true, []])
    const { id = '' } = (await compact(createSource(kind, ['pinned']).data, { isPinned: true })) ?? {}
    expect(await text(snapshots.open(id))).toBe('pinned')
  })

  test('refuses an array without a chunk, and takes an empty chunk', async () => {
    const { snapshots, compact } = open()
    await expect(compact([])).rejects.toThrow('it has no chunks')
    await expect(snapshots.write({ index: 1, term: 1 }, [])).rejects.toThrow('it has no chunks')
    expect(snapshots.list()).toEqual([])
    expect(await compact([new Uint8Array()])).toMatchObject({ bytes: 0 })
  })
})
