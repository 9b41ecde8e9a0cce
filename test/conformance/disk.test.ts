/** Checks the disk model's state after a power failure. */
import { expect, test } from 'vitest'
import { Content, DiskState, rootInode } from '../../src/disk/index.ts'

test('a failed fsync does not lose previously synced data', () => {
  const empty = DiskState.empty()
    .create(rootInode, 'file', new Content(), '')
    .flush(() => true)
  const file = empty.namesIn(rootInode).get('file') as number
  const all = () => true
  const failed = empty.write(file, 0, Buffer.from('old'), '').failFlush(all)
  const synced = failed.write(file, 3, Buffer.from('new'), '').flush(all)
  const recovered = synced
    .write(file, 6, Buffer.from('next'), '')
    .failFlush(all)
    .flush(all)
    .afterPowerLoss(new Map())
  expect(recovered.contentOf(file)?.read(3, 3).toString()).toBe('new')
})
