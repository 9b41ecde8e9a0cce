import { chmodSync, existsSync, mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import * as files from '../../../src/base/files/index.ts'
import { InvalidArgumentError } from '../../../src/base/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { needs } from '../../support/needs.ts'
import { openFiles } from '../../support/open-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { thrownBy } from '../../support/thrown-by.ts'

/** The calls that affect durability, in order. */
const calls: string[] = []
const { decorate, nodeFileSystem: real } = files
const recording = decorate(real, {
  openSync(path, mode) {
    const file = real.openSync(path, mode)
    return decorate(file, {
      flushSync() {
        calls.push(`fsync ${path}`)
        file.flushSync()
      },
    })
  },
  mkdirSync(path) {
    calls.push(`mkdir ${path}`)
    real.mkdirSync(path)
  },
  renameSync(from, to) {
    calls.push(`rename ${from} ${to}`)
    real.renameSync(from, to)
  },
})
const at = (path: string) => new files.Path(path, recording)
const flushFileSync = (path: string) => files.flushFileSync(at(path))
const flushDirectorySync = (path: string) => files.flushDirectorySync(at(path))
const makeDirectoryDurable = (path: string) => files.makeDirectoryDurable(at(path))
const publishFile = (from: string, to: string) => files.publishFile(at(from), at(to))

beforeEach(() => {
  calls.length = 0
})

function fileIn(directory: string, name: string, text = name): string {
  const path = join(directory, name)
  writeFileSync(path, text)
  return path
}

/** Clears the recorded calls, runs `action`, and returns the error it throws, if any. */
function errorOf(action: () => void): unknown {
  calls.length = 0
  return thrownBy(action)
}

/** Returns the calls that `action` makes. */
function callsOf(action: () => void): string[] {
  calls.length = 0
  action()
  return [...calls]
}

/** Runs `action` without root privileges, so that file permissions apply. */
function unprivileged<T>(action: () => T): T {
  if (process.getuid?.() !== 0) return action()
  process.seteuid?.(65_534)
  try {
    return action()
  } finally {
    process.seteuid?.(0)
  }
}

test('flushFileSync() syncs the file', () => {
  const path = fileIn(temporaryDirectory(), 'a')
  expect(callsOf(() => flushFileSync(path))).toEqual([`fsync ${path}`])
})

test('flushFileSync() syncs a file that is write-protected', () => {
  const directory = temporaryDirectory()
  const path = fileIn(directory, 'a')
  chmodSync(directory, 0o755)
  chmodSync(path, 0o444)
  expect(unprivileged(() => callsOf(() => flushFileSync(path)))).toEqual([`fsync ${path}`])
})

test('flushDirectorySync() syncs the directory', () => {
  const directory = temporaryDirectory()
  expect(callsOf(() => flushDirectorySync(directory))).toEqual([`fsync ${directory}`])
})

test('flushDirectorySync() rejects a file', () => {
  needs('POSIX directory flushes')
  const path = fileIn(temporaryDirectory(), 'a')
  expect(errorOf(() => flushDirectorySync(path))).toMatchObject({ code: 'ENOTDIR' })
  expect(calls).toEqual([])
})

test('publishFile() syncs the file, renames it, then syncs the directory', () => {
  const directory = temporaryDirectory()
  const from = fileIn(directory, 'new', 'new')
  const to = fileIn(directory, 'file', 'old')
  expect(callsOf(() => publishFile(from, to))).toEqual([
    `fsync ${from}`,
    `rename ${from} ${to}`,
    `fsync ${directory}`,
  ])
  expect(readFileSync(to, 'utf8')).toBe('new')
  expect(existsSync(from)).toBe(false)
})

test('publishFile() syncs the source directory after the target directory', () => {
  const [source, target] = [temporaryDirectory(), temporaryDirectory()]
  const from = fileIn(source, 'new')
  const to = join(target, 'file')
  expect(callsOf(() => publishFile(from, to))).toEqual([
    `fsync ${from}`,
    `rename ${from} ${to}`,
    `fsync ${target}`,
    `fsync ${source}`,
  ])
})

test('publishFile() syncs a directory once when two paths resolve to it', () => {
  const directory = temporaryDirectory()
  const from = fileIn(directory, 'new')
  const to = `${directory}/../${relative(dirname(directory), directory)}/file`
  expect(callsOf(() => publishFile(from, to))).toHaveLength(3)
})

test('publishFile() leaves the target unchanged if the source is missing', () => {
  const directory = temporaryDirectory()
  const to = fileIn(directory, 'file', 'old')
  expect(errorOf(() => publishFile(join(directory, 'missing'), to))).toMatchObject({ code: 'ENOENT' })
  expect(calls).toEqual([])
  expect(readFileSync(to, 'utf8')).toBe('old')
})

test('makeDirectoryDurable() creates missing parents and syncs each level in order', () => {
  const directory = temporaryDirectory()
  const [a, b, c] = [join(directory, 'a'), join(directory, 'a/b'), join(directory, 'a/b/c')]
  expect(callsOf(() => makeDirectoryDurable(c))).toEqual([
    // A killed process may have created the existing directory without syncing its parent.
    `fsync ${dirname(directory)}`,
    `mkdir ${a}`,
    `fsync ${directory}`,
    `mkdir ${b}`,
    `fsync ${a}`,
    `mkdir ${c}`,
    `fsync ${b}`,
  ])
  expect(statSync(c).isDirectory()).toBe(true)
})

test('makeDirectoryDurable() syncs the parent of an existing directory', () => {
  const directory = temporaryDirectory()
  expect(callsOf(() => makeDirectoryDurable(directory))).toEqual([`fsync ${dirname(directory)}`])
})

test('makeDirectoryDurable() accepts a relative path', () => {
  const directory = temporaryDirectory()
  makeDirectoryDurable(relative(process.cwd(), join(directory, 'a', 'b')))
  expect(statSync(join(directory, 'a', 'b')).isDirectory()).toBe(true)
})

test('makeDirectoryDurable() follows a link to a directory', () => {
  needs('POSIX symbolic links')
  const directory = temporaryDirectory()
  mkdirSync(join(directory, 'real'))
  symlinkSync('real', join(directory, 'link'))
  makeDirectoryDurable(join(directory, 'link', 'a'))
  expect(statSync(join(directory, 'real', 'a')).isDirectory()).toBe(true)
})

test('makeDirectoryDurable() accepts a directory with an unreadable parent', () => {
  needs('POSIX permissions')
  const parent = temporaryDirectory()
  const directory = join(parent, 'a')
  mkdirSync(directory)
  chmodSync(parent, 0o711)
  chmodSync(directory, 0o777)
  expect(errorOf(() => unprivileged(() => makeDirectoryDurable(directory)))).toBeUndefined()
})

test('makeDirectoryDurable() propagates other file system errors', () => {
  needs('POSIX permissions')
  const directory = temporaryDirectory()
  chmodSync(directory, 0o555)
  const error = errorOf(() => unprivileged(() => makeDirectoryDurable(join(directory, 'a'))))
  expect(error).toMatchObject({ name: 'Error', code: 'EACCES' })
})

test.each([
  ['the path is a file', 'file', 'it exists and is not a directory'],
  ['its parent is a file', 'file/a', 'its parent "'],
  ['an ancestor is a file', 'file/a/b/c', 'its parent "'],
  ['the path is a dangling link', 'nowhere', 'it exists and is not a directory'],
  ['its parent is a dangling link', 'nowhere/a', 'its parent "'],
])('makeDirectoryDurable() throws InvalidArgumentError if %s', (_, path, message) => {
  const directory = temporaryDirectory()
  fileIn(directory, 'file')
  if (path.startsWith('nowhere')) {
    needs('POSIX symbolic links')
    symlinkSync('missing', join(directory, 'nowhere'))
  }
  const error = errorOf(() => makeDirectoryDurable(join(directory, path)))
  expect(error).toBeInstanceOf(InvalidArgumentError)
  expect(error).toMatchObject({ argument: 'directory', message: expect.stringContaining(message) })
  expect((error as Error).message).toContain('choose another directory')
})

test('file operations do not leak descriptors', () => {
  needs('Linux')
  const directory = temporaryDirectory()
  const before = openFiles().length
  makeDirectoryDurable(join(directory, 'a', 'b'))
  flushDirectorySync(directory)
  flushFileSync(fileIn(directory, 'new'))
  publishFile(join(directory, 'new'), join(directory, 'a', 'file'))
  errorOf(() => flushDirectorySync(join(directory, 'a', 'file')))
  expect(openFiles().length).toBe(before)
})

test('flushFilesSync() goes on after a file that Windows is deleting', () => {
  const disk = new SimulatedDisk({ rules: 'windows' })
  const root = new files.Path('/', disk)
  const pinned = root.join('a').open('create')
  root.join('b').open('create').closeSync()
  root.join('a').unlink()
  disk.onCall = ({ syscall, path }) => void (syscall === 'fsync' && calls.push(path))
  files.flushFilesSync(root, (name) => root.join(name).exists())
  pinned.closeSync()
  expect(calls).toEqual(['/b', '/'])
})
