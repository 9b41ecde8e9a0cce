/** Tests writing a state image to the snapshot store. */
import { expect, onTestFinished, test } from 'vitest'
import { initialAppliedState } from '../../src/kv/core/values.ts'
import { blockBytes } from '../../src/kv/snapshots/manifest.ts'
import { openImage } from '../../src/kv/snapshots/read-image.ts'
import { writeImage } from '../../src/kv/snapshots/write-image.ts'
import { SnapshotStore } from '../../src/raft/index.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

/** Yields enough chunks to trigger the store's backpressure, all in the same buffer. */
function* chunksInOneBuffer(): Generator<Uint8Array> {
  const buffer = new Uint8Array(blockBytes)
  for (let chunk = 0; chunk < 24; chunk++) yield buffer.fill(chunk)
}

test('consumes each chunk before requesting the next, so the producer can reuse its buffer', async () => {
  const store = SnapshotStore.open(temporaryDirectory())
  onTestFinished(() => store.close())
  const { id } = await writeImage({
    store,
    label: {
      kind: 'stream',
      clusterId: '',
      isTtlEnabled: true,
      applied: initialAppliedState,
      membership: undefined,
    },
    operation: 'create',
    chunks: chunksInOneBuffer(),
    counts: () => ({ keys: 0, expiringKeys: 0, bytes: 0 }),
    onWritten: () => undefined,
  })
  await using source = await openImage(store, id)
  const found: number[] = []
  // Reading a block verifies its checksum.
  for await (const { bytes } of source.blocks()) found.push(bytes[0] ?? -1)
  expect(found).toStrictEqual([...Array(24).keys()])
})
