/** The rules of Windows for open files, as `SimulatedDisk` applies them. */
import { expect, test } from 'vitest'
import { flushDirectorySync, makeDirectoryDurable, Path } from '../../src/base/files/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'

/** Returns a disk with the durable files `/d/open`, which is open, and `/d/closed`. */
function setUp(rules: 'posix' | 'windows') {
  const disk = new SimulatedDisk({ rules })
  const directory = new Path('/d', disk)
  makeDirectoryDurable(directory)
  directory.join('closed').open('create').closeSync()
  const file = directory.join('open').open('create')
  flushDirectorySync(directory)
  return { disk, directory, file }
}

const refusal = expect.objectContaining({ code: 'EPERM' })

test.each([
  ['/d', '/e'],
  ['/d/closed', '/d/open'],
])('refuses to rename %s to %s until the file is closed', (from, to) => {
  setUp('posix').disk.renameSync(from, to)
  const { disk, file } = setUp('windows')
  expect(() => disk.renameSync(from, to)).toThrow(refusal)
  file.closeSync()
  disk.renameSync(from, to)
})

test('refuses to replace a directory, even an empty one', () => {
  const { disk } = setUp('windows')
  for (const path of ['/e', '/f']) disk.mkdirSync(path)
  expect(() => disk.renameSync('/e', '/f')).toThrow(refusal)
})

test('renames an open file', () => {
  const { disk, directory } = setUp('windows')
  disk.renameSync('/d/open', '/d/closed')
  expect(directory.names()).toEqual(['closed'])
})

test('a deleted file keeps its name until it is closed, or its process is killed', () => {
  const { disk, directory, file } = setUp('windows')
  for (const name of directory.names()) directory.join(name).unlink()
  flushDirectorySync(directory)
  const namesOn = (other: SimulatedDisk) => new Path('/d', other).names()
  expect([disk, disk.crash(), disk.kill()].map(namesOn)).toEqual([['open'], ['open'], []])
  expect(file.statSync().links).toBe(0)
  expect(() => disk.openSync('/d/open', 'create')).toThrow(refusal)
  expect(() => directory.rmdir()).toThrow(expect.objectContaining({ code: 'ENOTEMPTY' }))
  file.closeSync()
  directory.rmdir()
})

test('the rules outlast a crash', () => {
  const disk = setUp('windows').disk.crash()
  disk.openSync('/d/open', 'read')
  expect(() => disk.renameSync('/d', '/e')).toThrow(refusal)
})

test('rejects unknown rules', () => {
  expect(() => new SimulatedDisk({ rules: 'ntfs' as never })).toThrow("expected 'posix' or 'windows'")
})
