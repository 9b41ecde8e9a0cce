import { expect, test } from 'vitest'
import { truncateLog } from '../../src/cli/truncate.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { Path } from '../../src/files/index.ts'
import { openLog } from '../../src/index.ts'

const pageBytes = 4096
const to = 100
const entry = (index: number): Buffer => Buffer.alloc(1000, index + 1)

/** Makes one page of a file unreadable, under any name that the file is given later. */
function addBadSector(disk: SimulatedDisk, file: string, offset: number): void {
  const inode = disk.statSync(file)?.inode
  disk.onCall = ({ syscall, path, range }) => {
    if (syscall !== 'read' || !range || range.to <= offset || range.from >= offset + pageBytes)
      return undefined
    return disk.statSync(path)?.inode === inode ? { kind: 'error', code: 'EIO' } : undefined
  }
}

test.each([
  { place: 'before the remaining entries', offset: 2 * pageBytes },
  { place: 'in a segment that is recycled', offset: 0, compactedIndex: 70 },
])('truncate leaves a readable log if a bad sector lies $place', async ({ offset, compactedIndex = 20 }) => {
  // On a disk of this size, all segments have 64 KiB and can be recycled.
  const disk = new SimulatedDisk({ capacityBytes: 2 ** 20 })
  {
    using log = openLog('/log', { fileSystem: disk, create: true })
    while (log.nextIndex < to) log.commit([{ kind: 'append', entries: [entry(log.nextIndex)] }])
    log.commit([{ kind: 'compact', index: compactedIndex }])
  }
  await disk.idle()
  addBadSector(disk, '/log/segment-0000000001', offset)
  expect(await truncateLog(new Path('/log', disk))).toMatchObject({ from: compactedIndex, to })
  using log = openLog('/log', { fileSystem: disk })
  for (let index = compactedIndex; index < to; index++)
    expect(entry(index).equals(Buffer.concat(log.read(index, index + 1)))).toBe(true)
})

test('truncate warns that a lost commit may have replaced entries that remain', async () => {
  const disk = new SimulatedDisk()
  const log = openLog('/log', { fileSystem: disk, create: true })
  log.commit([{ kind: 'append', entries: [entry(0), entry(1)] }])
  log.commit([{ kind: 'replaceSuffix', from: 1, entries: [entry(2)] }])
  const { usedBytes } = log.stats()
  log.commit([{ kind: 'append', entries: [entry(3)] }])
  log.close()
  await disk.idle()
  disk.flipBit('/log/segment-0000000001', usedBytes - 100)
  let description = ''
  await truncateLog(new Path('/log', disk), {
    confirm: async (lines) => {
      description = lines.join('\n')
    },
  })
  expect(description).toMatch(/^Warning: .* earlier uncommitted entries may be stale\.$/m)
})
