/** Checks the disk model's state after a power failure. */

import { expect, test } from 'vitest'
import { Content, DiskState, partialSurvivors, rootInode } from '../../../src/disk/index.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { canMount, mountTmpfs } from '../../../test/support/tmpfs.ts'
import { seeded } from '../../src/core/draw.ts'
import { saveDisk } from '../../src/trace/disk-image.ts'

test('a failed fsync does not lose previously synced data', () => {
  const empty = DiskState.empty()
    .create(rootInode, 'file', new Content())
    .flush(() => true)
  const file = empty.namesIn(rootInode).get('file') as number
  const all = () => true
  const failed = empty.write(file, 0, Buffer.from('old')).failFlush(all)
  const synced = failed.write(file, 3, Buffer.from('new')).flush(all)
  const recovered = synced
    .write(file, 6, Buffer.from('next'))
    .failFlush(all)
    .flush(all)
    .afterPowerLoss(new Map())
  expect(recovered.contentOf(file)?.read(3, 3).toString()).toBe('new')
})

test('a large write can tear, or cut its file short, in any quarter', () => {
  const quarter = 2 ** 15
  const empty = DiskState.empty()
    .create(rootInode, 'file', new Content())
    .flush(() => true)
  const file = empty.namesIn(rootInode).get('file') as number
  const disk = empty.write(file, 0, Buffer.alloc(4 * quarter, 1))
  const [holes, ends, draw] = [new Set<number>(), new Set<number>(), seeded(1)]
  for (let run = 0; run < 200; run++) {
    const content = disk.afterPowerLoss(partialSurvivors(disk.pending(), draw)).contentOf(file) as Content
    holes.add(Math.floor(content.read(0, content.size).indexOf(0) / quarter))
    ends.add(Math.floor(content.size / quarter))
  }
  expect([[...holes].sort(), [...ends].sort()]).toEqual([
    [-1, 0, 1, 2, 3],
    [0, 1, 2, 3, 4],
  ])
})

test.skipIf(!canMount())('does not save half of a state on a full disk (needs permission to mount)', () => {
  const content = new Content(2 ** 21).write(0, Buffer.alloc(2 ** 21, 1))
  const root = mountTmpfs(temporaryDirectory(), 1)
  // The first write is cut short. The second finds no space at all.
  for (const name of ['first', 'second']) {
    const disk = DiskState.empty().create(rootInode, name, content)
    expect(() => saveDisk(disk, root)).toThrow('no room for a crash state')
  }
})
