import { existsSync, linkSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type OpenFile, openPinned, Path, removeFile, unlinkFile } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { needs } from '../../support/needs.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test('removeFile() unlinks the file before returning', () => {
  const directory = temporaryDirectory()
  const path = join(directory, 'file')
  writeFileSync(path, 'x')
  removeFile(new Path(path))
  expect(readdirSync(directory)).toEqual([])
})

test('removeFile() throws ENOENT for a missing file', () => {
  expect(() => removeFile(new Path(join(temporaryDirectory(), 'file')))).toThrow(
    expect.objectContaining({ code: 'ENOENT' }),
  )
})

test('removeFile() rejects a directory', () => {
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'file'))
  expect(() => removeFile(new Path(join(directory, 'file')))).toThrow()
  expect(readdirSync(directory)).toEqual(['file'])
})

test('unlinkFile() keeps the unlinked file open until the returned function is called', async () => {
  needs('Linux')
  const path = join(temporaryDirectory(), 'file')
  writeFileSync(path, 'x')
  const freeSpace = unlinkFile(new Path(path))
  expect(existsSync(path)).toBe(false)
  expect(openFiles()).toContain(`${path} (deleted)`)
  await freeSpace()
  expect(openFiles()).not.toContain(`${path} (deleted)`)
})

test('unlinkFile() throws ENOENT for a missing file', () => {
  const path = join(temporaryDirectory(), 'file')
  expect(() => unlinkFile(new Path(path))).toThrow(expect.objectContaining({ code: 'ENOENT' }))
})

test('unlinkFile() truncates a large file in steps, unless it is pinned or has another hard link', async () => {
  needs('POSIX rules for deleting and renaming open files')
  const bytes = 12 * 1024 * 1024
  const remove = (use: (path: string) => OpenFile) => {
    const path = join(temporaryDirectory(), 'file')
    writeFileSync(path, Buffer.alloc(bytes))
    const file = use(path)
    void unlinkFile(new Path(path))()
    return () => file.statSync().size
  }
  const read = remove((path) => openPinned(new Path(path)))
  const linked = remove((path) => {
    linkSync(path, `${path}-2`)
    return new Path(path).open('read')
  })
  const unread = remove((path) => new Path(path).open('read'))
  await expect.poll(unread).toBeLessThan(bytes / 2)
  expect([read(), linked()]).toEqual([bytes, bytes])
})

test('removeFile() frees two files in steps for each turn of the event loop', async () => {
  needs('POSIX rules for deleting and renaming open files')
  const disk = new SimulatedDisk()
  disk.onCall = ({ syscall }) => (syscall === 'fsync' ? { kind: 'hang' } : undefined)
  for (let turn = 1; turn <= 2; turn++) {
    for (let count = 0; count < 4; count++) {
      const path = new Path(`/${count}`, disk)
      path.withFile('create', (file) => file.truncateSync(9 * 1024 * 1024))
      removeFile(path)
    }
    expect(disk.openFiles).toBe(2 * turn)
    await disk.idle()
  }
  disk.resume()
  await disk.idle()
  expect([disk.openFiles, disk.usedBytes]).toEqual([0, 0])
})

test('removeFile() leaves nothing of a small file to the event loop', () => {
  const path = join(temporaryDirectory(), 'file')
  writeFileSync(path, 'x')
  const requests = () => process.getActiveResourcesInfo().filter((name) => name.startsWith('FSReq')).length
  const before = requests()
  removeFile(new Path(path))
  expect(requests()).toBe(before)
})
