import { existsSync, linkSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { type OpenFile, openPinned, Path, removeFile, unlinkFile } from '../../src/files/index.ts'
import { openFiles } from '../open-files.ts'
import { temporaryDirectory } from '../temporary-directory.ts'

test('removeFile() has taken the name away when it returns', () => {
  const directory = temporaryDirectory()
  const path = join(directory, 'file')
  writeFileSync(path, 'x')
  removeFile(new Path(path))
  expect(readdirSync(directory)).toEqual([])
})

test('removeFile() says that there is no such file', () => {
  expect(() => removeFile(new Path(join(temporaryDirectory(), 'file')))).toThrow(
    expect.objectContaining({ code: 'ENOENT' }),
  )
})

test('removeFile() removes no directory', () => {
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'file'))
  expect(() => removeFile(new Path(join(directory, 'file')))).toThrow()
  expect(readdirSync(directory)).toEqual(['file'])
})

test.skipIf(!existsSync('/proc/self/fd'))(
  'unlinkFile() takes the name away, and the file stays until what it returned is called',
  async () => {
    const path = join(temporaryDirectory(), 'file')
    writeFileSync(path, 'x')
    const giveBack = unlinkFile(new Path(path))
    expect(existsSync(path)).toBe(false)
    expect(openFiles()).toContain(`${path} (deleted)`)
    giveBack()
    await expect.poll(openFiles).not.toContain(`${path} (deleted)`)
  },
)

test('unlinkFile() says that there is no such file', () => {
  const path = join(temporaryDirectory(), 'file')
  expect(() => unlinkFile(new Path(path))).toThrow(expect.objectContaining({ code: 'ENOENT' }))
})

test('a large file is given back step by step, but not under a reader, and not when it has another name', async () => {
  const bytes = 12 * 1024 * 1024
  const remove = (use: (path: string) => OpenFile) => {
    const path = join(temporaryDirectory(), 'file')
    writeFileSync(path, Buffer.alloc(bytes))
    const file = use(path)
    unlinkFile(new Path(path))()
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
